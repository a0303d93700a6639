package headroom

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health/healthtest"
)

func TestBlockersOnlyWarn(t *testing.T) {
	idle := model.Blocker{
		Kind: model.BlockerSession, PID: 7, Role: "app", Database: "shop", State: "idle in transaction", Age: 5 * time.Minute,
	}
	behind := func(b model.Blocker) model.Blockers {
		return model.Blockers{Queue: model.LockQueue{Blocker: b, Waiting: 4, Lasted: time.Minute}}
	}
	for _, c := range []struct {
		instance         int
		blockers         model.Blockers
		code             model.ProblemCode
		message, command string
	}{
		{
			0, behind(idle), codeSessionsBlocked,
			"4 sessions wait for locks on shop-1 behind PID 7 (role app, database shop, idle in transaction, open for over 5m",
			"pgctl client terminate shop-1 --pid 7",
		},
		{
			0, behind(model.Blocker{Kind: model.BlockerPrepared, GID: "x", Database: "shop"}), codeSessionsBlocked,
			"prepared transaction 'x'", `pgctl psql shop -U postgres -d shop -- -c "ROLLBACK PREPARED 'x'"`,
		},
		{1, behind(model.Blocker{Kind: model.BlockerReplay, PID: 7}), codeSessionsBlocked, "replay", ""},
		{1, model.Blockers{Oldest: idle}, codeTransactionLong, "PID 7", "pgctl client terminate shop-2 --pid 7"},
	} {
		v := healthtest.Healthy(3, healthRules())
		v.Live[c.instance].Blockers = c.blockers
		status := healthtest.Status(t, v)
		if len(status.Problems) != 1 {
			t.Fatalf("got %+v", status.Problems)
		}

		p := status.Problems[0]
		if p.Code != c.code || !strings.Contains(p.Message, c.message) || p.Command != c.command {
			t.Errorf("got %+v, want %+v", p, c)
		}
		waiting, err := status.Outstanding(false)
		if status.Health != api.LevelHealthy || !status.Settled() || waiting != "" || err != nil {
			t.Errorf("%s: the cluster is %s, and work waits: %q, %v", p.Code, status.Health, waiting, err)
		}
	}
}
