package load

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgctl/pgctl/api/pgview"
)

// A peak of one minute stays visible at every resolution, and no minute is lost or counted twice between the tiers.
func TestVitalsAtEveryResolution(t *testing.T) {
	const day = 24 * 60
	dir := t.TempDir()
	calm := Vitals{TransactionTenths: 6000, TransactionSamples: 60, Connections: Gauge{60, 200}, Disk: Gauge{1, 10}}
	peak := Vitals{
		TransactionTenths: 24000, TransactionSamples: 60, Connections: Gauge{50, 50}, Disk: Gauge{9, 10},
		LagBytes: 7, LagSamples: 1,
	}
	for n, minute := range []int64{0, 1, 70, 370, 430} {
		w, err := NewWriter(dir) // as after a restart
		must(t, err)
		p := NewPeriod(epoch+minute*Minute, true)
		p.Seconds = 60
		p.Vitals = calm
		if n == 1 {
			p.Vitals = peak
		}
		must(t, w.Add(p))
	}

	const peaks = `"connections":50,"maxConnections":50,"diskUsedBytes":9,"diskSizeBytes":10,"lagBytes":7}`
	wantPoint(t, read(0, 60, true, false, dir),
		`"transactions":10,"connections":60,"maxConnections":200,"diskUsedBytes":1,"diskSizeBytes":10}`)
	wantPoint(t, read(0, 7*day, true, false, dir), `"transactions":25,`+peaks)

	// A month does not read the hours that have been summed up.
	files, _ := filepath.Glob(filepath.Join(dir, hours, "*"))
	must(t, os.Remove(files[0]))
	month := read(0, 30*day, true, false, dir)
	wantPoint(t, month, `"transactions":20,`+peaks)
	if got := describe(month); got != "300 s in 2 points:" {
		t.Error(got)
	}
}

func TestUnknownVitalsAreAbsent(t *testing.T) {
	dir := t.TempDir()
	record(t, dir, 0, 1, true, nil)
	p := read(0, 1, true, false, dir).Points[0]
	if p.Transactions != nil || p.Connections != nil || p.DiskUsedBytes != nil || p.LagBytes != nil {
		t.Errorf("%+v", p)
	}
}

func wantPoint(t *testing.T, l pgview.Load, vitals string) {
	t.Helper()
	got, err := json.Marshal(l.Points[0])
	must(t, err)
	if want := `{"time":"2026-03-01T00:00:00Z","cores":0,"sessions":[0],` + vitals; string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
