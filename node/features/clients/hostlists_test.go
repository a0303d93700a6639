package clients

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestClientsOfChangedListsAreNamed(t *testing.T) {
	routes := []api.ClientRoute{api.RoutePrimary, api.RouteStandby, api.RoutePooler}
	var clients []api.Client
	for _, route := range routes {
		clients = append(clients, api.Client{
			Application: api.Application{Name: "via " + string(route), Route: route}, Address: "10.0.0.9",
		})
	}
	instances := []model.Instance{
		{Name: "shop-0", Desired: model.DesiredRunning}, {Name: "shop-1", Ordinal: 1, Desired: model.DesiredRunning},
	}

	for name, c := range map[string]struct {
		replaced  string
		virtualIP model.Service
		want      string
	}{
		"an added instance":          {want: "primary"},
		"the same with a virtual IP": {virtualIP: model.ServicePrimary},
		"a replaced instance":        {replaced: "shop-1", want: "primary standby"},
		"the one beside the pooler":  {replaced: "shop-0", virtualIP: model.ServicePrimary, want: "standby pooler"},
	} {
		cluster := &model.Cluster{Name: "shop"}
		cluster.Spec.Pooler = model.Pooler{Primary: true, Instances: 1}
		cluster.Spec.VirtualIPs = map[model.Service][]string{c.virtualIP: nil}

		got := strings.Join(describeHostLists("shop", clients, outdatedRoutes(cluster, instances, c.replaced)), "")
		for _, route := range routes {
			if strings.Contains(got, "via "+string(route)) != strings.Contains(c.want, string(route)) {
				t.Errorf("%s: got %q, want the clients of %s", name, got, c.want)
			}
		}
	}
}
