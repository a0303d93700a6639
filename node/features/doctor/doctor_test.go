package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/features/webhooks"
)

// ready returns an installation that lacks nothing.
func ready() *view {
	now := time.Now()
	repository := model.Repository{URL: "/backups"}
	spec := model.ClusterSpec{
		Instances: 3, SourceRanges: []string{"10.8.0.0/16"}, TuningProfile: "mixed",
		Backup:     model.Backup{Repository: repository, VerifySchedule: "0 5 * * 0"},
		VirtualIPs: map[model.Service][]string{model.ServicePrimary: nil},
	}
	v := &view{
		now: now, repository: repository, snapshots: repository, defaults: spec,
		freeAddresses: map[string]int{"10.0.0.0/24": 1}, kit: model.KitState{Written: now},
		installation: api.InstallationStatus{LastSnapshot: now},
		alerting:     alerting{webhooks: map[model.Owner]webhooks.Obstacle{model.Installation: {}}},
		clusters: []cluster{{
			&model.Cluster{
				Name: "shop",
				Spec: spec,
				Status: model.Status{
					Data: model.Data{Backups: model.BackupStates{
						model.FirstRepository: {Verified: &model.BackupOutcome{Finished: now}},
					}},
				},
			},
			api.ClusterStatus{Health: api.LevelHealthy, Primary: "shop-0", Windows: []model.RecoveryWindow{{}}},
			[]model.Instance{{Name: "shop-0", Desired: model.DesiredRunning}, {Name: "shop-1", Desired: model.DesiredRunning}},
		}},
	}
	for _, name := range []string{"a", "b", "c"} {
		v.hosts = append(v.hosts, model.Host{Name: name, Subnets: []string{"10.0.0.0/24"}})
		v.servers = append(v.servers, voters.Host{Name: name, DataCenter: name})
	}
	return v
}

func TestReview(t *testing.T) {
	failed := model.BackupOutcome{Error: "x"}
	closed := []string{
		"local all all trust", "host all all 127.0.0.1/32 md5", "hostssl replication standby all md5",
		"hostnossl all all all reject",
	}
	for n, c := range []struct {
		change func(*view, *cluster)
		want   string
	}{
		{func(*view, *cluster) {}, ""},
		{func(v *view, _ *cluster) { v.servers = v.servers[:1] }, "servers"},
		{func(v *view, _ *cluster) { v.servers[0].DataCenter = "b" }, "servers"},
		{func(v *view, _ *cluster) { v.installation.Problems = problem("quorum-lost") }, "servers"},
		{func(v *view, _ *cluster) { v.installation.Problems = problem("any-other") }, "any-other"},
		{func(v *view, _ *cluster) { v.alerting = alerting{} }, "alerts"},
		{func(v *view, _ *cluster) {
			v.alerting = alerting{}
			v.clusters = nil
		}, "alerts"},
		{func(v *view, _ *cluster) { v.hosts[1].Version = "2" }, "hosts"},
		{func(v *view, _ *cluster) { v.repository.URL = model.NoRepository }, "default-backups"},
		{func(v *view, _ *cluster) { v.defaults.Backup.VerifySchedule = "" }, "default-backups"},
		{func(v *view, _ *cluster) { v.defaults.SourceRanges = nil }, "default-networks"},
		{func(v *view, _ *cluster) { v.defaults.VirtualIPs = nil }, "default-address"},
		{func(v *view, _ *cluster) {
			v.defaults.VirtualIPs = nil
			v.hasZone = true
		}, ""},
		{func(v *view, _ *cluster) { v.freeAddresses["10.0.0.0/24"] = 0 }, "default-address"},
		{func(v *view, _ *cluster) { v.hosts[2].Subnets = nil }, "default-address"},
		{func(v *view, _ *cluster) { v.defaults.TuningProfile = "" }, "default-tuning"},
		{func(v *view, _ *cluster) { v.snapshots.URL = "" }, "snapshots"},
		{func(v *view, _ *cluster) { v.installation.LastSnapshot = time.Time{} }, "snapshots"},
		{func(v *view, _ *cluster) { v.installation.Problems = problem("snapshots-failing") }, "snapshots"},
		{func(v *view, _ *cluster) { v.kit = model.KitState{} }, "recovery-kit"},
		{func(v *view, _ *cluster) {
			v.kit.Lacks = []string{"x"}
			v.kit.Unusable = true
			v.installation.Problems = []api.Problem{{Code: kits.CodeKitUnusable}}
		}, "recovery-kit"},
		{func(v *view, _ *cluster) { v.repository.EncryptionSecret = "other" }, "cluster-backups"},
		{func(_ *view, c *cluster) { c.Spec.Instances = 1 }, "cluster-health"},
		{func(_ *view, c *cluster) { c.status.Health = api.LevelDegraded }, "cluster-health"},
		{func(_ *view, c *cluster) { c.Spec.SourceRanges = nil }, "cluster-access"},
		{func(_ *view, c *cluster) { c.Spec.Tags = map[string]model.Tags{"shop-1": {NoFailover: true}} }, "cluster-health"},
		{func(_ *view, c *cluster) { c.Spec.Tags = map[string]model.Tags{"shop-1": {Delay: time.Hour}} }, "cluster-health"},
		{func(_ *view, c *cluster) { c.Spec.HBA = closed }, "cluster-access"},
		{func(_ *view, c *cluster) { c.Spec.HBA = append(closed, "hostssl all app 10.8.0.0/16 md5") }, ""},
		{func(_ *view, c *cluster) { c.Spec.HBA = []string{"host a, b all 127.0.0.1/32 md5"} }, "cluster-access"},
		{func(_ *view, c *cluster) { c.Spec.HBA = []string{"host all all 10.0.0.0/8 md5 # reject the rest"} }, ""},
		{func(_ *view, c *cluster) { c.Spec.TuningProfile = "" }, "cluster-tuning"},
		{func(_ *view, c *cluster) { c.Spec.Backup = model.Backup{} }, "cluster-backups"},
		{func(_ *view, c *cluster) { c.status.Windows = nil }, "cluster-backups"},
		{func(_ *view, c *cluster) { c.Spec.Backup.VerifySchedule = "" }, "cluster-backups"},
		{func(_ *view, c *cluster) { c.Status.Data.Backups = nil }, "cluster-backups"},
		{func(_ *view, c *cluster) {
			states := c.Status.Data.Backups
			states[model.FirstRepository] = states[model.FirstRepository].WithLast(model.OpDrill, failed)
		}, "cluster-backups"},
		{func(v *view, _ *cluster) { v.now = v.now.Add(maxDrillAge + time.Hour) }, "cluster-backups"},
		{func(_ *view, c *cluster) {
			c.Status.Data.Backups = nil
			c.Deleted = &model.Deletion{}
		}, ""},
		{func(_ *view, c *cluster) {
			c.Status.Data.Backups = nil
			c.Annotations = map[string]string{"pgctl/production": "false"}
		}, ""},
	} {
		v := ready()
		c.change(v, &v.clusters[0])
		out := v.review()
		var got []string
		for _, check := range out.Checks {
			if !check.Passed {
				got = append(got, check.Name)
			}
			if check.Passed != (check.Fix == "") {
				t.Errorf("case %d: %+v", n, check)
			}
		}
		if strings.Join(got, " ") != c.want || out.Ready != (c.want == "") {
			t.Errorf("case %d: ready is %t, and the findings are %q; want %q", n, out.Ready, got, c.want)
		}
	}
}

