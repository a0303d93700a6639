package control_test

import (
	"testing"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestAcceptsOutputPlugins(t *testing.T) {
	t.Parallel()
	for _, v := range pgtest.Versions(t) {
		t.Run(v.Version, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, v)
			a := c.node(1)
			stopped := a.AcceptsOutputPlugins()
			c.startPrimary(a)
			known := a.queryInt("select count(*) from pg_settings where name = '"+config.OutputPlugins+"'") == 1
			if running := a.AcceptsOutputPlugins(); stopped != known || running != known {
				t.Errorf("stopped: %v; running: %v; want %v", stopped, running, known)
			}
			if known && !config.RestrictsOutputPlugins(v.Version) {
				t.Error("RestrictsOutputPlugins misses this release")
			}
		})
	}
}
