package raftstore

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// Level says what a program knows of commands, their fields and the rows they make. Who adds one that others must not miss
// raises it, and has commands that use it need it: until all hosts know it they are refused. An older server would stop at
// them, an older agent would do something else than was declared.
//
//	1  pools of disks; a host tells of its own when all know them, and goes on telling
//	2  for how long a deleted cluster was kept, and that this can be changed
const Level = 2

// leveled are commands that may hold what not every program knows.
type leveled interface {
	needs() int // the level
}

// Level is what all hosts know.
func (s *State) Level() int {
	least := Level
	for h := range s.Hosts() {
		least = min(least, h.Level)
	}
	return least
}

// tooNew refuses commands that a host would not understand.
func (s *State) tooNew(cmds []Command) error {
	need := 0
	for _, c := range cmds {
		if l, ok := c.(leveled); ok {
			need = max(need, l.needs())
		}
	}
	if need == 0 {
		return nil
	}
	for h := range s.Hosts() {
		if h.Level < need {
			return model.Errorf(model.CodeUnavailable, "%s runs pgctl %s, which does not know this yet", h.Name, h.Version).
				WithHint("finish the upgrade first, or remove the host if it is gone for good")
		}
	}
	return nil
}

// reading is how JSON is read: with what is unknown left out, or decodeStrictly.
type reading func(text []byte, into any) error

// decodeStrictly reads JSON; an error of newer says that it has a field which is unknown here.
func decodeStrictly(text []byte, into any) error {
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	err := strict.Decode(into)
	if err == nil {
		return nil
	}
	if field, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); unknown {
		return newer("field %.40s", field)
	}
	return err
}
