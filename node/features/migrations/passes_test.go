package migrations

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/logical"
)

func TestPassSchedule(t *testing.T) {
	var s passSchedule
	for _, step := range []struct {
		at, takes          time.Duration
		altered, streaming bool
		fails              bool
		want               string
	}{
		{at: 0, want: ""},
		{at: time.Second, altered: true, want: "follow"},
		{at: 2 * time.Second, takes: 10 * time.Second, streaming: true, want: "rehearse"},
		{at: time.Minute, streaming: true, want: ""},
		{at: time.Minute, streaming: true, altered: true, fails: true, want: "follow"},
		{at: time.Minute, streaming: true, altered: true, want: ""},
		{at: 2 * time.Minute, streaming: true, want: "follow"},
		{at: 4 * time.Minute, streaming: true, want: "rehearse"},
		{at: 25 * time.Hour, streaming: true, want: "rehearse all"},
		{at: 26 * time.Hour, streaming: true, want: "rehearse"},
	} {
		var got string
		if pass, due := s.due(step.at, step.altered, step.streaming); due {
			got = string(pass.Purpose)
			if pass.Recheck > 0 {
				got += " all"
			}
			var err error
			if step.fails {
				err = errors.New("lost")
			}
			s.ended(pass, step.at, step.at+step.takes, err)
		}
		if got != step.want {
			t.Errorf("%+v: got %q", step, got)
		}
	}
}

// However many differences are accepted, one that is not reaches the cutover.
func TestBoundedReportKeepsUnaccepted(t *testing.T) {
	var report logical.Report
	var accepted []string
	for n := range 3000 {
		report.Differences = append(report.Differences, model.Difference{Object: fmt.Sprint(n)})
		accepted = append(accepted, fmt.Sprint(n-1))
	}
	if left := model.Unaccepted(bounded(report, accepted).Differences, accepted); len(left) != 1 {
		t.Errorf("got %v", left)
	}
}
