package instance

import (
	"errors"
	"testing"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/postgres/control"
)

func TestStarvationExcusesLoginsButNotTheDisk(t *testing.T) {
	if err := evaluate(control.Health{Unanswered: true, Starved: true, Disk: true}); !errors.Is(err, node.ErrStarved) {
		t.Errorf("a starved login: %v", err)
	}
	for _, h := range []control.Health{{Unanswered: true, Disk: true}, {Unanswered: true, Starved: true}, {}} {
		if err := evaluate(h); err == nil || errors.Is(err, node.ErrStarved) {
			t.Errorf("%+v: %v", h, err)
		}
	}
}
