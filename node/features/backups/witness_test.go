package backups

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestJoinAnswers(t *testing.T) {
	const now = time.Hour
	ending := func(timeline model.Timeline, lsn model.LSN) model.ArchivedWAL {
		end := model.Position{Timeline: timeline, LSN: lsn}
		return model.ArchivedWAL{Answer: model.ArchiveAnswered, End: end, HighestTimeline: timeline}
	}
	pending := answer{ArchivedWAL: model.ArchivedWAL{Answer: model.ArchivePending}}
	failed := answer{ArchivedWAL: model.ArchivedWAL{Answer: model.ArchiveUnavailable}}
	fresh := answer{ArchivedWAL: ending(1, 900), since: now}
	old := answer{ArchivedWAL: ending(2, 500), since: now - otherAnswerGrace}

	for name, c := range map[string]struct {
		answers []answer
		want    model.ArchivedWAL
	}{
		"none yet":               {[]answer{pending}, pending.ArchivedWAL},
		"all have failed":        {[]answer{failed, failed}, failed.ArchivedWAL},
		"one may still answer":   {[]answer{failed, pending}, pending.ArchivedWAL},
		"the other gets a while": {[]answer{fresh, pending}, pending.ArchivedWAL},
		"the other hangs":        {[]answer{pending, old}, old.ArchivedWAL},
		"the other has failed":   {[]answer{failed, fresh}, fresh.ArchivedWAL},
		"the higher timeline":    {[]answer{old, fresh}, old.ArchivedWAL},
	} {
		if got := joinAnswers(c.answers, now); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
