package config

import "testing"

func TestDefaultsFitTheDisks(t *testing.T) {
	type parameters = map[string]string
	small := DiskLimits{Temporary: 512 * mB, WAL: 256 * mB}
	tuned := DiskLimits{WAL: gB, TunedWAL: true, TunedMinWAL: true}
	large := parameters{"Max_WAL_Size": "4GB", "min_wal_size": "1GB", "temp_file_limit": "-1"}

	for name, c := range map[string]struct {
		settings Settings
		want     [3]string
	}{
		"unknown disk":   {},
		"huge disk":      {Settings{Disks: DiskLimits{Temporary: 1 << 50, WAL: 1 << 49}}, [3]string{"2096128MB"}},
		"small disk":     {Settings{Disks: small}, [3]string{"512MB", "256MB", "64MB"}},
		"large segments": {Settings{Disks: small, WALSegmentMB: 128}, [3]string{"512MB", "512MB", "256MB"}},
		"declared":       {Settings{Disks: small, Parameters: large}, [3]string{"-1", "4GB", "1GB"}},
		"tuned":          {Settings{Disks: tuned, Parameters: large}, [3]string{"-1", "1024MB", "256MB"}},
	} {
		values, err := c.settings.Values()
		got := [3]string{values["temp_file_limit"], values["max_wal_size"], values["min_wal_size"]}
		if err != nil || got != c.want {
			t.Errorf("%s: %q, want %q: %v", name, got, c.want, err)
		}
	}
}

func TestLogLimit(t *testing.T) {
	for _, c := range []struct {
		declared         string
		size, free, want int64
	}{
		{"", 0, 0, 64 * mB},
		{"", 8 * gB, 7 * gB, 32 * mB},
		{"0", 800 * gB, 700 * gB, 64 * mB},
		{"1.5 GB", 800 * gB, 700 * gB, 1536 * mB},
		{"10240", 8 * gB, 7 * gB, 10 * mB},
		{"1GB", 8 * gB, 320 * mB, 20 * mB},
		{"", 8 * gB, 0, mB},
	} {
		if got := LogLimit(map[string]string{"log_rotation_size": c.declared}, c.size, c.free); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func FuzzParseSize(f *testing.F) {
	f.Add("1e30TB")
	f.Add("NaN")
	f.Fuzz(func(t *testing.T, value string) {
		if size := parseSize(value, kB, 1); size <= 0 {
			t.Errorf("%q is %d bytes", value, size)
		}
	})
}
