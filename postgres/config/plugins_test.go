package config

import "testing"

func TestForRelease(t *testing.T) {
	parameters := map[string]string{OutputPlugins: "wal2json", "work_mem": "8MB"}
	for version, want := range map[string]int{"17.10": 1, "18.6": 2} {
		if got := ForRelease(version, parameters); len(got) != want || got["work_mem"] == "" {
			t.Errorf("%s: got %v", version, got)
		}
	}
}
