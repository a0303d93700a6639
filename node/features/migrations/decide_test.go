package migrations

import (
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/logical"
)

// promoted returns a side that has gone from timeline 1 to 2.
func promoted(version int, mode model.Mode, r model.TimelineRecord) side {
	r.Timeline = 2
	return side{cluster: &model.Cluster{Spec: model.ClusterSpec{Version: version}}, leadership: model.Leadership{
		Mode: mode, History: []model.TimelineRecord{{Timeline: 1}, r},
	}}
}

func TestChangesOfPrimaryThatNeedANewCopy(t *testing.T) {
	const sent, confirmed = "that it had sent", "that it had confirmed"
	switched := promoted(15, model.Lease, model.TimelineRecord{CleanShutdown: true})
	elected := model.TimelineRecord{Mode: model.Quorum}
	leased := model.TimelineRecord{Mode: model.Lease}
	forced := model.TimelineRecord{Mode: model.Quorum, DataLossAccepted: true}
	for name, c := range map[string]struct {
		publisher, subscriber side
		want                  string
	}{
		"switchovers":              {switched, switched, ""},
		"failover slot":            {promoted(17, model.Quorum, elected), switched, ""},
		"no failover slot":         {promoted(16, model.Quorum, elected), switched, sent},
		"asynchronous publisher":   {promoted(17, model.Lease, leased), switched, sent},
		"asynchronous back then":   {promoted(17, model.Quorum, leased), switched, sent},
		"accepted loss":            {promoted(17, model.Quorum, forced), switched, sent},
		"outside publisher":        {side{}, switched, sent},
		"outside subscriber":       {switched, side{}, confirmed},
		"failover of a subscriber": {switched, promoted(18, model.Quorum, elected), confirmed},
	} {
		v := view{nil, model.Migration{PublisherTimeline: 1, SubscriberTimeline: 1}, c.publisher, c.subscriber}
		got := v.broken(logical.Status{FromTimeline: 2, ToTimeline: 2})
		if !strings.HasSuffix(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestRetainedWALIsBounded(t *testing.T) {
	if new(view).broken(logical.Status{Retained: minRetained + 1}) == "" {
		t.Error("the slots stay")
	}
}

func TestAutomaticCopiesAreBounded(t *testing.T) {
	for _, m := range []model.Migration{{Reversed: true}, {Copies: maxCopies}} {
		if next := afterBreak(m, "", false); !next.In(model.MigrationFailed) {
			t.Errorf("%+v is copied again without an operator", m)
		}
	}
}
