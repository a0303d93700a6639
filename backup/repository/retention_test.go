package repository

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestRetentionOfExtraBackups(t *testing.T) {
	many := strings.Repeat("e", maxExtras)
	for name, c := range map[string]struct {
		backups string // regular, extra, proven extra, bad regular, damaged extra, suspect regular; | is a gap
		want    string
	}{
		"they displace nothing":        {"rereee", "[] []"},
		"they expire with the window":  {"rerere", "[0 1] []"},
		"they do not pile up":          {"reer" + many, "[1 2] []"},
		"one begins a window":          {"re|ee" + many, "[1 4] []"},
		"one begins the first window":  {"bee" + many, "[2] []"},
		"the last proven one is held":  {"rpe" + many, "[1 2] [1]"},
		"a sound one stands in":        {"rrssr", "[0 1 2] [1]"},
		"until the suspects expire":    {"rssrr", "[0 1 2] []"},
		"but not across a gap":         {"r|sr", "[0] []"},
		"the last intact one survives": {"reed" + strings.Repeat("d", maxExtras), "[1 3] []"},
	} {
		var all []model.BaseBackup
		r := Retention{Policy: model.Backup{Keep: 2}, Now: day(2)}
		for i, kind := range c.backups {
			b := model.BaseBackup{ID: fmt.Sprint(i), Start: model.LSN(i), Extra: !strings.ContainsRune("rbs", kind)}
			switch kind {
			case '|':
				r.Gaps = []model.ArchiveGap{{Until: b.Start}}
				continue
			case 'p':
				b.Checked.At = day(1)
			case 'b':
				b.Unusable = "x"
			case 's':
				b.Suspicion.Reason = "x"
			case 'd':
				b.Damage = "x"
			}
			all = append(all, b)
		}

		var held []string
		passed, holds := r.Apply(all)
		for _, h := range holds {
			held = append(held, h.Backup)
		}
		if got := fmt.Sprint(passed, held); got != c.want {
			t.Errorf("%s: passed and held are %s, want %s", name, got, c.want)
		}
	}
}
