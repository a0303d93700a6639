package instance

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/node/ha"
)

// recordingGate is a portGate that records its calls.
type recordingGate []string

func (h *recordingGate) Block(_ int, hosts []string) {
	*h = append(*h, fmt.Sprint("blocked except ", hosts))
}
func (h *recordingGate) Unblock(int) { *h = append(*h, "open") }

// The port is blocked from the moment the instance closes or stops until it opens.
func TestGateBlocksClosedInstance(t *testing.T) {
	b := newFixture(t)
	var reported recordingGate
	b.deps.Gate = &reported
	s := b.start(false)
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Action: ha.Close})
	if err := s.config.update(b.ctx, func(rc *runtimeConfig) { rc.Open = true }); err != nil {
		t.Fatal(err)
	}
	b.do(s, ha.Step{Action: ha.Stop, Timeout: ha.FailoverStopTimeout})
	const shut = "blocked except [127.0.0.1]"
	if want := []string{shut, "open", shut, "open", shut}; !slices.Equal(reported, want) {
		t.Errorf("%q", []string(reported))
	}
}

// A closed instance can be cloned, so its port admits the hosts of the clone while they copy it.
func TestGateAdmitsCloneHosts(t *testing.T) {
	b := newFixture(t)
	var reported recordingGate
	var clones []string
	b.deps.Gate = &reported
	b.deps.Hooks.CloneAddresses = func(string) []string { return slices.Clone(clones) }
	s := b.start(false)

	clones = []string{"10.0.0.2"}
	s.gate.refresh()
	clones = nil
	s.gate.refresh()

	const shut = "blocked except [127.0.0.1]"
	if want := []string{shut, "blocked except [10.0.0.2 127.0.0.1]", shut}; !slices.Equal(reported, want) {
		t.Errorf("%q", []string(reported))
	}
}
