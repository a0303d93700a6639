package control

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The summary keeps the error even if a long statement follows it.
func TestSummarizeOutput(t *testing.T) {
	const panicLine = `PANIC:  could not write to file "pg_wal/xlogtemp.1": No space left on device`
	const statement = "\nSTATEMENT:  select\n  a,\n  b,\n  c,\n  d\n"
	for _, tc := range []struct{ text, want string }{
		{"creating\n" + panicLine + statement + "\nAborted\ninitdb: removing contents\n", panicLine},
		{
			"pg_rewind: error: could not connect\npg_rewind: hint: is it there?\n",
			"pg_rewind: error: could not connect; pg_rewind: hint: is it there?",
		},
		{"1\n2\n3\n4\n5\n6\n", "2; 3; 4; 5; 6"},
	} {
		if got := summarizeOutput(tc.text); got != tc.want {
			t.Errorf("summarizeOutput(%q) = %q, want %q", tc.text, got, tc.want)
		}
	}
}

// A rewound instance would wait forever for a segment that is missing between the redo point and the
// checkpoint record.
func TestMissingSegmentAfterRewind(t *testing.T) {
	i := newInstance(&Handle{Options: Options{Data: t.TempDir(), Name: "shop-0", Incarnation: "aaaaaaaa"}})
	wal := filepath.Join(i.PGData(), "pg_wal")
	label := "START WAL LOCATION: 0/2000028 (file 000000010000000000000002)\n" +
		"CHECKPOINT LOCATION: 0/5000060\nBACKUP METHOD: pg_rewind\n"
	err := errors.Join(os.MkdirAll(wal, 0o700), os.WriteFile(i.file("backup_label"), []byte(label), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"000000010000000000000002", "000000010000000000000003", "000000020000000000000005"} {
		path := filepath.Join(wal, name)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, 16<<20)); err != nil {
			t.Fatal(err)
		}
	}
	if missing := i.missingSegment(); missing != "0000000000000004" {
		t.Errorf("missingSegment = %q, want segment 4", missing)
	}
	third := filepath.Join(wal, "000000010000000000000003")
	if err := os.Rename(third, filepath.Join(wal, "000000010000000000000004")); err != nil {
		t.Fatal(err)
	}
	if missing := i.missingSegment(); missing != "0000000000000003" {
		t.Errorf("missingSegment = %q, want segment 3", missing)
	}
}
