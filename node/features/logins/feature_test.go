package logins

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
)

func TestOnlyAdminsNameFilesOfHosts(t *testing.T) {
	c := &model.Cluster{Spec: model.ClusterSpec{HostTLS: model.HostTLS{Cert: "/a.crt", Key: "/a.key"}}}
	for caller, allowed := range map[model.Caller]bool{
		{Role: model.Admin}:               true,
		{Role: model.Admin, Team: "acme"}: false,
		{Role: model.Operator}:            false,
	} {
		if _, err := checkHostTLS(&feature.Plan{Caller: caller, Wanted: c}); (err == nil) != allowed {
			t.Errorf("setting them as %+v: %v", caller, err)
		}
		if _, err := checkHostTLS(&feature.Plan{Caller: caller, Current: c, Wanted: c}); err != nil {
			t.Errorf("keeping them as %+v: %v", caller, err)
		}
	}
}
