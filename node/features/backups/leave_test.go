package backups

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
)

func TestReviewWAL(t *testing.T) {
	moveTo := func(url string) func(*model.ClusterSpec) {
		return func(s *model.ClusterSpec) { s.Backup.Repository.URL = url }
	}
	halt := func(s *model.ClusterSpec) { s.Instances = 0 }
	for name, test := range map[string]struct {
		change          func(*model.ClusterSpec)
		backups         int
		atRisk, warning string
		effect          manifest.Effect
	}{
		"stop":          {halt, 1, "", "", manifest.EffectStop},
		"failing stop":  {halt, 1, "5 files", "lacks 5 files", manifest.EffectStop},
		"move":          {moveTo("/new"), 1, "", "first gets the latest WAL", manifest.EffectArchive},
		"failing move":  {moveTo("/new"), 1, "5 files", "never get 5 files", manifest.EffectArchive},
		"no window yet": {moveTo("/new"), 0, "", "", manifest.EffectReload},
		"removal":       {moveTo(model.NoRepository), 1, "", "no moment after", manifest.EffectRestart},
		"other endpoint": {
			func(s *model.ClusterSpec) { s.Backup.Repository.Endpoint = "https://s3" }, 1, "", "no moment between",
			manifest.EffectArchive,
		},
	} {
		current := model.Cluster{
			Name: "shop",
			Status: model.Status{
				Data: model.Data{Backups: model.BackupStates{
					model.FirstRepository: {Backups: make([]model.BaseBackup, test.backups)},
				}},
			},
		}
		current.Spec.Instances = 1
		current.Spec.Backup.Repository.URL = "/old"
		wanted := current
		test.change(&wanted.Spec)
		changes := manifest.Diff(&current, &wanted, nil)
		warnings := reviewWAL(&feature.Plan{Current: &current, Wanted: &wanted, WALAtRisk: test.atRisk, Changes: changes})
		text := strings.Join(warnings, "\n")
		if changes[0].Effect != test.effect || !strings.Contains(text, test.warning) || (text == "") != (test.warning == "") {
			t.Errorf("%s: %+v, %q", name, changes, warnings)
		}
	}
}

func TestLastWAL(t *testing.T) {
	left := func(files int, failure string) []model.UnarchivedWAL {
		return []model.UnarchivedWAL{{Instance: "shop-0", Host: "db1", Files: files, Error: failure}}
	}
	for name, test := range map[string]struct {
		w                        lastWAL
		soon, later, lacks, held bool
	}{
		"archived":       {w: lastWAL{complete: true}},
		"silent host":    {w: lastWAL{expected: true}, soon: true, lacks: true, held: true},
		"long backlog":   {w: lastWAL{expected: true, left: left(5, "")}, soon: true, later: true, lacks: true, held: true},
		"failing":        {w: lastWAL{left: left(5, "denied")}, soon: true, lacks: true, held: true},
		"crashed":        {w: lastWAL{left: left(0, "incomplete")}, lacks: true},
		"former primary": {w: lastWAL{running: true, left: left(5, "denied")}, soon: true},
	} {
		what, held := test.w.lacks()
		soon := test.w.coming(time.Second)
		later := test.w.coming(time.Minute)
		if soon != test.soon || later != test.later || (what != "") != test.lacks || held != test.held {
			t.Errorf("%s: coming %v and %v, lacks %q, held %v", name, soon, later, what, held)
		}
	}
}
