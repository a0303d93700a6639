package node

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
)

// applyTags redirects streaming or cloning to another standby according to the replicateFrom and cloneFrom
// tags. Timeline history is still compared with the primary's.
func (a *agent) applyTags(
	v *ha.InstanceView, tags map[string]model.Tags, hosts map[string]model.Host, now time.Duration,
) {
	own := tags[a.self.Name]
	v.Postgres.Delayed = own.Delay > 0
	a.cascadeBypassed = false
	if v.Source == nil || v.Source.Incarnation != v.Leadership.Primary {
		return
	}

	from := own.From
	if v.Postgres.Directory == ha.NoDirectory {
		from = ""
		for _, m := range v.Members {
			// A standby that is not streaming may have been promoted manually, and its clone would be
			// mistaken for the primary's data. After a failed attempt, fall back to the primary.
			if tags[m.Name].CloneFrom && !m.Damaged() && slices.Contains(v.Source.Streaming, m.Incarnation) &&
				a.lastError == "" {
				from = m.Name
			}
		}
	}

	for _, m := range v.Members {
		host, known := hosts[m.Host]
		if !known || m.Name != from || m.Incarnation == v.Leadership.Primary {
			continue
		}
		if !a.cascade.Usable(v, m.Incarnation, host.Address, now) {
			a.cascadeBypassed = true // follow the primary until the upstream streams again
			continue
		}

		redirected := *v.Source
		redirected.Via = host.Address
		v.Source = &redirected
	}
}
