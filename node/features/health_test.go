package features_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/formattest"
	"github.com/pgctl/pgctl/internal/manual"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func allProblems() health.Catalog {
	all := health.CoreProblems()
	for _, rules := range features.Declared().Health {
		all = slices.Concat(all, rules.Problems)
	}
	return all
}

func TestProblemsAreDeclaredOnce(t *testing.T) {
	wellFormed := regexp.MustCompile(`^[a-z]+(-[a-z]+)+$`)
	seen := map[model.ProblemCode]bool{}
	for _, k := range allProblems() {
		if seen[k.Code] {
			t.Errorf("%s is declared twice", k.Code)
		}
		seen[k.Code] = true

		if !wellFormed.MatchString(string(k.Code)) || k.Meaning == "" {
			t.Errorf("a problem needs a code of hyphenated words and a meaning: %+v", k)
		}
	}
}

func TestEveryProblemHasOneEntryInTheRunbooks(t *testing.T) {
	entries := map[model.ProblemCode]int{}
	for _, runbook := range manual.Runbooks() {
		for _, code := range runbook.Codes {
			entries[model.ProblemCode(code)]++
		}
	}

	for _, k := range allProblems() {
		if entries[k.Code] != 1 {
			t.Errorf("docs/runbooks.md has %d entries for %s, want 1", entries[k.Code], k.Code)
		}
		delete(entries, k.Code)
	}
	for code := range entries {
		t.Errorf("docs/runbooks.md has an entry for %s, which is not declared", code)
	}
}

func TestStableFormat(t *testing.T) {
	var codes []string
	for _, k := range allProblems() {
		codes = append(codes, string(k.Code))
	}
	formattest.Each(t, func(r formattest.Release) { r.Keeps("problems.txt", codes) })
}

func TestOrderOfProblems(t *testing.T) {
	v := healthtest.Healthy(3, features.Declared().Health...)
	expect := func(want ...model.ProblemCode) {
		t.Helper()
		var got []model.ProblemCode
		for _, p := range healthtest.Status(t, v).Problems {
			got = append(got, p.Code)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	expect()

	status := &v.Cluster.Status
	status.Volumes.Errors = map[string]string{"shop-3": "the pool is exhausted"}
	status.Migration = &model.Migration{Kind: model.MigrationUpgrade, Phase: model.MigrationCopying}
	status.VirtualIPError = "the pool is empty"
	status.Data.LogicalSlots = []model.LogicalSlot{{Name: "feed", Gap: model.GapLost}}
	status.Data.Unarchived = []model.UnarchivedWAL{{Instance: "shop-2", Error: "denied"}}
	v.Leadership.Paused = true
	v.Live[0].DiskFull = true
	v.Live[0].ArchiveError = "denied"
	v.Live[0].PubSub = []model.PubSubReport{{Kind: model.KindSubscription, State: model.PubSubUnknown}}
	v.Live[1].PoolerError = "not installed"
	v.Live[2].State = api.StateFailed
	expect("primary-disk-full", "volume-failed", "migration-copying", "archive-failing", "subscription-inactive",
		"slot-gap", "standby-failed", "pooler-not-ready", "vip-unallocated", "failover-paused", "archive-incomplete")

	status.Upgrade = &model.Upgrade{From: 15, To: 18, Phase: model.UpgradeConverting}
	expect("upgrade-running", "archive-incomplete")
}
