package placement

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Departure is what a drain does with the instance of one cluster.
type Departure struct {
	To  []string // hosts that get new instances; empty if the replacement exists already
	Err error    // why the instance stays
}

// Drain places the replacements of several clusters one after another, so that each meets the room that the earlier
// ones have left. hosts, which must show the drained host as such, stands in for Request.Hosts. The result is by
// cluster name, and has no entry for a deleted cluster.
func Drain(hosts []Host, requests []Request) map[string]Departure {
	hosts = slices.Clone(hosts)
	departures := map[string]Departure{}
	for _, r := range requests {
		c := &r.Cluster
		if c.Deleted != nil {
			continue
		}

		r.Hosts = hosts
		plan, err := Place(r)
		if c.Spec.Instances == 0 {
			err = model.Errorf(model.CodeConflict, "%s is stopped, and moves once it runs", c.Name)
		}

		d := Departure{Err: err}
		for _, a := range plan.Add {
			d.To = append(d.To, a.Host)
			h := &hosts[slices.IndexFunc(hosts, func(h Host) bool { return h.Name == a.Host })]
			h.Instances++
			if !slices.Contains(c.Status.Reserved, h.Name) {
				h.Room = h.Room.With(c, &h.Host)
			}
		}
		departures[c.Name] = d
	}
	return departures
}
