package poolers

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/postgres/pooler"
)

func TestFullPool(t *testing.T) {
	var config pooler.Config
	config.Spec.MaxDBConnections = 8
	config.Spec.Parameters = map[string]string{"default_pool_size": "5"}

	for name, c := range map[string]struct {
		busy, others int
		wait         time.Duration
		wantLimit    int
	}{
		"the database's limit":         {busy: 4, others: 4, wait: time.Second, wantLimit: 8},
		"the role's limit":             {busy: 5, others: 1, wait: time.Second, wantLimit: 5},
		"nobody waits":                 {busy: 5, others: 3},
		"another role is at its limit": {busy: 1, others: 5, wait: time.Second},
	} {
		pools := []pooler.Pool{
			{Database: "shop", User: "app", Busy: c.busy, MaxWait: c.wait},
			{Database: "shop", User: "reports", Busy: c.others},
			{Database: "blog", User: "app", Busy: 4},
		}

		var watch poolWatch
		for range longWaits - 1 {
			if use := watch.update(pools, config, 0); use.Low() {
				t.Errorf("%s: reported too early: %v", name, use)
			}
		}
		if use := watch.update(pools, config, 0); use.Limit != c.wantLimit || use.Used != c.wantLimit {
			t.Errorf("%s: got %v, want a limit of %d", name, use, c.wantLimit)
		}
	}
}
