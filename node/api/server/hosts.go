package server

import (
	"net/http"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

// daemonStoppedAfter is the silence after which a host's daemon counts as stopped.
const daemonStoppedAfter = 10 * time.Second

// requestedHost is the one that a request names.
func (s *server) requestedHost(r *http.Request) (*model.Host, error) {
	state, err := s.visibleState(r.Context(), false)
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	if h, ok := state.Host(name); ok {
		return h, nil
	}
	var names []string
	for _, h := range state.Hosts() {
		names = append(names, h.Name)
	}
	e := model.Errorf(model.CodeNotFound, "there is no host %q", name)
	if near := model.Nearest(name, names); near != "" {
		_ = e.WithHint("did you mean %s?", near)
	}
	return nil, e
}

func (s *server) drain(w http.ResponseWriter, r *http.Request) error { return s.setDrained(w, r, true) }

func (s *server) undrain(w http.ResponseWriter, r *http.Request) error {
	return s.setDrained(w, r, false)
}

func (s *server) setDrained(w http.ResponseWriter, r *http.Request, drained bool) error {
	h, err := s.requestedHost(r)
	if err != nil {
		return err
	}
	index, err := s.Hosts.DrainHost(r.Context(), h.Name, drained)
	if err != nil {
		return err
	}
	if drained {
		what := "the instances of " + h.Name
		if h.Server {
			what += ", and its part of the replicated state,"
		}
		return WriteChanged(w, index, what+" move to other hosts")
	}
	return WriteChanged(w, index, h.Name+" may carry instances again")
}

// removeHost refuses what would come back by itself, or be missed.
func (s *server) removeHost(w http.ResponseWriter, r *http.Request) error {
	h, err := s.requestedHost(r)
	if err != nil {
		return err
	}
	ages := s.Live.Hosts()
	if len(ages) == 0 {
		return model.Errorf(model.CodeUnavailable, "nobody is heard here now, so nobody knows whether the daemon of %s has ended", h.Name).
			WithHint("try again in some seconds")
	}
	if age, ok := ages[h.Name]; ok && age < daemonStoppedAfter {
		return model.Errorf(model.CodeRefused, "the daemon of %s runs: the host would be back at once", h.Name).
			WithHint("`systemctl disable --now pgctl pgctl-guard` there ends it; then remove the host")
	}
	index, err := s.Hosts.RemoveHost(r.Context(), h.Name)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "host "+h.Name+" is removed")
}

// admitHost gives a new host its certificate, and what it needs to find the others.
func (s *server) admitHost(w http.ResponseWriter, r *http.Request) error {
	var request api.Newcomer
	if err := ReadJSON(r, &request); err != nil {
		return err
	}
	SetAuditDetail(r.Context(), api.HostAddress{Name: request.Name, Address: request.Address})
	out, err := s.Admission.Admit(r.Context(), request)
	if err != nil {
		return err
	}
	out.Meta = s.currentMeta()
	w.Header().Set("Cache-Control", "no-store")
	return WriteJSON(w, out.Meta, out)
}

// replaceHost lets the machine that a host was before open nothing any more.
func (s *server) replaceHost(w http.ResponseWriter, r *http.Request) error {
	var body api.Replaced
	if err := ReadJSON(r, &body); err != nil {
		return err
	}
	h, err := s.requestedHost(r)
	if err != nil {
		return err
	}
	index, err := s.Hosts.ReplaceHost(r.Context(), h.Name, body.Fingerprint)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "what "+h.Name+" was before opens nothing any more")
}

// recoverGroup has this daemon go on alone, if it is the one that is named: no other can.
func (s *server) recoverGroup(w http.ResponseWriter, r *http.Request) error {
	if name := r.PathValue("name"); name != s.Host {
		return model.Errorf(model.CodeRefused, "this is %s, not %s", s.Host, name).WithHint("--address with the API of %s asks it", name)
	}
	var body api.Recovery
	if err := ReadJSON(r, &body); err != nil {
		return err
	}
	index, err := s.Servers.Recover(r.Context(), body.Lost)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, s.Host+" begins a new group with the state that it has; others join when they are heard")
}
