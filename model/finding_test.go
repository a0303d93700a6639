package model_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgctl/pgctl/model"
)

const forgedFindings = `{"damagedFiles": ["../x", "a/..", "/etc/passwd", "packs-1/000000"], "badBackups": [
	{"backup": "proven", "at": "2026-12-01T00:00:00Z"},
	{"backup": "outside", "at": "2026-12-01T00:00:00Z", "reason": "x", "file": "a/../../b"},
	{"backup": "late", "at": "9999-12-31T23:00:00-05:00", "reason": "x"},
	{"backup": "bad", "at": "2026-12-01T00:00:00Z", "reason": "x", "file": "packs-1/000000"}]}`

func TestBoundedFindingsAreWellFormed(t *testing.T) {
	var sent model.RestoreFindings
	if err := json.Unmarshal([]byte(forgedFindings), &sent); err != nil {
		t.Fatal(err)
	}
	want := model.RestoreFindings{BadBackups: sent.BadBackups[3:], DamagedFiles: sent.DamagedFiles[3:]}
	if got := sent.Bounded(); !got.Equal(want) {
		t.Errorf("got %+v", got)
	}

	many := model.RestoreFindings{
		BadBackups:   slices.Repeat(want.BadBackups, 99),
		DamagedFiles: slices.Repeat(want.DamagedFiles, 99),
	}
	if got := many.Bounded(); len(got.BadBackups) != 6 || len(got.DamagedFiles) != 6 {
		t.Errorf("got %+v", got)
	}
}

func FuzzRestoreFindings(f *testing.F) {
	f.Add([]byte(forgedFindings))
	f.Fuzz(func(t *testing.T, data []byte) {
		var sent model.RestoreFindings
		_ = json.Unmarshal(data, &sent) // the daemon also keeps what it has decoded before an error
		got := sent.Bounded()
		if stored, err := json.Marshal(got); err != nil || len(stored) > 12<<10 {
			t.Errorf("%d bytes, %v", len(stored), err)
		}

		for _, b := range got.BadBackups {
			if !b.Bad() || !filepath.IsLocal("./"+b.File) {
				t.Errorf("it has %+v", b)
			}
		}
		for _, name := range got.DamagedFiles {
			if !filepath.IsLocal(name) {
				t.Errorf("it has the file %q", name)
			}
		}
	})
}
