package instance

import (
	"testing"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/model"
)

func TestBuiltStandbyMustMatchPrimary(t *testing.T) {
	history := model.TimelineHistory{{Timeline: 1, End: 100}, {Timeline: 2, End: 200}}
	for _, c := range []struct {
		name, backup string
		fork         model.TimelineSwitch
		want         bool
	}{
		{"the same data", "checked", history[1], true},
		{"a backup that the primary has rejected", "bad", history[1], false},
		{"later commits", "checked", model.TimelineSwitch{Timeline: 2, End: 208}, false},
		{"another timeline", "checked", model.TimelineSwitch{Timeline: 3, End: 200}, false},
		{"edited WAL", "checked", model.TimelineSwitch{}, false},
	} {
		built := restore.RestoreUpdate{Summary: repository.Summary{Backup: c.backup}, Fork: c.fork}
		if got := canFollow(built, &model.Origin{Backup: "checked"}, history); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
