package control

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// What a program says last may be the statement that failed, of many lines: what was wrong with it stands before.
func TestSummarizeOutput(t *testing.T) {
	for text, want := range map[string]string{
		"creating\nPANIC:  could not write to file \"pg_wal/xlogtemp.1\": No space left on device\nSTATEMENT:  select\n  a,\n  b,\n  c,\n  d\n\nAborted\ninitdb: removing contents\n": "PANIC:  could not write to file \"pg_wal/xlogtemp.1\": No space left on device",
		"pg_rewind: error: could not connect\npg_rewind: hint: is it there?\n":                                                                                                        "pg_rewind: error: could not connect; pg_rewind: hint: is it there?",
		"1\n2\n3\n4\n5\n6\n": "2; 3; 4; 5; 6",
	} {
		if got := summarizeOutput(text); got != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

// A rewound server begins where the last common checkpoint did, long before its record, and its source has let go of that log:
// nobody has it any more, and it would ask for ever.
func TestMissingSegmentAfterRewind(t *testing.T) {
	i := &Instance{Options: Options{Data: t.TempDir(), Name: "shop-0", Incarnation: "aaaaaaaa"}}
	wal := filepath.Join(i.PGData(), "pg_wal")
	label := "START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\nCHECKPOINT LOCATION: 0/5000060\nBACKUP METHOD: pg_rewind\n"
	if err := errors.Join(os.MkdirAll(wal, 0o700), os.WriteFile(i.file("backup_label"), []byte(label), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"000000010000000000000002", "000000010000000000000003", "000000020000000000000005"} {
		if err := errors.Join(os.WriteFile(filepath.Join(wal, name), nil, 0o600), os.Truncate(filepath.Join(wal, name), 16<<20)); err != nil {
			t.Fatal(err)
		}
	}
	if missing := i.missingSegment(); missing != "0000000000000004" {
		t.Errorf("it lacks %q", missing)
	}
	if err := os.Rename(filepath.Join(wal, "000000010000000000000003"), filepath.Join(wal, "000000010000000000000004")); err != nil {
		t.Fatal(err)
	}
	if missing := i.missingSegment(); missing != "0000000000000003" {
		t.Errorf("it lacks %q", missing)
	}
}
