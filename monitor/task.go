package monitor

import (
	"fmt"
	"runtime/debug"
	"time"
)

// A task runs work that may hang, such as SQL or disk access, outside the sampling loop. At most one call is in
// flight, so a hang costs one goroutine. The zero value is ready for use.
type task[T any] struct {
	done    chan func() T // nil unless a call is in flight
	started time.Time
}

func (t *task[T]) running() bool { return t.done != nil }

// start calls f in a new goroutine. The task must not be running.
func (t *task[T]) start(now time.Time, f func() T) {
	done := make(chan func() T, 1)
	t.done = done
	t.started = now

	go func() {
		defer func() {
			if p := recover(); p != nil {
				stack := debug.Stack()
				done <- func() T { panic(fmt.Sprintf("%v\n%s", p, stack)) }
			}
		}()
		result := f()
		done <- func() T { return result }
	}()
}

// finish returns the result of the call in flight, if it ends before expired is closed. A panic of the call continues
// here, where it restarts the service instead of ending the daemon.
func (t *task[T]) finish(expired <-chan struct{}) (result T, ok bool) {
	if !t.running() {
		return result, false
	}

	var get func() T
	select {
	case get = <-t.done:
	case <-expired:
		select {
		case get = <-t.done:
		default:
			return result, false
		}
	}
	t.done = nil
	return get(), true
}

// poll is finish without waiting.
func (t *task[T]) poll() (result T, ok bool) {
	if len(t.done) == 0 {
		return result, false
	}
	return t.finish(nil)
}
