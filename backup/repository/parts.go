package repository

import (
	"bytes"
	"cmp"
	"fmt"
	"sync"
)

// partSize is the plain size of each part of a stream but the last.
const partSize = 4 << 20

func partName(stream string, n int) string { return fmt.Sprintf("%s.%06d", stream, n) }

// partWriter stores a stream as numbered files, several at a time.
type partWriter struct {
	repository *Repository
	name       string
	parts      int
	pending    *bytes.Buffer
	slots      chan struct{}
	wg         sync.WaitGroup

	mu  sync.Mutex
	err error
}

func (r *Repository) newPartWriter(name string) *partWriter {
	return &partWriter{repository: r, name: name, pending: newBuffer(), slots: make(chan struct{}, workers)}
}

// Write returns the first error of any earlier part.
func (w *partWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), partSize-w.pending.Len())
		w.pending.Write(rest[:n])
		rest = rest[n:]
		if w.pending.Len() == partSize {
			w.flush()
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	return len(p), w.err
}

func (w *partWriter) flush() {
	part := w.pending
	name := partName(w.name, w.parts)
	w.slots <- struct{}{}
	w.pending = newBuffer()
	w.parts++

	w.wg.Go(func() {
		err := w.repository.write(name, part.Bytes())
		buffers.Put(part)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.err = cmp.Or(w.err, err)
		<-w.slots
	})
}

// Close stores the last part and waits for all of them.
func (w *partWriter) Close() error {
	if w.pending.Len() > 0 {
		w.flush()
	}
	w.wg.Wait()
	return w.err
}
