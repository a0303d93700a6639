package control

import (
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgctl/pgctl/system/process"
)

// LoginBurst is the CPU time that a postmaster needs for about twenty new connections.
const LoginBurst = 20 * time.Millisecond

// configStamp changes when one of the files that a reload reads is written: their sizes and modification times.
type configStamp [3][2]int64

func (i *Instance) configStamp() (stamp configStamp) {
	for n, name := range [...]string{"postgresql.conf", "postgresql.auto.conf", "pg_hba.conf"} {
		if info, err := i.Files().Stat(filepath.Join(i.PGData(), name)); err == nil {
			stamp[n] = [2]int64{info.Size(), info.ModTime().UnixNano()}
		}
	}
	return stamp
}

// HasSameFiles reports whether no configuration file was written between two observations.
func (o *Observation) HasSameFiles(other *Observation) bool { return o.files == other.files }

// A Watch tells from the operating system whether an instance may have changed in a way that must be noticed at once.
// Neither a reload nor a new WAL sender is possible without the postmaster, so it takes one system call unless that has
// run. It is safe for concurrent use.
type Watch struct {
	instance *Instance

	mu       sync.Mutex
	last     Observation
	loaded   configStamp // when last.ConfigLoadTime was first seen
	cpu      time.Duration
	children process.Children
}

// NewWatch returns a Watch that has yet to be told of an observation.
func (i *Instance) NewWatch() *Watch { return &Watch{instance: i} }

// Note sets the observation with which Changed compares.
func (w *Watch) Note(o *Observation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if o.PID != w.last.PID || o.ConfigLoadTime != w.last.ConfigLoadTime {
		w.loaded = o.files
	}
	w.last = *o
}

// Changed reports whether, since its previous call, a WAL sender or the WAL receiver has started or exited, changed
// configuration files may have been loaded, or logins have come in a burst or begun to wait.
func (w *Watch) Changed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.last.State != Running {
		return true
	}

	cpu, exists := process.CPUTime(w.last.PID)
	used := cpu - w.cpu
	w.cpu = cpu
	if !exists {
		return true
	}
	if used == 0 && !w.children.Connecting() {
		return false
	}

	waited := w.children.LoginsWait()
	w.children.Update(w.last.PID)
	return used >= LoginBurst || (w.children.LoginsWait() && !waited) || w.replicationDiffers() ||
		w.instance.configStamp() != w.loaded
}

func (w *Watch) replicationDiffers() bool {
	var observed []int
	for _, s := range w.last.Senders {
		observed = append(observed, s.PID)
	}
	if w.last.Receiver != nil {
		observed = append(observed, w.last.Receiver.PID)
	}
	slices.Sort(observed)
	return !slices.Equal(observed, w.children.Replication())
}

// LoginsWait reports whether a backend was still connecting at two consecutive calls of this method or of Changed, or
// is waiting for a lock before it has logged in.
func (w *Watch) LoginsWait() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.children.Update(w.last.PID)
	return w.children.LoginsWait()
}
