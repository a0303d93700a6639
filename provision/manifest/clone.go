package manifest

import (
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
)

// ParseTarget parses a recovery target, of which at most one part may be set. The time is in RFC 3339 format or as
// PostgreSQL prints a timestamptz.
func ParseTarget(at, lsn string) (target model.Clone, err error) {
	switch {
	case at != "" && lsn != "":
		return target, model.Errorf(model.CodeInvalid, "give either a time or an LSN")
	case lsn != "":
		if target.LSN, err = model.ParseLSN(lsn); err == nil && target.LSN == 0 {
			err = model.Errorf(model.CodeInvalid, "0/0 is not a valid LSN")
		}
		return target, err
	case at == "":
		return target, nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05-07"} { // both accept fractions of a second
		if t, err := time.Parse(layout, strings.Replace(at, " ", "T", 1)); err == nil && t.Year() >= 2000 {
			return model.Clone{Time: t.UTC()}, nil
		}
	}
	return target, model.Errorf(model.CodeInvalid, "%q is not a time with a zone", truncate(at)).
		WithHint("for example 2026-12-25T14:30:00+01:00")
}

// CloneOf returns a cluster with the spec of source that restores it up to target. It omits what only the source can
// have: the tags of its instances and its fixed virtual IPs.
func CloneOf(source model.Cluster, name string, target model.Clone) *model.Cluster {
	c := source
	target.Cluster = source.Name
	c.Name, c.Spec.Clone, c.Spec.Tags, c.Spec.Instances = name, target, nil, max(c.Spec.Instances, 1)
	c.Spec.Standby = model.Standby{}
	if source.UpgradePending() {
		c.Spec.Version = source.Upgrade.From
	}
	c.Spec.VirtualIPs = map[model.Service][]string{}
	for service := range source.Spec.VirtualIPs {
		c.Spec.VirtualIPs[service] = nil
	}
	return &c
}
