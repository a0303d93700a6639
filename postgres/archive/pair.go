package archive

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Pair is an archive in two stores, either of which suffices. Push stores a file in both, but once one has it, it waits
// only Grace for the other, which is then left out for as long as the first works. It is meant for a short-lived
// process: an operation that takes too long is abandoned, not stopped.
type Pair struct {
	Stores [2]Store
	Grace  time.Duration

	behind [2]atomic.Bool
}

// errDiffers marks the refusal of a name that is archived with other contents.
var errDiffers = errors.New("is already archived with different contents")

var errSlow = errors.New("it does not respond in time")

func (p *Pair) push(path string) error {
	for side, s := range p.Stores {
		if p.behind[1-side].Load() && !p.behind[side].Load() {
			if err := push(s, path); err == nil || errors.Is(err, errDiffers) {
				return err
			}
		}
	}

	results := make(chan outcome[struct{}], len(p.Stores))
	for side, s := range p.Stores {
		go func() { results <- outcome[struct{}]{side: side, err: push(s, path)} }()
	}

	first := <-results
	if errors.Is(first.err, errDiffers) { // the other may hold a different history from now on
		return first.err
	}

	var timeout <-chan time.Time
	if first.err == nil {
		timeout = time.After(p.Grace)
	}
	last := outcome[struct{}]{side: 1 - first.side}
	select {
	case last = <-results:
	case <-timeout:
		last.err = errors.New("too slow")
	}

	p.behind[first.side].Store(first.err != nil)
	p.behind[last.side].Store(last.err != nil)
	if errors.Is(last.err, errDiffers) {
		return last.err
	}
	if first.err != nil && last.err != nil {
		return bothFailed(first, last)
	}
	return nil
}

type outcome[T any] struct {
	side  int
	value T
	err   error
}

func bothFailed[T any](a, b outcome[T]) error {
	var errs [2]error
	errs[a.side] = a.err
	errs[b.side] = b.err
	if errors.Is(a.err, fs.ErrNotExist) && errors.Is(b.err, fs.ErrNotExist) {
		return errs[0]
	}

	// Absence from one store, or its code, proves nothing about the pair. Only damage is worth a look in any case.
	for side, err := range errs {
		if !errors.Is(err, model.ErrDamaged) {
			errs[side] = model.Errorf(model.CodeInternal, "%v", err).WithReasons(model.ReasonsOf(err)...)
		}
	}
	return model.Errorf(model.CodeInternal, "%w; second repository: %w", errs[0], errs[1])
}

// either returns the first success of do. It turns to the second store when the first has failed or taken p.Grace.
func either[T any](p *Pair, do func(Store) (T, error)) (T, error) {
	results := make(chan outcome[T], len(p.Stores))
	start := func(side int) {
		go func() {
			value, err := do(p.Stores[side])
			results <- outcome[T]{side, value, err}
		}()
	}

	preferred := 0
	if p.behind[0].Load() {
		preferred = 1
	}
	start(preferred)
	var first outcome[T]
	select {
	case first = <-results:
		if first.err != nil {
			start(1 - preferred)
		}
	case <-time.After(p.Grace):
		p.behind[preferred].Store(true)
		start(1 - preferred)
		first = <-results
	}
	if first.err == nil {
		return first.value, nil
	}

	var last outcome[T]
	var timeout <-chan time.Time
	if errors.Is(first.err, fs.ErrNotExist) { // a standby asks for what neither has whenever it stops streaming
		timeout = time.After(p.Grace)
	}
	select {
	case last = <-results:
	case <-timeout:
		last = outcome[T]{side: 1 - first.side, err: errSlow}
	}
	if last.err != nil {
		return last.value, bothFailed(first, last)
	}
	return last.value, nil
}

// Put implements Store, but always fails: only Push can store a file in a Pair.
func (p *Pair) Put(string, io.Reader) error { return errors.ErrUnsupported }

// Replace implements Store, and fails like Put.
func (p *Pair) Replace(string, io.Reader) error { return errors.ErrUnsupported }

// Get implements Store. It returns fs.ErrNotExist only if both stores do.
func (p *Pair) Get(name string) (io.ReadCloser, error) {
	return either(p, func(s Store) (io.ReadCloser, error) { return s.Get(name) })
}

// List implements Store, with the names of both stores: one that is full still answers, but lacks the latest files. It
// leaves out one that fails, or that takes p.Grace longer than the other.
func (p *Pair) List(dir string) ([]string, error) {
	results := make(chan outcome[[]string], len(p.Stores))
	for side, s := range p.Stores {
		go func() {
			names, err := s.List(dir)
			results <- outcome[[]string]{side, names, err}
		}()
	}

	first := <-results
	if first.err == nil && p.behind[1-first.side].Load() {
		return first.value, nil
	}

	var timeout <-chan time.Time
	if first.err == nil || errors.Is(first.err, fs.ErrNotExist) {
		timeout = time.After(p.Grace)
	}

	last := outcome[[]string]{side: 1 - first.side}
	select {
	case last = <-results:
	case <-timeout:
		last.err = errSlow
		p.behind[last.side].Store(true)
	}

	if first.err != nil && last.err != nil {
		return nil, bothFailed(first, last)
	}
	names := slices.Concat(first.value, last.value)
	slices.Sort(names)
	return slices.Compact(names), nil
}
