package instance

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
)

// heardAtGate notes what a gate is told.
type heardAtGate []string

func (h *heardAtGate) Shut(_ int, hosts []string) {
	*h = append(*h, fmt.Sprint("shut but for ", hosts))
}
func (h *heardAtGate) Admit(int) { *h = append(*h, "open") }

// TestClientsAreTurnedAwayFromClosedServers: as soon as it is closed or stops, and until it lets them in.
func TestClientsAreTurnedAwayFromClosedServers(t *testing.T) {
	b := newBench(t)
	var told heardAtGate
	b.around.Gate = &told
	s := b.started(false)
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Close})
	if err := s.assume(b.ctx, func(p *runtimeConfig) { p.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Do: ha.Stop, Budget: ha.StopFailover})
	const shut = "shut but for [127.0.0.1]"
	if want := []string{shut, "open", shut, "open", shut}; !slices.Equal(told, want) {
		t.Errorf("%q", []string(told))
	}
}
