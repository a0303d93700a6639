package instance

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
)

// dirSync syncs folders beside all loops: a disk that stalls must hold up neither the agents of other disks nor the
// look at its own server, which may have to be stopped.
type dirSync struct {
	done    atomic.Bool
	cancel  context.CancelFunc
	working sync.WaitGroup
}

// beginSync tries every second until those of the folders that exist are synced, or end is called.
func beginSync(log *slog.Logger, folders ...string) *dirSync {
	ctx, cancel := context.WithCancel(context.Background())
	f := &dirSync{cancel: cancel}
	f.working.Go(func() {
		for first := true; len(folders) > 0; {
			err := durable.SyncDirs(folders[0])
			if err == nil || errors.Is(err, fs.ErrNotExist) {
				folders = folders[1:]
				continue
			}
			if first {
				log.Error("the instance counts in no election until its folder can be synced: look at its disk", "error", err)
			}
			if first = false; clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
		f.done.Store(true)
	})
	return f
}

func (f *dirSync) end() {
	f.cancel()
	f.working.Wait()
}
