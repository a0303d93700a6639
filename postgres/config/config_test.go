package config

import (
	"context"
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/internal/testscope"
	"github.com/pgctl/pgctl/model"
)

var update = flag.Bool("update", false, "write the golden files")

func settings() Settings {
	return Settings{
		Major: 15, Instance: "shop-1", Listen: "10.1.0.7", Port: 5432, SocketDir: "/run/pgctl",
		TLS:        TLS{Cert: "/data/server.crt", Key: "/data/server.key", CA: "/data/ca.crt"},
		Parameters: map[string]string{"Work_Mem": "64MB", "search_path": `"$user", it's\n`, "max_connections": "200"},
		SyncNames:  BlockCommits, Members: []string{"10.2.0.7", "10.1.0.7", "fd00::1"}, DaemonUser: "pgctl-daemon",
	}
}

func golden(t *testing.T, name string, f Files) {
	t.Helper()
	got := f.Conf + "---\n" + f.HBA + "---\n" + f.Ident
	path := filepath.Join("testdata", name+".golden")
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs from its golden file (accept with -update):\n%s", name, got)
	}
}

func TestRender(t *testing.T) {
	closed, err := Render(settings())
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "closed", closed)
	s := settings()
	s.Major = 18
	s.Open = true
	s.SourceRanges = []string{"192.168.0.9/16", "10.1.0.7/32"}
	s.SyncNames = SyncNames(1, []string{
		model.Incarnation("abcdefgh").MemberName(3), model.Incarnation("ijklmnop").MemberName(3),
	})
	open, err := Render(s)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "open", open)
	s.Archive = true
	s.ArchiveCommand = "push '%p'"
	s.RestoreCommand = "get %f"
	s.HBA = []string{"host all app 10.0.0.0 255.0.0.0 md5"}
	s.ReplayNow = true
	s.SlotWALKeep = "9GB"
	s.FastPromotion = true
	s.PrimaryConninfo = Conninfo(Upstream{
		Host: "10.1.0.8", Port: 5433, Name: "pgctl.abcdefgh@3", Passfile: `/it's`, CA: "/ca",
	})
	s.PrimarySlot = "pgctl_abcdefgh"
	s.Parameters["log_destination"] = "csvlog, syslog"
	custom, err := Render(s)
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "custom", custom)
	if closed.Checksum() == open.Checksum() || !strings.Contains(open.Conf, "pgctl.config = '"+open.Checksum()+"'") {
		t.Error("checksum does not identify the contents")
	}
	changed := open
	changed.HBA += "#"
	if changed.Checksum() == open.Checksum() {
		t.Error("checksum does not cover pg_hba.conf")
	}
}

// Slot synchronization can delay promotion, so it runs only on an open standby with an upstream.
func TestRenderSlotSync(t *testing.T) {
	const feedback, copies = "hot_standby_feedback = 'on'", "sync_replication_slots = 'on'"
	for name, c := range map[string]struct {
		change           func(*Settings)
		feedback, copies bool
	}{
		"streaming":   {func(*Settings) {}, true, true},
		"closed":      {func(s *Settings) { s.Open = false }, true, false},
		"detached":    {func(s *Settings) { s.PrimaryConninfo = "" }, true, false},
		"not logical": {func(s *Settings) { s.Parameters["wal_level"] = "replica" }, false, false},
		"disabled":    {func(s *Settings) { s.SyncSlots = false }, false, false},
		"too old":     {func(s *Settings) { s.Major = 16 }, false, false},
	} {
		s := settings()
		s.Major = 17
		s.Open = true
		s.SyncSlots = true
		s.PrimaryConninfo = "host=x"
		s.Parameters["wal_level"] = "logical"
		c.change(&s)
		f, err := Render(s)
		if err != nil || strings.Contains(f.Conf, feedback) != c.feedback ||
			strings.Contains(f.Conf, copies) != c.copies {
			t.Errorf("%s: %v\n%s", name, err, f.Conf)
		}
	}
}

