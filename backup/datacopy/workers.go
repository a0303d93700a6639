package datacopy

import (
	"context"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/system/process"
)

const (
	// WorkerMemory is what a worker may hold, in bytes: a part of an index, and the packs that it writes or reads ahead.
	WorkerMemory = 48 << 20
	// requests is how many calls may wait at once for a repository or a disk.
	requests = 32
)

// Workers returns the number of batches that this process works on at once.
var Workers = sync.OnceValue(func() int {
	return workersFor(runtime.GOMAXPROCS(0), process.Memory(os.Getpid()).LeftBytes)
})

// workersFor exceeds the cores to cover waits, and leaves three quarters of the available memory to others.
func workersFor(cores int, memoryLeft int64) int {
	const (
		least = 2
		spare = 8
		most  = 64
	)
	return max(least, min(2*cores, cores+spare, int(memoryLeft/4/WorkerMemory), most))
}

// Each calls work for 0 to n-1, Workers at a time and roughly in order. It stops at the first error and returns it.
func Each(ctx context.Context, n int, work func(ctx context.Context, i int) error) error {
	return EachWith(ctx, Workers(), n, work)
}

// EachRequest is like Each for work that mostly waits, and needs little memory.
func EachRequest(ctx context.Context, n int, work func(ctx context.Context, i int) error) error {
	return EachWith(ctx, requests, n, work)
}

// EachWith is like Each with another number of calls at a time.
func EachWith(ctx context.Context, atOnce, n int, work func(ctx context.Context, i int) error) error {
	group, working := errgroup.WithContext(ctx)
	group.SetLimit(atOnce)
	for i := 0; i < n && working.Err() == nil; i++ {
		group.Go(func() error { return work(working, i) })
	}

	err := group.Wait()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
