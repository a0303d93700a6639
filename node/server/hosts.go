package server

import (
	"net/http"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// daemonStoppedAfter is the time without a heartbeat after which a host's daemon is considered stopped.
const daemonStoppedAfter = 10 * time.Second

// requestedHost returns the host named in the path.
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
			what += ", and its Raft membership,"
		}
		return WriteChanged(w, index, what+" will move to other hosts")
	}
	return WriteChanged(w, index, h.Name+" accepts instances again")
}

// removeHost refuses while the host's daemon may be running, since it would register again.
func (s *server) removeHost(w http.ResponseWriter, r *http.Request) error {
	h, err := s.requestedHost(r)
	if err != nil {
		return err
	}
	ages := s.Live.Hosts()
	if len(ages) == 0 {
		return model.Errorf(model.CodeUnavailable,
			"cannot confirm that the daemon on %s has stopped: no heartbeat data available", h.Name).
			WithHint("try again in a few seconds")
	}
	if age, ok := ages[h.Name]; ok && age < daemonStoppedAfter {
		return model.Errorf(model.CodeRefused, "the daemon on %s is still running and would register the host again",
			h.Name).
			WithHint("run `systemctl disable --now pgctl pgctl-guard` on the host first")
	}
	index, err := s.Hosts.RemoveHost(r.Context(), h.Name)
	if err != nil {
		return err
	}
	return WriteChanged(w, index, "host "+h.Name+" is removed")
}

// admitHost returns the certificate and the gossip configuration for a new host.
func (s *server) admitHost(w http.ResponseWriter, r *http.Request) error {
	var request api.JoinRequest
	if err := ReadJSON(r, &request); err != nil {
		return err
	}
	SetAuditDetail(r.Context(), api.HostAddress{Name: request.Name, Address: request.Address})
	out, err := s.Hosts.Admit(r.Context(), request)
	if err != nil {
		return err
	}
	out.Meta = s.currentMeta()
	w.Header().Set("Cache-Control", "no-store")
	return WriteJSON(w, out.Meta, out)
}

// replaceHost revokes the certificates of the machine that previously had the host's name.
func (s *server) replaceHost(w http.ResponseWriter, r *http.Request) error {
	var body api.ReplaceHostRequest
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
	return WriteChanged(w, index, "previous certificates of "+h.Name+" are revoked")
}

// recoverGroup forms a new Raft group of the local server. The request cannot be forwarded to another one.
func (s *server) recoverGroup(w http.ResponseWriter, r *http.Request) error {
	if name := r.PathValue("name"); name != s.Host {
		return model.Errorf(model.CodeRefused, "request reached %s, not %s", s.Host, name).
			WithHint("use --address to connect to %s", name)
	}
	var body api.RecoverRequest
	if err := ReadJSON(r, &body); err != nil {
		return err
	}
	index, err := s.Servers.Recover(r.Context(), body.Lost)
	if err != nil {
		return err
	}
	return WriteChanged(w, index,
		s.Host+" is starting a new Raft group from its local state; other hosts will join when reachable")
}
