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
	"github.com/pgctl/pgctl/system/userfs"
)

// dirSync fsyncs an incarnation's directories, because the previous daemon may have been killed between a rename and
// its fsync. It runs in the background: a stalled disk must delay neither other instances nor the observation of this
// one, which may have to be stopped.
type dirSync struct {
	done   atomic.Bool
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// startDirSync syncs those of dirs that exist, retrying every second until it succeeds or is stopped.
func startDirSync(log *slog.Logger, dirs ...string) *dirSync {
	ctx, cancel := context.WithCancel(context.Background())
	s := &dirSync{cancel: cancel}
	s.wg.Go(func() {
		for first := true; len(dirs) > 0; {
			err := userfs.Own.SyncDirs(dirs[0])
			if err == nil || errors.Is(err, fs.ErrNotExist) {
				dirs = dirs[1:]
				continue
			}

			if first {
				log.Error("instance is excluded from elections until its directory can be fsynced; check the disk",
					"error", err)
			}
			first = false
			if clock.Sleep(ctx, time.Second) != nil {
				return
			}
		}
		s.done.Store(true)
	})
	return s
}

func (s *dirSync) stop() {
	s.cancel()
	s.wg.Wait()
}
