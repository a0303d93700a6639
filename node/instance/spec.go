package instance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// trial is what is known of how a server gets on with its declaration. What it refuses as soon as it reads it is found out by
// the server program, and it goes on with the last one that it has read. What it refuses only when it starts, as a library that is
// not there, is found out by starts: when two in a row have ended with one, it is started with the last that was in force as a whole.
type trial struct {
	wrote   *model.ClusterSpec // the files are of this one
	suspect *refusal           // the last starts ended with it
	ends    int                // how many
	refused *refusal           // the server does start without it; nil: none is known
	other   bool               // the server has another declaration than the present one
}

// refusal is a declaration with which a server does not start.
type refusal struct {
	Spec model.ClusterSpec `json:"spec"`
	Why  string            `json:"why"`
}

// vainStarts have to end before a declaration is suspected: one may be the kernel's doing, when memory is short.
const vainStarts = 2

func equal(a, b *model.ClusterSpec) bool { return a != nil && b != nil && reflect.DeepEqual(*a, *b) }

// refuses says why the server is to have the declaration in force before instead of this one, or nil. The caller holds mu.
func (s *localServer) refuses(spec *model.ClusterSpec) error {
	r := s.trial.refused
	if suspect := s.trial.suspect; suspect != nil && s.trial.ends >= vainStarts && equal(spec, &suspect.Spec) {
		r = suspect
	}
	if r == nil || s.whole == nil || !equal(spec, &r.Spec) || equal(spec, s.whole) {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "the server does not start with what is declared, and goes on with what was declared before: %s", r.Why).
		WithHint("change it; or, when that is repaired, pgctl restart %s", s.self.Cluster)
}

// noteStart counts starts after which the server ended, unless that would have happened with any declaration.
func (s *localServer) noteStart(err error) {
	if _, ended := errors.AsType[*control.EndedError](err); !ended || s.pg.Elsewhere(err) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch t := &s.trial; {
	case t.wrote == nil || equal(t.wrote, s.whole): // it was not the declaration
		t.suspect, t.ends = nil, 0
	case t.suspect != nil && equal(t.wrote, &t.suspect.Spec):
		t.ends++
	default:
		t.suspect, t.ends = &refusal{*t.wrote, err.Error()}, 1
	}
}

// runs notes that the server takes sessions: if it does so only with the declaration before, the suspected one is refused.
// The caller holds mu.
func (s *localServer) runs() {
	t := &s.trial
	if t.suspect != nil && t.ends >= vainStarts && equal(t.wrote, s.whole) {
		t.refused = t.suspect
		if err := s.save("refused.json", t.refused); err != nil {
			s.log.Warn("a declaration that is refused is not remembered", "error", err)
		}
	}
	t.suspect, t.ends = nil, 0
}

// settle remembers a declaration that is in force as a whole: the server has read it, and nothing of it waits for a restart.
func (s *localServer) settle() error {
	s.mu.Lock()
	read, done := s.accepted, len(s.pending) > 0 || s.accepted == nil || equal(s.accepted, s.whole)
	s.mu.Unlock()
	if done {
		return nil
	}
	if err := s.save("settled.json", read); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.whole, s.trial.refused = read, nil
	if err := os.Remove(filepath.Join(s.pg.Dir(), "refused.json")); !os.IsNotExist(err) {
		return err
	}
	return nil
}

// configure renders the files for the present posture and declaration, puts them in place and lets a
// running server read them.
func (s *localServer) configure(ctx context.Context) (refused, err error) {
	s.files.Lock()
	defer s.files.Unlock()
	_, refused, err = s.apply(ctx)
	return refused, err
}

// apply says whether the files differed, or nobody runs who could read them. A declaration that the
// server refuses must not keep it from being detached, closed or promoted: one before it is rendered
// then. The caller holds files.
func (s *localServer) apply(ctx context.Context) (changed bool, refused, err error) {
	s.mu.Lock()
	spec := s.cluster.Spec
	refused = s.refuses(&spec)
	s.mu.Unlock()
	if refused == nil {
		changed, err = s.write(ctx, spec, &spec)
		if err == nil {
			err = s.accept(&spec)
		}
		if model.CodeOf(err) != model.CodeInvalid {
			return changed, nil, err
		}
		refused = err
	}
	s.mu.Lock()
	before, ended := s.accepted, s.refuses(&spec) != nil // one that it has read may not have been in force, either
	if before == nil {
		s.mu.Unlock()
		return changed, nil, refused
	}
	next := *before
	if ended || s.refuses(before) != nil {
		next = *s.whole
		next.HBA, next.AllowedSources = before.HBA, before.AllowedSources // who was shut out since stays out
		before = s.whole
	}
	s.trial.other = true
	s.mu.Unlock()
	changed, err = s.write(ctx, next, before)
	return changed, refused, err
}

// accept remembers a declaration that the server has read. One that is closed is not shown the lines for users.
func (s *localServer) accept(spec *model.ClusterSpec) error {
	_, _, _, running := s.pg.Processes.Find(s.pg.PGData())
	s.mu.Lock()
	s.trial.other = false
	known := !running || !s.runtimeConfig.Open || equal(spec, s.accepted)
	s.mu.Unlock()
	if known {
		return nil
	}
	if err := s.save("declaration.json", spec); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.accepted = spec
	return nil
}

// write renders a declaration for the present posture, and lets a running server read the files if they
// changed. known is what it is remembered as.
func (s *localServer) write(ctx context.Context, spec model.ClusterSpec, known *model.ClusterSpec) (changed bool, err error) {
	files, err := s.render(spec)
	if err == nil {
		err = s.permitRestore()
	}
	if err != nil {
		return false, err
	}
	changed, err = s.pg.WriteFiles(ctx, files)
	if err == nil {
		s.mu.Lock()
		s.trial.wrote = known
		s.written.checksum, s.written.names = files.Recorded(), s.runtimeConfig.Names
		s.mu.Unlock()
	}
	switch _, _, _, running := s.pg.Processes.Find(s.pg.PGData()); {
	case running && changed && model.CodeOf(err) == model.CodeInvalid: // our files are as before, and what ALTER SYSTEM wrote is gone
		return true, errors.Join(err, s.pg.Reload(ctx))
	case err != nil || !running:
		return true, err
	case !changed:
		return false, nil
	}
	return true, s.pg.Reload(ctx)
}
