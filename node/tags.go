package node

import (
	"slices"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
)

// applyTags lets what is declared of single instances change where this one streams or is copied from. Its
// history is compared with the leader's all the same.
func (a *agent) applyTags(v *ha.InstanceView, tags map[string]model.Tags, hosts map[string]model.Host, now time.Duration) {
	own := tags[a.self.Name]
	v.Server.Delayed, a.cascadeBypassed = own.Delay > 0, false
	if v.Source == nil || v.Source.Incarnation != v.Leadership.Primary {
		return
	}
	from := own.From
	if v.Server.Directory == ha.NoDirectory {
		from = ""
		for _, m := range v.Members {
			// One that does not stream may have been promoted by hand: its copy would pass for the leader's data. After
			// a failure the leader's copy is taken.
			if tags[m.Name].CloneFrom && slices.Contains(v.Source.Streaming, m.Incarnation) && a.lastError == "" {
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
			a.cascadeBypassed = true // it follows the leader until that one does
			continue
		}
		redirected := *v.Source
		redirected.Via = host.Address
		v.Source = &redirected
	}
}
