package fleet

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
)

func TestRebootDoesNotLeavePrimaryOutsideListsOfHosts(t *testing.T) {
	added := time.Date(2026, time.May, 4, 0, 0, 0, 0, time.UTC)
	for name, tt := range map[string]struct {
		change func(*api.ClusterDetail, *api.Settings)
		stops  bool
	}{
		"a later standby": {func(*api.ClusterDetail, *api.Settings) {}, true},
		"an original standby that cannot take over": {func(c *api.ClusterDetail, _ *api.Settings) {
			c.Instances = append(c.Instances, api.InstanceDetail{Instance: model.Instance{Incarnation: "c"}})
		}, true},
		"an original standby": {func(c *api.ClusterDetail, _ *api.Settings) { c.Instances[1].Added = time.Time{} }, false},
		"the later standby has been primary": {func(c *api.ClusterDetail, _ *api.Settings) {
			c.Leadership.History = []model.TimelineRecord{{Primary: "b", State: model.TimelineSteady}}
		}, false},
		"a virtual IP": {func(c *api.ClusterDetail, _ *api.Settings) {
			c.Cluster.Spec.VirtualIPs = map[model.Service][]string{model.ServicePrimary: nil}
		}, false},
		"a DNS name": {func(_ *api.ClusterDetail, s *api.Settings) {
			s.Settings = []api.SettingEntry{{Key: names.SettingZone, Value: json.RawMessage(`"db.example.com"`)}}
		}, false},
	} {
		var settings api.Settings
		cluster := api.ClusterDetail{
			Leadership: &model.Leadership{Primary: "a"},
			Instances: []api.InstanceDetail{
				{Instance: model.Instance{Incarnation: "a"}},
				{Instance: model.Instance{Name: "shop-1", Incarnation: "b", Added: added}},
			},
		}
		tt.change(&cluster, &settings)
		if reason := unlistedSuccessor(&cluster, "shop-1", settings); (reason != "") != tt.stops {
			t.Errorf("%s: the reason is %q, want a stop: %t", name, reason, tt.stops)
		}
	}
}