// pgctl up does not change a setting that is false.
func TestFixForUnusedPool(t *testing.T) {
	v := ready()
	v.defaults.VirtualIPs = nil
	if fix := v.checkAddress().Fix; fix != "run pgctl system setting set defaults.virtual_ip true" {
		t.Errorf("fix = %s", fix)
	}
}

func TestDataCenters(t *testing.T) {
	for want, change := range map[string]func(*view){
		"":                              func(v *view) { v.hosts[2] = model.Host{Name: "c", Witness: true} },
		"an instance is on witness a":   func(v *view) { v.hosts[0].Witness = true },
		"primaries avoid data center x": func(v *view) { v.evacuated = "x" },
		"the primary is outside its preferred data center x": func(v *view) {
			v.clusters[0].Spec.Placement.PrimaryDataCenter = "x"
		},
	} {
		v := ready()
		v.clusters[0].instances[0].Host = "a"
		change(v)

		got := ""
		for _, c := range v.review().Checks {
			if !c.Passed {
				got += c.Message
			}
		}
		if got != want {
			t.Errorf("found %q, want %q", got, want)
		}
	}
}

func TestClustersWithoutAlerts(t *testing.T) {
	type hooks = map[model.Owner]webhooks.Obstacle
	broken := webhooks.Obstacle{Message: "x"}
	all := []string{"*"}
	unrestricted := []model.Caller{{}}
	clusters := []cluster{
		{Cluster: &model.Cluster{Name: "shop", Team: "acme"}},
		{Cluster: &model.Cluster{Name: "leads", Team: "sales"}},
	}

	for name, c := range map[string]struct {
		alerting
		want string
	}{
		"nothing":             {alerting{}, "shop leads"},
		"webhook of one team": {alerting{webhooks: hooks{"acme": {}, model.Installation: broken}}, "leads"},
		"webhook for all":     {alerting{webhooks: hooks{"acme": broken, model.Installation: {}}}, ""},
		"only dashboards":     {alerting{scrapers: unrestricted}, "shop leads"},
		"no scrapes":          {alerting{prometheusTeams: all}, "shop leads"},
		"Prometheus":          {alerting{prometheusTeams: all, scrapers: unrestricted}, ""},
		"rules of one team":   {alerting{prometheusTeams: []string{"sales"}, scrapers: unrestricted}, "shop"},
		"token of one team":   {alerting{prometheusTeams: all, scrapers: []model.Caller{{Team: "acme"}}}, "leads"},
	} {
		checks := c.review(clusters)
		if len(checks) != 1 || strings.Join(checks[0].Clusters, " ") != c.want || checks[0].Passed != (c.want == "") {
			t.Errorf("%s: %+v, want a finding for %q", name, checks, c.want)
		}
	}
}

func problem(code model.ProblemCode) []api.Problem {
	return []api.Problem{{Code: code, Message: "it is broken", Hint: "repair it"}}
}

func TestUnhealthyClustersShareACheck(t *testing.T) {
	v := ready()
	v.clusters[0].status.Health = api.LevelDegraded
	v.clusters[0].status.Problems = []api.Problem{{Code: "disk-low", Message: "disk /a is full", Reason: "WAL 9 GiB"}}
	other := v.clusters[0]
	other.Cluster = &model.Cluster{Name: "wiki", Spec: other.Spec}
	other.status.Problems = []api.Problem{{Code: "disk-low", Message: "disk /b is full"}}

	got := v.reviewClusters([]cluster{v.clusters[0], other})[0]
	if len(got.Clusters) != 2 || got.Fix != "see pgctl status shop, which says: disk /a is full: WAL 9 GiB" {
		t.Errorf("got %+v", got)
	}
}
