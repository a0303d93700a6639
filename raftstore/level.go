package raftstore

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Level is the feature level of this binary: the commands, fields and rows that it understands. When adding one that
// other daemons must not ignore, raise Level and return it from the command's minLevel method. Apply refuses such a
// command until every host has that level, since an older server would halt and an older agent would ignore the spec.
//
//	1  storage pools; a host starts to report its pools once all hosts support them
//	2  elapsed retention time of deleted clusters, and changing the retention period
//	3  the hosts' inventories of locales, libraries and extensions; poolers and virtual IPs; rollback of parameters;
//	   reserved timelines; prepared databases, permanent slots and teams;
//	   named secrets, spec.tls and password rotation; backups, clones and restores;
//	   the source of a cluster, and git sources
//	   OS users of clusters, team limits and deleting passwords
//	4  maintenance windows and rollouts
//	   the hosts' capacity, reserved room, memory requests, tuning profiles and moves of instances
//	   enforced volumes, their automatic growth and WAL volumes
//	   standby clusters
//	   major version upgrades
const Level = 4

// leveled is implemented by commands that may require a feature level.
type leveled interface {
	minLevel() int
}

// Level returns the highest feature level that all hosts support.
func (s *State) Level() int {
	least := Level
	for h := range s.Hosts() {
		least = min(least, h.Level)
	}
	return least
}

// checkLevel returns an error if any host lacks the feature level that cmds require.
func (s *State) checkLevel(cmds []Command) error {
	need := 0
	for _, c := range cmds {
		if l, ok := c.(leveled); ok {
			need = max(need, l.minLevel())
		}
	}
	if need == 0 {
		return nil
	}
	for h := range s.Hosts() {
		if h.Level < need {
			return model.Errorf(model.CodeUnavailable, "%s runs pgctl %s, which does not support this change",
				h.Name, h.Version).WithHint("finish the upgrade first, or remove the host if it is permanently lost")
		}
	}
	return nil
}

// unmarshalFunc is json.Unmarshal or unmarshalStrict.
type unmarshalFunc func(text []byte, into any) error

// unmarshalStrict is like json.Unmarshal, but returns a newerVersionError for unknown fields.
func unmarshalStrict(text []byte, into any) error {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	err := strict.Decode(into)
	if err == nil {
		return nil
	}
	if field, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return newerVersionError("field %.40s", field)
	}
	return err
}
