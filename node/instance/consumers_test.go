package instance

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

func TestCheckConsumer(t *testing.T) {
	const resumed, end = 100, 200
	for name, c := range map[string]struct {
		unchecked, requested, confirmed model.LSN
		gap, certain                    bool
	}{
		"returns within the skipped WAL":  {resumed, resumed, end, false, false},
		"returns beyond it":               {resumed, 150, 50, true, false},
		"returns beyond the end":          {resumed, 250, 50, true, true},
		"reconnects later":                {0, 150, 150, false, false},
		"adds a byte":                     {0, end + 1, end + 1, false, false},
		"asks too far without a failover": {0, 250, 50, true, false},
		"confirms too far":                {0, 0, 250, true, false},
	} {
		gap, certain := checkConsumer(model.LogicalSlot{Unchecked: c.unchecked},
			control.LogicalSlot{Requested: c.requested, Confirmed: c.confirmed}, end)
		if (gap != "") != c.gap || certain != c.certain {
			t.Errorf("a consumer that %s: gap %q, certain: %t", name, gap, certain)
		}
	}
}
