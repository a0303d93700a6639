package placement

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// Move returns the assignment of the instance that is to replace old on another host. The error says why that host
// cannot take it. Once the new instance exists and old has MoveTo set, Place completes the move.
func Move(r Request, old model.Instance, to string) (Assignment, error) {
	at := slices.IndexFunc(r.Hosts, func(h Host) bool { return h.Name == to })
	if at < 0 {
		e := model.Errorf(model.CodeNotFound, "there is no host %.80q", to).At("to")
		var names []string
		for _, h := range r.Hosts {
			names = append(names, h.Name)
		}
		return Assignment{}, e.Suggest(to, names)
	}
	host, reason := r.Hosts[at], r.obstacles()[to]
	if reason == "" && r.Cluster.Spec.Pooler.Enabled() && host.PgBouncer == "" {
		reason = "has no PgBouncer"
	}
	if reason != "" {
		return Assignment{}, model.Errorf(model.CodeRefused, "%s cannot move: %s %s", old.Name, to, reason).At("to")
	}
	if err := (Shortages{to: r.lacks(host)}).Err(&r.Cluster.Spec, old.Name); err != nil {
		return Assignment{}, err
	}
	return Assignment{Ordinal: r.freeOrdinal(0), Host: to}, nil
}
