package placement

import (
	"fmt"
	"math/bits"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/model"
)

// host parses "dev-1 a": a name, a data center, then any of load=N, pg=N, pool=NAME, dead, drained, witness or a
// label.
func host(text string) Host {
	words := strings.Fields(text)
	h := Host{Alive: true}
	h.Name = words[0]
	h.DataCenter = words[1]
	major := 16
	for _, word := range words[2:] {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "dead":
			h.Alive = false
		case "drained":
			h.Drained = true
		case "witness":
			h.Witness = true
		case "load":
			_, _ = fmt.Sscan(value, &h.Instances)
		case "pool":
			h.Pools = []string{value}
		case "pg":
			_, _ = fmt.Sscan(value, &major)
		default:
			h.Labels = map[string]string{key: value}
		}
	}
	h.Postgres = []model.PostgresVersion{{Major: major}}
	return h
}

func hosts(texts ...string) []Host {
	var list []Host
	for _, text := range texts {
		list = append(list, host(text))
	}
	return list
}

func cluster(instances int) model.Cluster {
	return model.Cluster{Name: "shop", Spec: model.ClusterSpec{Version: 16, Instances: instances}}
}

func withPool(c model.Cluster, pool string) model.Cluster {
	c.Spec.Pool = pool
	return c
}

func withFirstTagged(c model.Cluster) model.Cluster {
	c.Spec.Tags = map[string]model.Tags{"shop-0": {NoFailover: true}}
	return c
}

// instancesOn parses instances written as "ordinal@host". A trailing "!" marks one for removal.
func instancesOn(texts ...string) []model.Instance {
	var list []model.Instance
	for _, text := range texts {
		i := model.Instance{Cluster: "shop", Desired: model.DesiredRunning}
		ordinal, where, _ := strings.Cut(text, "@")
		_, _ = fmt.Sscan(ordinal, &i.Ordinal)
		i.Host = strings.TrimSuffix(where, "!")
		i.Name = "shop-" + ordinal
		if strings.HasSuffix(where, "!") {
			i.Desired = model.DesiredRemoved
		}
		list = append(list, i)
	}
	return list
}

func formatPlan(p Plan, err error) string {
	var parts []string
	for _, a := range p.Add {
		parts = append(parts, fmt.Sprintf("+%d@%s", a.Ordinal, a.Host))
	}
	for _, name := range p.Remove {
		parts = append(parts, "-"+name)
	}
	for _, name := range p.Evict {
		parts = append(parts, "leave "+name)
	}
	if p.Switchover {
		parts = append(parts, "yield")
	}
	if err != nil {
		parts = append(parts, "! "+err.Error())
	}
	return strings.Join(parts, " ")
}

