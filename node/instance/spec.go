package instance

import (
	"cmp"
	"errors"
	"maps"
	"reflect"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/model"
)

// specTrial tracks which specs PostgreSQL can run with, so that a bad spec does not keep an instance down.
//
// Most errors show when the configuration files are validated; the instance then keeps the spec it loaded last. Some
// show only at startup, such as a max_prepared_transactions that is too low for the data. The instance is then started
// with earlier parameters. If that succeeds, the declared ones are rejected, and rollbackReconciler withdraws them from
// the whole cluster.
type specTrial struct {
	dir stateDir

	mu        sync.Mutex
	loaded    *model.ClusterSpec // last spec that a running, open PostgreSQL loaded
	effective *model.ClusterSpec // last spec that was loaded with none of its changes awaiting a restart
	started   *model.ClusterSpec // spec that the latest postmaster to accept connections was started with
	rejected  *rejection         // a spec that failed to start, whereas the parameters of started succeeded
	unsaved   bool               // started or rejected differ from their files

	pid      int        // of that postmaster
	written  *rendering // what the configuration files contain
	atStart  *rendering // what they contained when no postmaster ran; nil once the next one has succeeded or failed
	suspect  *rejection // a spec that failed to start, while fallback is being tried
	fallback map[string]string
	untried  []string // settings that await a restart although the spec has not changed them
}

// rejection is a spec that PostgreSQL fails to start with, and the error of that start.
type rejection struct {
	Spec   model.ClusterSpec `json:"spec"`
	Reason string            `json:"reason"`
}

// concerns reports whether r is about the parameters of spec. r may be nil.
func (r *rejection) concerns(spec *model.ClusterSpec) bool {
	return r != nil && maps.Equal(r.Spec.Parameters, spec.Parameters)
}

// rendering is the origin of a set of configuration files.
type rendering struct {
	declared model.ClusterSpec
	// actual is declared with the parameters that are in the files. A standby's limits are raised to its primary's, so
	// its start proves nothing about the declared ones.
	actual       model.ClusterSpec
	isFallback   bool // actual has earlier parameters, because the declared ones failed to start
	limitsRaised bool
}

func sameSpec(a, b *model.ClusterSpec) bool { return a != nil && b != nil && reflect.DeepEqual(*a, *b) }

// loadSpecTrial reads the state files. pid is the running postmaster, or 0.
func loadSpecTrial(dir stateDir, pid int) (*specTrial, error) {
	t := &specTrial{dir: dir, pid: pid}
	if err := dir.load(loadedSpecFile, &t.loaded); err != nil {
		return nil, err
	}
	if err := dir.load(effectiveSpecFile, &t.effective); err != nil {
		return nil, err
	}
	if err := dir.load(startedSpecFile, &t.started); err != nil {
		return nil, err
	}
	if err := dir.load(rejectedSpecFile, &t.rejected); err != nil {
		return nil, err
	}
	return t, nil
}

// choose returns what to render for spec. The error is the reason if that has other parameters.
func (t *specTrial) choose(spec model.ClusterSpec) (rendering, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := rendering{declared: spec, actual: spec}
	var cause *rejection
	switch {
	case t.suspect.concerns(&spec):
		cause = t.suspect
		r.actual.Parameters = t.fallback
	case t.rejected.concerns(&spec) && t.started != nil:
		cause = t.rejected
		r.actual.Parameters = t.started.Parameters
	default:
		return r, nil
	}

	r.isFallback = true
	return r, model.Errorf(model.CodeInvalid,
		"PostgreSQL fails to start with the declared parameters and keeps using earlier ones: %s", cause.Reason)
}

// forgetUnless drops a rejection that is not about the current spec, so that declaring its parameters again retries
// them.
func (t *specTrial) forgetUnless(current *model.ClusterSpec) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rejected != nil && !t.rejected.concerns(current) {
		t.rejected = nil
		t.unsaved = true
	}
}

// rejectionOf returns why PostgreSQL does not start with the parameters of spec, and the parameters with which it did.
// The reason is empty if spec was not rejected.
func (t *specTrial) rejectionOf(spec *model.ClusterSpec) (reason string, working map[string]string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.rejected.concerns(spec) || t.started == nil {
		return "", nil
	}
	return t.rejected.Reason, t.started.Parameters
}

