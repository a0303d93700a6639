package fleet

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestWhichHostsMayBeUninstalled(t *testing.T) {
	unarchived := model.Status{Data: model.Data{Unarchived: []model.UnarchivedWAL{{Host: "agent"}}}}
	for _, c := range []struct {
		names     string
		instances []string
		clusters  []model.Cluster
		want      string
	}{
		{names: "agent", clusters: []model.Cluster{{}}, want: "<nil>"},
		{names: "agent", instances: []string{"shop-0"}, want: "has instances"},
		{names: "agent", clusters: []model.Cluster{{Status: unarchived}}, want: "not archived"},
		{
			names:    "agent",
			clusters: []model.Cluster{{Status: model.Status{OwnerChange: &model.OwnerChange{}}}},
			want:     "released",
		},
		{names: "server", want: "is a Raft server"},
		{names: "server agent", want: "<nil>"},
		{names: "server agent", clusters: []model.Cluster{{}}, want: "still has cluster"},
	} {
		needs := hostNeeds{servers: []api.Server{{Name: "server"}}, clusters: c.clusters, hosts: []api.HostDetail{
			{Host: model.Host{Name: "server"}}, {Host: model.Host{Name: "agent"}, Instances: c.instances},
		}}
		if got := fmt.Sprint(needs.check(strings.Fields(c.names))); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.names, got, c.want)
		}
	}
}