func TestPlace(t *testing.T) {
	three := hosts("dev-1 a", "dev-2 b", "dev-3 c")
	placed := func(n int, p model.Placement) model.Cluster {
		c := cluster(n)
		c.Spec.Placement = p
		return c
	}
	const hint = "add suitable hosts or request %d instances; each instance needs its own host"
	short := func(missing, of int, reason string) string {
		return fmt.Sprintf("! spec.numberOfInstances: shop: no host for %d of %d instances (%s) ("+hint+")",
			missing, of, reason, of-missing)
	}
	cases := map[string]struct {
		r    Request
		want string
	}{
		"new":     {Request{Cluster: cluster(3), Hosts: three}, "+0@dev-1 +1@dev-2 +2@dev-3"},
		"done":    {Request{Cluster: cluster(2), Instances: instancesOn("0@dev-1", "1@dev-2"), Hosts: three}, ""},
		"stopped": {Request{Cluster: cluster(0), Instances: instancesOn("0@dev-1", "1@dev-2"), Hosts: three}, ""},
		"witness": {
			Request{Cluster: cluster(2), Hosts: hosts("h1 a", "w c witness")}, "+0@h1 " + short(1, 2, "w: is a witness"),
		},
		"preferred center": {
			Request{
				Cluster: placed(3, model.Placement{PrimaryDataCenter: "b"}),
				Hosts:   hosts("h1 a", "h2 a", "h3 b load=9", "h4 b load=9"),
			},
			"+0@h3 +1@h1 +2@h4",
		},
		"evacuated center": {
			Request{Cluster: placed(3, model.Placement{PrimaryDataCenter: "a"}), Hosts: three, Evacuated: "a"},
			"+0@dev-2 +1@dev-3 +2@dev-1",
		},
		"centers before load": {
			Request{Cluster: cluster(2), Hosts: hosts("h1 a", "h2 a", "h3 b load=9")}, "+0@h1 +1@h3",
		},
		"load before name": {
			Request{Cluster: cluster(1), Hosts: hosts("h1 a load=2", "h2 a load=1", "h3 a load=1")}, "+0@h2",
		},
		"fills the gap": {
			Request{Cluster: cluster(3), Instances: instancesOn("0@dev-2", "2@dev-1"), Hosts: three}, "+1@dev-3",
		},
		"prefers an unused data center": {
			Request{
				Cluster: cluster(3), Instances: instancesOn("0@h1", "1@h3"),
				Hosts: hosts("h1 a", "h2 a", "h3 b", "h4 b", "h5 c load=5"),
			}, "+2@h5",
		},
		"an instance on a lost host counts": {
			Request{Cluster: cluster(2), Instances: instancesOn("0@gone"), Hosts: three}, "+1@dev-1",
		},
		"replacement skips a tagged name": {
			Request{
				Cluster: withFirstTagged(cluster(2)), Instances: instancesOn("1@h1", "2@h2"),
				Hosts: hosts("h1 a drained", "h2 b", "h3 a"),
			},
			"+3@h3",
		},
		"new cluster uses a tagged name": {Request{Cluster: withFirstTagged(cluster(1)), Hosts: three}, "+0@dev-1"},
		"instance on a drained host is replaced": {
			Request{
				Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2"),
				Hosts: hosts("h1 a drained", "h2 b", "h3 a"),
			},
			"+2@h3",
		},
		"replaced standby is evicted": {
			Request{
				Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2", "2@h3"), Primary: "shop-1",
				Hosts: hosts("h1 a drained", "h2 b", "h3 a"),
			},
			"leave shop-0",
		},
		"replaced primary switches over": {
			Request{
				Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2", "2@h3"), Primary: "shop-0",
				Hosts: hosts("h1 a drained", "h2 b", "h3 a"),
			},
			"yield",
		},
		"storage pool": {
			Request{Cluster: withPool(cluster(1), "nvme"), Hosts: hosts("h1 a", "h2 b pool=big", "h3 c pool=nvme")},
			"+0@h3",
		},
		"unknown storage pool": {
			Request{Cluster: withPool(cluster(1), "nvm"), Hosts: hosts("h1 a", "h2 b pool=nvme")},
			short(1, 1, "h1: has no storage pool nvm; h2: has no storage pool nvm"),
		},
		"no host has pools at all": {Request{Cluster: withPool(cluster(1), "gp3"), Hosts: hosts("h1 a")}, "+0@h1"},
		"no host for the replacement": {
			Request{Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2"), Hosts: hosts("h1 a drained", "h2 b")},
			short(1, 2, "h1: already runs shop-0; h2: already runs shop-1"),
		},
		"two are drained": {
			Request{
				Cluster: cluster(3), Instances: instancesOn("0@h1", "1@h2", "2@h3"),
				Hosts: hosts("h1 a drained", "h2 b drained", "h3 a", "h4 b", "h5 a", "h6 c drained"),
			},
			"+3@h4 +4@h5",
		},
		"shrink": {Request{Cluster: cluster(1), Instances: instancesOn("0@a", "2@b", "1@c")}, "-shop-2 -shop-1"},
		"never removes the primary": {
			Request{Cluster: cluster(1), Instances: instancesOn("0@a", "1@b", "2@c"), Primary: "shop-2"},
			"-shop-1 -shop-0",
		},
		"removes from dead hosts first": {
			Request{
				Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2", "2@h3"), Primary: "shop-1",
				Hosts: hosts("h1 a dead", "h2 b", "h3 c"),
			},
			"-shop-0",
		},
		"elected while it was being removed": {
			Request{
				Cluster: cluster(2), Instances: instancesOn("0@h1", "1@h2", "2@h3!"), Primary: "shop-2",
				Hosts: hosts("h1 a", "h2 b", "h3 c"),
			},
			"yield",
		},
		"removal under way": {Request{Cluster: cluster(2), Instances: instancesOn("0@a", "1@b", "2@c!")}, ""},
		"pending removal occupies its host": {
			Request{Cluster: cluster(3), Instances: instancesOn("0@dev-1", "1@dev-2", "2@dev-3!"), Hosts: three},
			short(1, 3, "dev-1: already runs shop-0; dev-2: already runs shop-1; dev-3: has not yet removed shop-2"),
		},
		"obstacles": {
			Request{
				Cluster: placed(3, model.Placement{
					DataCenters: []string{"a", "b"}, HostLabels: map[string]string{"ssd": "true"},
				}),
				Hosts: hosts("dev-1 a ssd=true", "dev-2 b pg=15 ssd=true", "dev-3 a", "dev-4 c dead ssd=false"),
			},
			"+0@dev-1 " + short(2, 3, `dev-2: has no PostgreSQL 16; dev-3: label ssd=true missing; `+
				`dev-4: is unreachable, is in data center "c", not in a or b, label ssd is false, not true`),
		},
		"no hosts": {Request{Cluster: cluster(1)}, short(1, 1, "there are no hosts")},
		"few hosts": {
			Request{Cluster: cluster(2), Hosts: hosts("h1 a")},
			"+0@h1 " + short(1, 2, "every host already runs an instance of this cluster"),
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			if got := formatPlan(Place(c.r)); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
	if _, err := Place(Request{Cluster: cluster(1)}); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("code %q", model.CodeOf(err))
	}
}

// requests generates up to nine hosts in three data centers; some are dead and some already run an instance.
func requests() *rapid.Generator[Request] {
	return rapid.Custom(func(t *rapid.T) Request {
		r := Request{Cluster: cluster(rapid.IntRange(0, 9).Draw(t, "want"))}
		for i := range rapid.IntRange(0, 9).Draw(t, "hosts") {
			h := host(fmt.Sprintf("h%d %s", i, rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "center")))
			h.Alive = rapid.IntRange(0, 5).Draw(t, "alive") > 0
			h.Instances = rapid.IntRange(0, 3).Draw(t, "load")
			r.Hosts = append(r.Hosts, h)
			if rapid.IntRange(0, 3).Draw(t, "occupied") == 0 {
				r.Instances = append(r.Instances, instancesOn(fmt.Sprintf("%d@%s", 2*i, h.Name))...)
			}
		}
		if len(r.Instances) > 0 && rapid.Bool().Draw(t, "led") {
			r.Primary = rapid.SampledFrom(r.Instances).Draw(t, "leader").Name
		}
		return r
	})
}

// unevenness returns the sum of the squared instance counts per data center, which is minimal for the best
// spread.
func unevenness(r Request, on func(Host) bool) int {
	count := map[string]int{}
	for _, h := range r.Hosts {
		if on(h) {
			count[h.DataCenter]++
		}
	}
	sum := 0
	for _, n := range count {
		sum += n * n
	}
	return sum
}

func TestSpreadIsOptimal(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		r := requests().Draw(t, "request")
		plan, err := Place(r)
		occupied := func(h Host) bool {
			return slices.ContainsFunc(r.Instances, func(i model.Instance) bool { return i.Host == h.Name })
		}
		free := slices.DeleteFunc(slices.Clone(r.Hosts), func(h Host) bool { return !h.Alive || occupied(h) })
		missing := max(0, r.Cluster.Spec.Instances-len(r.Instances))
		if want := min(missing, len(free)); len(plan.Add) != want || (err == nil) != (want == missing) {
			t.Fatalf("%d of %d placed on %d free hosts: %v", len(plan.Add), missing, len(free), err)
		}
		names := map[string]bool{}
		ordinals := map[int]bool{}
		for _, i := range r.Instances {
			names[i.Host] = true
			ordinals[i.Ordinal] = true
		}
		for _, a := range plan.Add {
			if names[a.Host] || ordinals[a.Ordinal] {
				t.Fatalf("%+v: host or ordinal is already in use", a)
			}
			names[a.Host] = true
			ordinals[a.Ordinal] = true
		}
		got := unevenness(r, func(h Host) bool { return names[h.Name] })
		for set := range 1 << len(free) {
			if bits.OnesCount(uint(set)) != len(plan.Add) {
				continue
			}
			other := unevenness(r, func(h Host) bool {
				at := slices.IndexFunc(free, func(f Host) bool { return f.Name == h.Name })
				return occupied(h) || (at >= 0 && set&(1<<at) != 0)
			})
			if other < got {
				t.Fatalf("%+v is worse spread than %b of %v", plan, set, free)
			}
		}
	})
}

func TestOrderDoesNotMatter(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		r := requests().Draw(t, "request")
		plan, err := Place(r)
		shuffled := r
		shuffled.Hosts = rapid.Permutation(r.Hosts).Draw(t, "hosts")
		shuffled.Instances = rapid.Permutation(r.Instances).Draw(t, "instances")
		again, againErr := Place(shuffled)
		if !reflect.DeepEqual(plan, again) || formatPlan(Plan{}, err) != formatPlan(Plan{}, againErr) {
			t.Fatalf("%s\nor\n%s", formatPlan(plan, err), formatPlan(again, againErr))
		}
	})
}

func TestRemovalsLeaveEnough(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		r := requests().Draw(t, "request")
		plan, _ := Place(r)
		want := r.Cluster.Spec.Instances
		surplus := max(0, len(r.Instances)-want)
		if want == 0 {
			surplus = 0
		}
		if len(plan.Remove) != surplus {
			t.Fatalf("removes %v to keep %d of %d", plan.Remove, want, len(r.Instances))
		}
		if slices.Contains(plan.Remove, r.Primary) || (len(plan.Remove) > 0 && len(plan.Add) > 0) {
			t.Fatalf("plan %+v with primary %s", plan, r.Primary)
		}
	})
}
