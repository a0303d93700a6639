package monitor

import (
	"time"

	"github.com/pgctl/pgctl/api/pgview"
)

// A Login describes the session of a database user. Its names are not to be trusted.
type Login struct {
	Role, Database, Application string

	Address string // empty for the Unix socket
	TLS     bool
	Started time.Time // backend_start
}

// Logins are the sessions of one instance, including the idle ones. They are immutable.
type Logins struct {
	All     []Login
	Known   bool   // false while PostgreSQL runs but does not answer
	Version uint64 // rises with each change
}

// login returns the zero Login unless the process serves a connection of a database user.
func (p *process) login() Login {
	t := &p.texts
	if !p.client || (t[colType] != "client backend" && t[colType] != "walsender") {
		return Login{}
	}
	return Login{
		Role:        t[colUser],
		Database:    t[colDatabase],
		Application: t[colApplication],
		Address:     t[colClient],
		TLS:         p.tls,
		Started:     time.UnixMilli(p.backendStart),
	}
}

// publishLogins updates logins after publish, and reports whether they have changed.
func (i *instance) publishLogins() bool {
	h := &i.header
	known := h.Status == pgview.StatusStopped || (h.Status == pgview.StatusRunning && h.Statistics != nil)
	if !i.loginsChanged && known == i.logins.Known {
		return false
	}

	i.loginsChanged = false
	i.logins = Logins{Known: known, Version: i.logins.Version + 1}
	for _, p := range i.processes {
		if login := p.login(); login.Role != "" {
			i.logins.All = append(i.logins.All, login)
		}
	}
	return true
}

// Logins returns the sessions in the latest sample of a local instance, or the zero value if there is none. Unlike
// Latest, it does not make the sampler look more closely.
func (s *Sampler) Logins(instance string) Logins {
	if m := s.latest.Load(); m != nil {
		return m.instances[instance].logins
	}
	return Logins{}
}

// LoginsChanged returns a channel for one receiver. It has a value after the Logins of any instance have changed.
func (s *Sampler) LoginsChanged() <-chan struct{} { return s.loginsChanged }

func (s *Sampler) signalLogins() {
	select {
	case s.loginsChanged <- struct{}{}:
	default:
	}
}
