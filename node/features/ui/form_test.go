package ui_test

import (
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// equipOneHost gives db1 what the other two hosts lack.
func equipOneHost(backend *apitest.Backend) {
	for host := range backend.Store.State().Hosts() {
		space := model.PoolSpace{Total: 100 << 30, Free: 100 << 30}
		host.Capacity = &model.Capacity{CPU: 4000, Memory: 4 << 30, Pools: map[string]model.PoolSpace{"": space}}
		if host.Name == "db1" {
			host.Capacity.Memory = 64 << 30
			host.Capacity.Pools["fast"] = space
			host.Pools = []string{"fast"}
			host.EnforcingPools = host.Pools
			host.Postgres = []model.PostgresVersion{host.Postgres[0], {Major: 17, Version: "17.9"}}
			host.PgBouncer = "1.24.0"
			host.Subnets = []string{"10.0.0.0/24"}
		}
		backend.Commit(fsm.PutHost{Host: host})
	}

	pool := model.VirtualIPPool{Name: "main", Subnet: "10.0.0.0/24", First: "10.0.0.100", Last: "10.0.0.110"}
	backend.Commit(fsm.AddVirtualIPPool{Pool: pool})
}

func TestClassesAndRollouts(t *testing.T) {
	testscope.RareCase(t)
	backend := apitest.New(t)
	rollout := model.FleetRollout{
		Name: "gold-7", Work: model.FleetClass, Subject: "gold", Phase: model.FleetRunning,
		Waves: []model.Wave{{Clusters: []string{"shop"}}},
	}
	backend.Commit(fsm.PutClass{Class: model.Class{Name: "gold"}}, fsm.PutClass{Class: model.Class{Name: "silver"}},
		fsm.PutSetting{Key: "defaults.class", Value: `"silver"`}, fsm.PutFleetRollout{Rollout: rollout})
	b := browser.Start(t)

	b.Open(serve(t, backend).LaunchURL())
	b.Click(`find("a", "Create cluster")`)
	b.Await(`$$("[name$=class] option").map((e) => e.textContent).join() == "None,gold,silver"`)
	b.Await(`$("[name$=class]").value == "silver"`)

	b.Click(`find("a", "Operations")`)
	b.Await(`find("td", "wave 1: 0 of 1 changed")`)
	b.Click(`find("button", "Pause")`)
	b.Await(`find("button", "Continue")`)
}

func TestFormOffersWhatTheHostsCanDo(t *testing.T) {
	testscope.RareCase(t)
	backend := apitest.New(t)
	equipOneHost(backend)
	b := browser.Start(t)
	offers := func(selector, want string) {
		t.Helper()
		b.Await(`$$(%q).map((e) => e.textContent).join() == %q`, selector, want)
	}
	choose := func(field, value string) {
		b.Eval(`((e) => (e.value = %q, e.dispatchEvent(new Event("change"))))($("[name$=%s]"))`, value, field)
	}

	b.Open(serve(t, backend).LaunchURL())
	b.Click(`find("a", "Create cluster")`)
	b.Await(`[...new Set($$("input, select").filter((e) => e.checkVisibility()).map((e) => e.name))].join() ==
		"metadata.name,spec.teamId,size"`)
	offers(".option strong", "Shared,Small")
	b.Await(`find(".help", "no room for Medium or Large")`)

	b.Click(`find("summary", "PostgreSQL 15 · 3 instances · 10Gi disk · no backups")`)
	offers("[name$=numberOfInstances] option", "1,2,3")
	offers("[name$=version] option", "15")
	b.Await(`!$(".switches .toggle, [name$=storageClass], [name$=maximum]") && $("[name$=primaryDataCenter]")`)

	// One instance can run on db1.
	choose("numberOfInstances", "1")
	offers(".option strong", "Shared,Small,Medium")
	offers("[name$=version] option", "17,15")
	offers(".switches .toggle", "Virtual IP for the primary,Connection pooler for the primary")
	choose("storageClass", "fast")
	offers("[name$=numberOfInstances] option", "1")
	b.Await(`$("[name$=maximum]") && !$("[name$=primaryDataCenter]")`)

	// A pooler's virtual IP goes with it.
	b.Click(`find(".toggle", "Connection pooler")`)
	b.Click(`find(".toggle", "primary's pooler")`)
	b.Await(`find(".yaml", "enableMasterPoolerLoadBalancer")`)
	b.Click(`find(".toggle", "Connection pooler")`)
	b.Await(`!find(".yaml", "Pooler")`)

	// A problem leads to its field, even if that is folded away.
	b.Fill("[name='metadata.name']", "orders")
	b.Fill("[name$=maximum]", "plenty")
	b.Click(`$(".more[open] summary")`)
	b.Click(`!$(".more[open]") && find(".plan button", "autoGrow")`)
	b.Await(`document.activeElement.value == "plenty"`)

	// An existing cluster is bound to its hosts, and can be stopped.
	b.Eval(`location.hash = "/clusters/shop/edit"`)
	offers(".more[open] [name$=numberOfInstances] option", "0,1,2,3")
	offers(".option strong", "Shared,Small")
}
