package pubsub

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestProgress(t *testing.T) {
	var p Progress
	for n, step := range []struct {
		what   string
		sample Sample
		want   model.PubSubState
	}{
		{"first copy", Sample{Receiving: true, Copying: 1}, model.PubSubCopying},
		{"failed copy", Sample{Receiving: true, Copying: 1, CopyErrors: 1}, model.PubSubFailing},
		{"idle", Sample{Receiving: true, CopyErrors: 1}, model.PubSubActive},
		{"between two failures", Sample{Receiving: true, Lag: 9, ApplyErrors: 1}, model.PubSubFailing},
		{"advanced", Sample{Receiving: true, Confirmed: 5, Lag: 4, ApplyErrors: 1}, model.PubSubActive},
		{"slow", Sample{Receiving: true, Confirmed: 5, Lag: 4, ApplyErrors: 1}, model.PubSubActive},
		{"stalled", Sample{Receiving: true, Confirmed: 5, Lag: 4, ApplyErrors: 1}, model.PubSubFailing},
		{"no worker", Sample{Confirmed: 9, ApplyErrors: 1}, model.PubSubFailing},
	} {
		if got, reason := p.Update(step.sample, time.Duration(n)*stallTimeout); got != step.want {
			t.Errorf("%s: %s (%s), want %s", step.what, got, reason, step.want)
		}
	}
}
