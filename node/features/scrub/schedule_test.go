package scrub

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

// The primary is a. Results are given in the order in which they were recorded: "a!" is damaged, "b" is intact.
func TestDecide(t *testing.T) {
	now := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)
	active := func(kind model.OperationKind, target string, mode model.OperationMode) func(*view) {
		return func(v *view) {
			v.operations = append(v.operations, model.Operation{Kind: kind, Target: target, Mode: mode, Phase: model.OpRunning})
		}
	}
	refused := func(times int) func(*view) {
		op := model.Operation{Kind: model.OpSwitchover, Target: "c", Finished: now.Add(-10 * time.Second)}
		return func(v *view) { v.operations = slices.Repeat([]model.Operation{op.Fail(errors.New("busy"))}, times) }
	}
	backedUp := func(b model.BaseBackup, more ...func(*view)) func(*view) {
		return func(v *view) {
			v.cluster.Spec.Backup.Repository.URL = "/backups"
			v.cluster.SetBackupState(model.FirstRepository, model.BackupState{Backups: []model.BaseBackup{b}})
			for _, edit := range more {
				edit(v)
			}
		}
	}
	good := model.BaseBackup{Instance: "b"}
	failedAt := func(d time.Duration) model.BaseBackup {
		sources := []model.BlockSource{{Incarnation: "a", Proven: true}, {Incarnation: "b"}, {Incarnation: "gone"}}
		return model.BaseBackup{Sources: sources, Checked: model.Verdict{At: now.Add(d), Reason: "!"}}
	}
	down := func(v *view) { v.running["c"] = false }
	gone := func(v *view) { v.goneHosts = map[string]bool{"c": true} }
	restoring := func(stopping bool) func(*view) {
		return func(v *view) {
			active(model.OpRestore, "", "")(v)
			v.cluster.Status.Restore = &model.PendingRestore{Stopping: stopping}
		}
	}
	old := func(v *view) { v.cluster.Status.Created = now.Add(-2 * time.Hour) }
	for name, c := range map[string]struct {
		results []string
		edit    func(*view)
		want    string
	}{
		"new cluster":               {},
		"due":                       {[]string{"a"}, old, "scrub b slow"},
		"one at a time per host":    {nil, func(v *view) { old(v); v.busyHosts["a"] = true }, "scrub b slow"},
		"turned off":                {nil, func(v *view) { old(v); v.interval = 0 }, ""},
		"source is verified":        {[]string{"a", "b!"}, nil, "scrub a "},
		"and replaces a slow one":   {[]string{"b!"}, active(model.OpScrub, "a", model.ModeSlow), "scrub a "},
		"but only once":             {[]string{"b!"}, active(model.OpScrub, "a", ""), ""},
		"standby is repaired":       {[]string{"b!", "a", "c"}, nil, "reinit b "},
		"one repair at a time":      {[]string{"b!", "a", "c"}, active(model.OpReinit, "c", ""), ""},
		"not while paused":          {[]string{"b!", "a", "c"}, func(v *view) { v.leadership.Paused = true }, ""},
		"not without room":          {[]string{"b!", "a", "c"}, func(v *view) { v.instances[1].Scrub.NoRoom = true }, ""},
		"not beside a lost standby": {[]string{"b!", "a", "c"}, func(v *view) { v.running["c"] = false }, ""},
		"not for the third time": {[]string{"b!", "a", "c"}, func(v *view) {
			last := v.instances[1].Scrub
			first := model.Scrub{Incarnation: "1", Finished: now, Damage: "!"}
			*last = last.Following(model.Scrub{Incarnation: "2", Finished: now, Damage: "!"}.Following(first))
		}, ""},
		"not during a dispute":      {[]string{"b!", "a", "c"}, func(v *view) { v.instances[0].Scrub.Dispute = "?" }, ""},
		"a standby is a source too": {[]string{"b!", "a"}, nil, "scrub c "},
		"unless it is delayed": {[]string{"b!", "a"}, func(v *view) {
			v.cluster.Spec.Tags = map[string]model.Tags{"c": {Delay: time.Hour}}
		}, "reinit b "},
		"target is verified":          {[]string{"b", "c", "a!"}, nil, "scrub b "},
		"primary hands over":          {[]string{"a!", "b!", "c"}, nil, "switchover c "},
		"nothing is intact":           {[]string{"a!", "b!", "c!"}, nil, ""},
		"a new copy has no damage":    {[]string{"b!"}, func(v *view) { v.instances[1].Incarnation = "new" }, ""},
		"one refusal is retried soon": {[]string{"a!", "b!", "c"}, refused(1), "switchover c "},
		"a second one is not":         {[]string{"a!", "b!", "c"}, refused(2), ""},
		"failed switchover waits": {[]string{"a!", "b!", "c"}, func(v *view) {
			v.operations = []model.Operation{{Kind: model.OpSwitchover, Target: "c", Finished: now}}
			v.operations[0] = v.operations[0].Cancel("refused")
		}, ""},

		"from the repository":          {[]string{"a!", "b!", "c!"}, backedUp(good), "reinit b "},
		"not from a bad backup":        {[]string{"a!", "b!", "c!"}, backedUp(failedAt(0)), ""},
		"the intact one may return":    {[]string{"a!", "b!"}, backedUp(good, down), ""},
		"the intact one is gone":       {[]string{"a!", "b!"}, backedUp(good, down, gone), "reinit b "},
		"source of a bad backup":       {nil, backedUp(failedAt(-time.Second)), "scrub b "},
		"which is read only once":      {[]string{"b"}, backedUp(failedAt(-time.Second)), ""},
		"even with a wrong clock":      {[]string{"b"}, backedUp(failedAt(time.Hour)), ""},
		"beside a restore":             {[]string{"a!", "b"}, restoring(false), "switchover b "},
		"until that stops the cluster": {[]string{"a!", "b"}, restoring(true), ""},
		"a hold needs a scrub":         {[]string{"b!"}, func(v *view) { down(v); v.cluster.Spec.Instances = 2 }, "scrub a "},
		"a new copy is read at once": {[]string{"a!", "b!", "c!"}, func(v *view) {
			v.instances[1].Scrub.Incarnation = "old"
			op := model.Operation{Kind: model.OpScrub, Target: "b", Finished: now, Revision: 2}
			v.operations = []model.Operation{op.Fail(errors.New("b is damaged"))}
		}, "scrub b "},
	} {
		v := view{
			cluster: &model.Cluster{
				Spec:   model.ClusterSpec{Instances: 3},
				Status: model.Status{Created: now},
			}, leadership: model.Leadership{Phase: model.Steady, Primary: "a"},
			running: map[model.Incarnation]bool{}, busyHosts: map[string]bool{}, interval: time.Hour, now: now,
		}
		for _, name := range []string{"a", "b", "c"} {
			i := model.Instance{Name: name, Host: name, Incarnation: model.Incarnation(name), Desired: model.DesiredRunning}
			v.instances = append(v.instances, i)
			v.running[i.Incarnation] = true
		}
		for n, result := range c.results {
			i := &v.instances[result[0]-'a']
			i.Scrub = &model.Scrub{Incarnation: i.Incarnation, Finished: now, Index: uint64(n + 1), Damage: result[1:]}
		}
		if c.edit != nil {
			c.edit(&v)
		}
		got := ""
		if a := v.decide(); a.kind != "" {
			got = fmt.Sprint(a.kind, " ", a.instance.Name, " ", a.mode)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestHiddenDamageNeedsAComparison(t *testing.T) {
	all := []model.Instance{
		{Name: "a", Scrub: &model.Scrub{Damage: "a page is missing", Hidden: true}},
		{Name: "copy", Scrub: &model.Scrub{Damage: "a page is missing", Hidden: true}},
		{Name: "intact"},
	}
	if checkAcquittal(all[0], all, []string{"copy"}) == nil {
		t.Error("its own copy has cleared it")
	}
	err := errors.Join(checkAcquittal(all[0], all, []string{"intact"}), checkAcquittal(all[0], all[:2], nil))
	if err != nil {
		t.Error(err)
	}
}
