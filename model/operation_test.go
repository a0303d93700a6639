package model

import (
	"testing"
	"time"
)

func TestProgress(t *testing.T) {
	var p Progress
	for _, step := range []struct {
		second, mebibytes int64
		want              string
	}{
		{1, 100, "100 MiB of 1000 MiB"},
		{3, 200, "200 MiB of 1000 MiB, 50 MiB/s, 17s left"},
		{13, 300, "300 MiB of 1000 MiB, 30 MiB/s, 24s left"}, // halfway from 50 to 10
		{12, 400, "400 MiB of 1000 MiB"},                     // the clock was set back
		{14, 20, "20 MiB of 1000 MiB"},                       // the work began again
		{24, 1020, "1020 MiB, 100 MiB/s"},                    // the total was an estimate
	} {
		p = p.Next(step.mebibytes<<20, 1000<<20, time.Unix(step.second, 0))
		if p.String() != step.want {
			t.Errorf("%+v: got %q", step, p)
		}
	}
}
