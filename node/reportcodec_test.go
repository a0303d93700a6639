package node

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/ha"
)

func TestUnchangedReportsShrink(t *testing.T) {
	var e reportEncoder
	d := newReportDecoder()
	r := ha.Report{Instance: "shop-0", State: ha.Running, Primary: true, Detail: "anything"}
	for n := range 4 * contentRepeats {
		r.HealthCheckAge = time.Duration(n)
		r.FailsafeAge = time.Duration(n) * time.Hour
		r.UnackedFor = time.Duration(-n)
		r.StoreAge = time.Duration(n) * time.Millisecond
		r.Progress = uint64(n / (2 * contentRepeats))
		payload, err := e.encode(r, reportSource{}, false)
		if err != nil {
			t.Fatal(err)
		}
		if got, missing := d.decode(payload); missing || !reflect.DeepEqual(got, r) {
			t.Fatalf("heartbeat %d: decoded %+v, missing %v; want %+v", n, got, missing, r)
		}
		if short, want := len(payload) < 50, n%(2*contentRepeats) >= contentRepeats; short != want {
			t.Errorf("heartbeat %d has %d bytes", n, len(payload))
		}
	}
	if len(d.reports) != 1 {
		t.Errorf("the decoder keeps %d versions", len(d.reports))
	}
}

// lastPayloads is a HeartbeatSender that keeps the latest heartbeat.
type lastPayloads [][]byte

func (l *lastPayloads) Send(payloads [][]byte, _ []netip.AddrPort) (uint64, error) {
	*l = payloads
	return 1, nil
}

// A server that has missed a change must not take the earlier report for current.
func TestServerAsksForMissedReport(t *testing.T) {
	host := newFixture(t)
	server := newFixture(t).node
	sent := &lastPayloads{}
	a := &agent{node: host.node, report: ha.Report{Instance: "shop-0", State: ha.Running}}
	host.node.sender = sent
	host.node.agents["shop-0"] = a
	now := boot
	server.Clock = func() time.Duration { return now }
	deliver := func() (InstanceReport, []byte) {
		now += ha.TickInterval
		host.node.sendHeartbeat()
		reply := server.HandleHeartbeat("one", uint64(now), *sent)
		report, _ := server.Observer.Report("one", "shop-0")
		return report, reply
	}
	deliver()
	a.report.State = ha.Down
	for range contentRepeats {
		host.node.sendHeartbeat() // lost
	}
	report, reply := deliver()
	if report.Age == 0 || reply == nil {
		t.Fatalf("after a lost change: report is %s old, reply is %q", report.Age, reply)
	}
	host.node.HandleHeartbeatReply(reply)
	report, reply = deliver()
	if report.Age != 0 || report.Report.State != ha.Down || reply != nil {
		t.Errorf("after the request: %+v, reply %q", report, reply)
	}
}

func FuzzReportDecoder(f *testing.F) {
	payload, _ := new(reportEncoder).encode(ha.Report{Instance: "shop-0"}, reportSource{}, false)
	f.Add(payload)
	f.Add(payload[:13])
	f.Add([]byte(`{"instance":"shop-0"}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		if r, missing := newReportDecoder().decode(payload); missing && r.Instance != "" {
			t.Errorf("a report without content names %s", r.Instance)
		}
	})
}
