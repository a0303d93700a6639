package sim

import (
	"math/rand/v2"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// drawTags sets one or two random instance tags. Options.NoFailover is drawn separately.
func (o *Options) drawTags(r *rand.Rand) {
	for range 1 + r.IntN(2) {
		h := r.IntN(o.Instances)
		switch r.IntN(3) {
		case 0:
			o.Tags[h].NoSync = true
		case 1:
			o.Tags[h].Priority = 1 + r.IntN(9)
		case 2:
			o.Tags[h].From = newHost((h + 1 + r.IntN(o.Instances-1)) % o.Instances).instance
		}
	}
}

// specAcks returns the number of acknowledgements that the spec requires, limited to the standbys that may be
// synchronous.
func (w *World) specAcks(now *state) int {
	l, n := &now.leadership, now.desiredInstances()
	lead := l.Primary
	if lead == "" {
		lead = l.Rule.Primary
	}
	for h, i := range now.instances {
		if i.Incarnation != lead && i.Desired != model.DesiredRemoved && w.Tags[h].AsyncOnly() {
			n--
		}
	}
	if w.Lease {
		return 0
	}
	if w.CrossDataCenter {
		if remote := len(w.remoteStandbys(now, now.hostOf(lead))); remote > 0 {
			return (remote + 1) / 2
		}
	}
	return max(0, min(w.Acks, n-1))
}

// applyCascade redirects v.Source to the configured cascading upstream while that standby is usable. It
// mirrors node/tags.go.
func (w *World) applyCascade(h int, v *ha.InstanceView) {
	a := &w.hosts[h].agent
	a.cascadeBypassed = false
	if v.Source == nil || v.Source.Incarnation != v.Leadership.Primary || w.Tags[h].From == "" ||
		v.Postgres.Directory == ha.NoDirectory {
		return
	}
	for _, m := range v.Members {
		if m.Name != w.Tags[h].From || m.Incarnation == v.Leadership.Primary {
			continue
		}
		if !a.cascade.Usable(v, m.Incarnation, m.Host, w.now) {
			a.cascadeBypassed = true
			continue
		}
		redirected := *v.Source
		redirected.Via = m.Host
		v.Source = &redirected
		w.count("told to stream from a standby")
	}
}