// current returns the loaded and the started spec, and the origin of the files. Each may be nil.
func (t *specTrial) current() (loaded, started *model.ClusterSpec, written *rendering) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.loaded, t.started, t.written
}

func (t *specTrial) markWritten(r *rendering, running bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.written = r
	if !running {
		t.atStart = r
	}
}

func (t *specTrial) markLoaded(spec *model.ClusterSpec) error {
	return t.replace(&t.loaded, loadedSpecFile, spec)
}

// markEffective makes spec the fallback for a failed start with later changes.
func (t *specTrial) markEffective(spec *model.ClusterSpec) error {
	return t.replace(&t.effective, effectiveSpecFile, spec)
}

// replace saves spec and then assigns it to field, unless they are equal.
func (t *specTrial) replace(field **model.ClusterSpec, file string, spec *model.ClusterSpec) error {
	t.mu.Lock()
	same := sameSpec(*field, spec)
	t.mu.Unlock()
	if same {
		return nil
	}

	if err := t.dir.save(file, spec); err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	*field = spec
	return nil
}

// swapUntried replaces the untried settings and returns the previous ones.
func (t *specTrial) swapUntried(names []string) (previous []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous = t.untried
	t.untried = names
	return previous
}

// startFailed records that PostgreSQL exited during startup. It reports whether there are other parameters to try.
func (t *specTrial) startFailed(err error) (retry bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	failed := cmp.Or(t.atStart, t.written)
	suspect := t.suspect
	t.atStart = nil
	t.suspect = nil
	if failed == nil || t.started == nil || maps.Equal(failed.actual.Parameters, t.started.Parameters) {
		return false // the parameters are not the cause
	}

	if !failed.isFallback && t.effective != nil && !maps.Equal(failed.actual.Parameters, t.effective.Parameters) {
		t.fallback = t.effective.Parameters // undo the change that is being rolled out
	} else {
		// The remaining changes were reloaded, perhaps months ago. A start can fail for many other reasons, so undo
		// only those that PostgreSQL names.
		t.fallback = revertNamed(failed.actual.Parameters, t.started.Parameters, err.Error())
	}
	if maps.Equal(t.fallback, failed.actual.Parameters) {
		return false
	}

	if !suspect.concerns(&failed.declared) {
		suspect = &rejection{Spec: failed.declared, Reason: err.Error()}
	}
	t.suspect = suspect
	return true
}

// revertNamed returns a copy of parameters in which those that message mentions are as in earlier.
func revertNamed(parameters, earlier map[string]string, message string) map[string]string {
	reverted := map[string]string{}
	message = strings.ToLower(message)
	for name, value := range parameters {
		if !strings.Contains(message, strings.ToLower(name)) {
			reverted[name] = value
		}
	}
	for name, value := range earlier {
		if strings.Contains(message, strings.ToLower(name)) {
			reverted[name] = value
		}
	}
	return reverted
}

// markRunning records that the postmaster pid accepts connections. If it needed the fallback, the suspect is rejected.
// It does no I/O; see save.
func (t *specTrial) markRunning(pid int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := cmp.Or(t.atStart, t.written)
	if pid == t.pid || r == nil {
		return
	}

	if r.isFallback && t.suspect != nil {
		t.rejected = t.suspect
		t.unsaved = true
	}
	t.unsaved = t.unsaved || !sameSpec(t.started, &r.actual)

	t.pid = pid
	t.started = &r.actual
	t.atStart = nil
	t.suspect = nil
	t.untried = nil
}

// save writes started and rejected if they have changed. Calls must not overlap.
func (t *specTrial) save() error {
	t.mu.Lock()
	started := t.started
	rejected := t.rejected
	unsaved := t.unsaved
	t.unsaved = false
	t.mu.Unlock()
	if !unsaved || started == nil {
		return nil
	}

	err := errors.Join(t.dir.save(startedSpecFile, started), t.dir.saveRejection(rejected))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsaved = t.unsaved || err != nil
	return err
}
