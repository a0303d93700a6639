package wait_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
)

// newWaiter returns a Waiter on the real API, and a function that returns its progress so far.
func newWaiter(t *testing.T, b *apitest.Backend) (wait.Waiter, func() string) {
	c, err := client.New(apitest.Start(t, b.Options()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var mu sync.Mutex
	var lines strings.Builder
	progress := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(&lines, format+"\n", args...)
	}
	return wait.Waiter{Client: c, Timeout: time.Minute, Progress: progress}, func() string {
		mu.Lock()
		defer mu.Unlock()
		return lines.String()
	}
}

// This is the wait of pgctl host reboot, which once printed the whole event log.
func TestProgressBeginsWithTheWait(t *testing.T) {
	t.Parallel()
	b := apitest.New(t)
	w, progress := newWaiter(t, b)
	err := w.Until(t.Context(), "", 0, func(context.Context) (bool, string, error) {
		b.Commit(apitest.Events(model.Event{Host: "db1", Kind: model.EventHostUndrained, Message: "db1 is back"}))
		return strings.Contains(progress(), "db1 is back"), "waiting", nil
	})
	if err != nil || strings.Contains(progress(), "cluster created") {
		t.Errorf("%v, after:\n%s", err, progress())
	}
}

func TestProgressContinuesWhileARequestHangs(t *testing.T) {
	t.Parallel()
	w, progress := newWaiter(t, apitest.New(t))
	err := w.Until(t.Context(), "shop", 0, func(ctx context.Context) (bool, string, error) {
		for ctx.Err() == nil && progress() == "" {
			time.Sleep(50 * time.Millisecond)
		}
		return true, "", nil
	})
	if err != nil || !strings.Contains(progress(), "shop: no response yet") {
		t.Errorf("%v, after:\n%s", err, progress())
	}
}
