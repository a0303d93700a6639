// Package panics keeps a panic in one goroutine from ending the daemon, which also fences and fails over all clusters
// of its host. It is for goroutines that do one piece of work. A loop that must run again is a service.Service.
//
// Code that runs under these functions must release its locks with defer.
package panics

import (
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"runtime/debug"
	"strings"
)

// Error is a recovered panic.
type Error struct {
	Value any    // the argument of panic
	Site  string // the file and line that panicked, such as "space.go:82"
	Stack string // of the goroutine that panicked
}

// Error returns the site and the value. It omits the stack, because errors end up in events and heartbeats.
func (e *Error) Error() string { return fmt.Sprintf("panic: %v (at %s)", e.Value, e.Site) }

// Catch calls run and returns its error, or an [*Error] if it panics.
func Catch(run func() error) (err error) {
	defer ToError(&err)
	return run()
}

// ToError recovers a panic and stores it in err as an [*Error]. It must be called directly by a defer statement.
func ToError(err *error) {
	if value := recover(); value != nil {
		*err = &Error{Value: value, Site: site(), Stack: string(debug.Stack())}
	}
}

// ToLog recovers a panic and logs it, for a task whose result nobody reads. It must be called directly by a defer
// statement.
func ToLog(log *slog.Logger, task string) {
	if value := recover(); value != nil {
		log.Error("task panicked", "task", task, "panic", value, "stack", string(debug.Stack()))
	}
}

// site returns the innermost position outside the runtime on the stack of the current panic.
func site() string {
	const ownFrames = 3 // runtime.Callers, site and ToError
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(ownFrames, callers)])
	for {
		frame, more := frames.Next()
		if !more || !strings.HasPrefix(frame.Function, "runtime.") {
			return fmt.Sprintf("%s:%d", path.Base(frame.File), frame.Line)
		}
	}
}