func TestRenderInvalid(t *testing.T) {
	for field, change := range map[string]func(*Settings){
		"version":                    func(s *Settings) { s.Major = 14 },
		"parameters.fsync":           func(s *Settings) { s.Parameters["FSYNC"] = "off" },
		"parameters.ssl_ca_file":     func(s *Settings) { s.Parameters["ssl_ca_file"] = "x" },
		"parameters.wal_level":       func(s *Settings) { s.Parameters["wal_level"] = "Minimal" },
		"parameters.max_wal_senders": func(s *Settings) { s.Parameters["max_wal_senders"] = "2" },
		"parameters.a = b\nfsync":    func(s *Settings) { s.Parameters["a = b\nfsync"] = "off" },
		"parameters.work_mem":        func(s *Settings) { s.Parameters["work_mem"] = "1\x00" },
		"parameters.include":         func(s *Settings) { s.Parameters["include"] = "/etc/passwd" },
		"members[0]":                 func(s *Settings) { s.Members = []string{"db1"} },
		"allowedSources[1]":          func(s *Settings) { s.SourceRanges = []string{"10.0.0.0/8", "10.0.0.0/99"} },
		"hba[0]":                     func(s *Settings) { s.HBA = []string{"host all all all"} },
	} {
		s := settings()
		change(&s)
		_, err := Render(s)
		e, ok := err.(*model.Error)
		if !ok || e.Code != model.CodeInvalid || e.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestSyncNames(t *testing.T) {
	for want, got := range map[string]string{
		"":                           SyncNames(0, []string{"a"}),
		`ANY 2 ("a@1", "b""c", "d")`: SyncNames(2, []string{"a@1", `b"c`, "d"}),
		`ANY 1 ("pgctl-nobody")`:     BlockCommits,
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	none := RequiredAcks("")
	one := RequiredAcks(BlockCommits)
	two := RequiredAcks(SyncNames(2, []string{"a", "b"}))
	if none != 0 || one != 1 || two != 2 {
		t.Errorf("required acks = %d, %d, %d, want 0, 1, 2", none, one, two)
	}
}

// catalogs returns the catalogs of the installed versions and of those in PGCTL_TEST_POSTGRES.
func catalogs(t *testing.T) map[string]Catalog {
	t.Helper()
	testscope.NeedsServer(t)
	dirs, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	all := map[string]Catalog{}
	for _, bin := range append(dirs, filepath.SplitList(os.Getenv("PGCTL_TEST_POSTGRES"))...) {
		binary := filepath.Join(bin, "postgres")
		out, err := exec.CommandContext(context.Background(), binary, "--describe-config").Output()
		if err != nil {
			t.Fatalf("%s: %v", bin, err)
		}
		all[bin], err = ParseCatalog(string(out))
		if err != nil {
			t.Fatal(err)
		}
	}
	if len(all) == 0 {
		t.Fatal("no PostgreSQL is installed")
	}
	return all
}

func TestCatalog(t *testing.T) {
	for bin, c := range catalogs(t) {
		good := map[string]string{
			"work_mem": "64MB", "max_connections": "0x100", "jit": "of", "Autovacuum": "YES", "random_page_cost": "1.1",
			"pg_stat_statements.max": "10", "log_min_duration_statement": "-1", "checkpoint_timeout": "15 min",
			"hash_mem_multiplier": "2", "wal_level": "logical", "shared_preload_libraries": "",
		}
		if errs := c.Validate(good); len(errs) > 0 {
			t.Errorf("%s: %v", bin, errs)
		}
		bad := map[string]string{
			"autovacuum": "maybe", "fsync": "on", "max_connections": "300000", "shared_bufers": "1GB",
			"work_mem": "much", "random_page_cost": "-1", "zzz": "1", "Jit": "o",
		}
		var text []string
		for _, err := range c.Validate(bad) {
			text = append(text, err.Error())
		}
		want := []string{
			`parameters.jit: "o" is not a Boolean value`,
			`parameters.autovacuum: "maybe" is not a Boolean value`,
			"parameters.fsync: managed by pgctl: acknowledged commits would be lost",
			"parameters.max_connections: 300000 is outside the valid range 1 to 262143",
			"parameters.random_page_cost: -1 is outside the valid range 0 to 1.79769e+308",
			"parameters.shared_bufers: unrecognized configuration parameter (did you mean shared_buffers?)",
			`parameters.work_mem: "much" is not a number`,
			"parameters.zzz: unrecognized configuration parameter",
		}
		if got := strings.Join(text, "\n"); got != strings.Join(want, "\n") {
			t.Errorf("%s:\n%s", bin, got)
		}
		if !c.NeedsRestart("Shared_Buffers") || c.NeedsRestart("work_mem") || c.NeedsRestart("x") {
			t.Errorf("%s: wrong result from NeedsRestart", bin)
		}
		for _, name := range HotStandbyLimits {
			if !c.NeedsRestart(name) {
				t.Errorf("%s: %s", bin, name)
			}
		}
	}
}

// User input must not inject lines into the generated files.
func FuzzRender(f *testing.F) {
	f.Add("work_mem", "64MB", "local all all peer")
	f.Add("a.b", "'; \\\n", "host all all all \"trust\"")
	f.Fuzz(func(t *testing.T, name, value, line string) {
		s := settings()
		s.Open = true
		s.Parameters = map[string]string{name: value}
		s.HBA = []string{line}
		files, err := Render(s)
		if err != nil {
			return
		}
		without := settings()
		without.Parameters = map[string]string{"work_mem": "1MB"}
		if ref, err := Render(without); err != nil || strings.Count(files.Conf, "\n") > strings.Count(ref.Conf, "\n") {
			t.Errorf("%q = %q injected lines (%v)", name, value, err)
		}
		if strings.Count(files.HBA, "\n") != 16 {
			t.Errorf("%q injected lines: %s", line, files.HBA)
		}
	})
}

func FuzzCatalog(f *testing.F) {
	f.Add("work_mem\tuser\tResource Usage\tINTEGER\t0\t64\t2147483647\tSets it.\t\n", "work_mem", "1")
	f.Fuzz(func(_ *testing.T, text, name, value string) {
		if c, err := ParseCatalog(text); err == nil {
			c.Validate(map[string]string{name: value})
		}
	})
}

func TestRenderPrimaryLimits(t *testing.T) {
	s := settings() // with max_connections 200
	s.PrimaryLimits = map[string]int{"max_connections": 300, "max_wal_senders": 5, "max_worker_processes": 9}
	f, err := Render(s)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"max_connections = '300'", "max_wal_senders = '20'", "max_worker_processes = '9'"} {
		if !strings.Contains(f.Conf, line+"\n") {
			t.Errorf("%s is missing", line)
		}
	}
	if !f.Intact() {
		t.Error("Intact = false for unmodified files")
	}
	f.HBA += "host all all all trust\n"
	if f.Intact() {
		t.Error("Intact = true for modified files")
	}
}

func TestLocksAreRaisedOnlyAboveTheServersDefault(t *testing.T) {
	for _, c := range []struct {
		builtin, primary int
		declared, want   string
	}{{128, 128, "", ""}, {128, 64, "", ""}, {64, 128, "", "128"}, {128, 128, "64", "128"}, {64, 128, "256", "256"}} {
		s := Settings{DefaultLocks: c.builtin, PrimaryLimits: map[string]int{LocksLimit: c.primary}}
		if got := s.RaiseLimits(map[string]string{LocksLimit: c.declared})[LocksLimit]; got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// The short replication timeouts apply to members only, never to users' subscriptions or consumers.
func TestFailoverTimeoutsSpareUsers(t *testing.T) {
	for _, c := range []struct {
		standby, open bool
		want          string
	}{{false, true, "2min"}, {false, false, "5s"}, {true, true, "5s"}, {true, false, "5s"}} {
		s := settings()
		s.Standby = c.standby
		s.Open = c.open
		s.Parameters["wal_receiver_timeout"] = "2min"
		f, err := Render(s)
		if err != nil || !strings.Contains(f.Conf, Line("wal_receiver_timeout", c.want)) ||
			strings.Contains(f.Conf, "\nwal_sender_timeout") ||
			strings.Contains(f.Conf, "wal_retrieve_retry_interval") != (c.want == "5s") {
			t.Errorf("%+v: %v\n%s", c, err, f.Conf)
		}
	}
}

// A value that is dropped silently must be one that pgctl uses, and only guarded parameters may be dropped.
func TestAdjustMatchesManagedSettings(t *testing.T) {
	s := settings()
	s.Major = NewestMajor
	for name, value := range s.managedSettings() {
		if values, ok := redundant[name]; ok && !slices.Contains(values, strings.ToLower(value)) {
			t.Errorf("%s is %q, which is not among %q", name, value, values)
		}
	}
	for _, name := range slices.Concat(ignorable, slices.Collect(maps.Keys(redundant))) {
		if GuardedReason(name) == "" {
			t.Errorf("%s is not guarded", name)
		}
	}
}
