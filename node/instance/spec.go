package instance

import (
	"os"
	"reflect"
	"sync"

	"github.com/pgctl/pgctl/node/model"
)

// maxFailedStarts is the number of consecutive failed starts after which the previous spec is tried. A single failure
// may be caused by the OOM killer.
const maxFailedStarts = 2

// specTrial tracks which specs PostgreSQL can run with, so that a bad spec does not keep an instance down.
//
// Most errors show when the configuration files are validated; the instance then keeps the spec it loaded last. Some,
// such as a missing preload library, show only at startup. After maxFailedStarts the instance is started with the last
// spec that was fully in effect, and if that succeeds, the new spec is recorded as rejected.
type specTrial struct {
	dir     stateDir
	cluster string

	mu           sync.Mutex
	loaded       *model.ClusterSpec // last spec that a running, open PostgreSQL loaded
	effective    *model.ClusterSpec // last spec that was loaded with no restart pending
	written      *model.ClusterSpec // spec that the configuration files were rendered from
	suspect      *rejection         // spec of the latest failed starts
	failedStarts int                // consecutive failed starts with suspect
	rejected     *rejection         // a suspect without which PostgreSQL did start
	onFallback   bool               // the instance uses an older spec than the current one
}

// rejection is a spec that PostgreSQL fails to start with, and the error of that start.
type rejection struct {
	spec   model.ClusterSpec
	reason string
}

func sameSpec(a, b *model.ClusterSpec) bool { return a != nil && b != nil && reflect.DeepEqual(*a, *b) }

func loadSpecTrial(dir stateDir, cluster string) (t *specTrial, err error) {
	t = &specTrial{dir: dir, cluster: cluster}
	if t.loaded, err = dir.loadSpec(loadedSpecFile); err != nil {
		return nil, err
	}
	if t.effective, err = dir.loadSpec(effectiveSpecFile); err != nil {
		return nil, err
	}
	if t.rejected, err = dir.loadRejection(); err != nil {
		return nil, err
	}
	return t, nil
}

// check returns an error if PostgreSQL fails to start with spec and there is another spec to fall back to.
func (t *specTrial) check(spec *model.ClusterSpec) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.checkLocked(spec)
}

func (t *specTrial) checkLocked(spec *model.ClusterSpec) error {
	r := t.rejected
	if t.suspect != nil && t.failedStarts >= maxFailedStarts && sameSpec(spec, &t.suspect.spec) {
		r = t.suspect
	}
	if r == nil || t.effective == nil || !sameSpec(spec, &r.spec) || sameSpec(spec, t.effective) {
		return nil
	}
	return model.Errorf(model.CodeInvalid,
		"PostgreSQL fails to start with the current spec and keeps using the previous one: %s", r.reason).
		WithHint("correct the manifest, or fix the cause and run pgctl restart %s", t.cluster)
}

// fallBack returns the spec to render in place of bad, and the stored spec that it is based on. The base is nil if
// there is nothing to fall back to.
func (t *specTrial) fallBack(bad *model.ClusterSpec) (spec model.ClusterSpec, base *model.ClusterSpec) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.loaded == nil {
		return spec, nil
	}
	t.onFallback = true
	if t.checkLocked(bad) == nil && t.checkLocked(t.loaded) == nil {
		return *t.loaded, t.loaded
	}
	// The loaded spec may never have been through a start. Keep only its access rules, so that revoked access
	// stays revoked.
	spec = *t.effective
	spec.HBA, spec.AllowedSources = t.loaded.HBA, t.loaded.AllowedSources
	return spec, t.effective
}

// endFallback records that the current spec was written, and reports whether it differs from the one loaded last.
func (t *specTrial) endFallback(spec *model.ClusterSpec) (isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onFallback = false
	return !sameSpec(spec, t.loaded)
}

func (t *specTrial) usesFallback() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.onFallback
}

// lastGood returns the last loaded and the last effective spec. Either may be nil.
func (t *specTrial) lastGood() (loaded, effective *model.ClusterSpec) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.loaded, t.effective
}

func (t *specTrial) markWritten(spec *model.ClusterSpec) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.written = spec
}

func (t *specTrial) markLoaded(spec *model.ClusterSpec) error {
	if err := t.dir.saveSpec(loadedSpecFile, spec); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.loaded = spec
	return nil
}

// markEffective makes spec the fallback for failed starts and clears any rejection.
func (t *specTrial) markEffective(spec *model.ClusterSpec) error {
	if err := t.dir.saveSpec(effectiveSpecFile, spec); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.effective, t.rejected = spec, nil
	if err := os.Remove(t.dir.path(rejectedSpecFile)); !os.IsNotExist(err) {
		return err
	}
	return nil
}

// startFailed counts a failed start against the spec in the configuration files.
func (t *specTrial) startFailed(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.written == nil || sameSpec(t.written, t.effective): // the spec is not the cause
		t.suspect, t.failedStarts = nil, 0
	case t.suspect != nil && sameSpec(t.written, &t.suspect.spec):
		t.failedStarts++
	default:
		t.suspect, t.failedStarts = &rejection{spec: *t.written, reason: err.Error()}, 1
	}
}

// markRunning records that PostgreSQL accepts connections. If that took the fallback, the suspect is rejected. An
// error means that the rejection holds only until the daemon restarts.
func (t *specTrial) markRunning() (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.suspect != nil && t.failedStarts >= maxFailedStarts && sameSpec(t.written, t.effective) {
		t.rejected = t.suspect
		err = t.dir.saveRejection(t.rejected)
	}
	t.suspect, t.failedStarts = nil, 0
	return err
}

// reset forgets all failures, so that the next start tries the current spec.
func (t *specTrial) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.written, t.suspect, t.failedStarts, t.rejected, t.onFallback = nil, nil, 0, nil, false
}
