package sim

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// The verdict on data loss rests on what a timeline record says about the commits of the former primary.
func TestTimelineRecordsSayWhatProtectedCommits(t *testing.T) {
	seen := map[model.TimelineRecord]bool{}
	for seed := range uint64(100) {
		o := RandomOptions(seed)
		if o.Benign {
			continue
		}
		o.add(LossyFailover, 20)
		o.add(Switchover, 20)

		o.OnDecision = func(v ha.View, d ha.Decision) {
			if v.Leadership.Phase == model.Promoting || d.Next.Phase != model.Promoting {
				return
			}
			r := d.Next.History[len(d.Next.History)-1]
			got := model.TimelineRecord{Mode: r.Mode, CleanShutdown: r.CleanShutdown, DataLossAccepted: r.DataLossAccepted}
			seen[got] = true

			forced := v.Leadership.Switchover != nil && v.Leadership.Switchover.Lossy
			if r.Mode != v.Leadership.Mode || r.DataLossAccepted != forced {
				t.Errorf("seed %d: got %+v in %s mode; forced: %v", seed, r, v.Leadership.Mode, forced)
			}
			if r.CleanShutdown && !hasFinalWAL(v, r.Primary) {
				t.Errorf("seed %d: %+v claims a clean shutdown", seed, r)
			}
		}
		Walk(o)
	}

	for _, want := range []model.TimelineRecord{
		{Mode: model.Quorum},
		{Mode: model.Quorum, CleanShutdown: true},
		{Mode: model.Quorum, DataLossAccepted: true},
		{Mode: model.Lease},
		{Mode: model.Lease, CleanShutdown: true},
	} {
		if !seen[want] {
			t.Errorf("no walk has written a record like %+v", want)
		}
	}
}

// hasFinalWAL reports whether the former primary has shut down, and successor has its WAL up to there.
func hasFinalWAL(v ha.View, successor model.Incarnation) bool {
	reports := map[model.Incarnation]ha.Report{}
	for _, m := range v.Members {
		reports[m.Incarnation] = m.Report
	}
	stopped := reports[v.Leadership.Rule.Primary].StoppedAt
	return stopped != nil && reports[successor].End.LSN >= stopped.At.LSN
}
