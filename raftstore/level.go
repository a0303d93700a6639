package raftstore

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Level is the feature level of this binary: the commands, fields and rows that it understands. The first release has
// level 1.
//
// After a release, the first addition that other daemons must not ignore raises Level, and the commands that carry such
// an addition return it from a minLevel method. Apply refuses them until every host has that level, since an older
// server would halt and an older agent would ignore the spec.
const Level = 1

// leveled is implemented by commands that may require a feature level.
type leveled interface {
	minLevel() int
}

// checkLevel returns an error if any host lacks the feature level that cmds require.
func (s *State) checkLevel(cmds []Command) error {
	need := 0
	for _, c := range cmds {
		if l, ok := c.(leveled); ok {
			need = max(need, l.minLevel())
		}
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
