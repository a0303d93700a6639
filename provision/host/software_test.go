package host

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/packaging"
	"github.com/pgctl/pgctl/system/selinux"
)

func TestSoftwareIsCheckedBeforeAnyChange(t *testing.T) {
	for name, test := range map[string]struct {
		desired DesiredState
		facts   Facts
		want    string
	}{
		"unknown":      {},
		"RHEL 8":       {facts: Facts{Software: Software{Systemd: 239}}, want: "has systemd 239"},
		"systemd 243":  {facts: Facts{Software: Software{Systemd: 243}}},
		"failed trial": {facts: Facts{Software: Software{TrialFailure: "status 203"}}, want: "only root may run"},
		"host in use":  {facts: Facts{CA: "ours", Software: Software{LacksAmcheck: []int{16}}}},
		"no contrib":   {facts: Facts{Software: Software{LacksAmcheck: []int{16}}}, want: "PostgreSQL 16 lacks amcheck"},
		"witness":      {desired: DesiredState{Witness: true}, facts: Facts{Software: Software{OfferedMajor: 14}}},
		"Ubuntu 22.04": {facts: Facts{Software: Software{OfferedMajor: 14}}, want: "offers PostgreSQL 14"},
		"its pooler":   {facts: Facts{Software: Software{OfferedPgBouncer: "1.16.1"}}, want: "offers PgBouncer 1.16.1"},
		"Debian 12":    {facts: Facts{Software: Software{OfferedMajor: 15, OfferedPgBouncer: "1.18.0"}}},
		"PGDG to come": {
			desired: DesiredState{PGDG: true}, facts: Facts{Software: Software{OfferedMajor: 14, OfferedPgBouncer: "1.9.0"}},
		},
	} {
		problems := test.desired.checkSoftware(&test.facts)
		if test.want == "" && len(problems) == 0 {
			continue
		}
		if test.want == "" || len(problems) != 1 || !strings.Contains(problems[0].Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, problems, test.want)
		}
	}
}

// fakePrograms puts shell scripts in front of the PATH.
func fakePrograms(t *testing.T, scripts map[string]string) {
	t.Helper()
	dir := t.TempDir()
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// The stand-ins answer in the formats of apt 2.6 and systemd 252.
func TestVersionsOfSoftware(t *testing.T) {
	fakePrograms(t, map[string]string{
		"systemctl": `echo "systemd 239 (239-82.el8)"`,
		"apt-cache": `[ "$2" = pgbouncer ] && v=1.16.1-1ubuntu1 || v=14+238
			printf '%s:\n  Installed: (none)\n  Candidate: %s\n' "$2" "$v"`,
	})
	facts := Facts{Packager: Apt, LacksPgBouncer: true}
	facts.examineSoftware(t.Context())
	if got := facts.Software; got.Systemd != 239 || got.OfferedMajor != 14 || got.OfferedPgBouncer != "1.16.1" {
		t.Errorf("got %+v", got)
	}
}

func TestCommandsWaitForTheLockOfAPT(t *testing.T) {
	fakePrograms(t, map[string]string{
		"apt-get": `[ -e "$0.seen" ] && exit "$1"
			: >"$0.seen"
			echo "E: Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 7 (unattended-upgr)"
			exit 100`,
	})
	if err := run(t.Context(), "apt-get", "0"); err != nil {
		t.Errorf("after the lock was released: %v", err)
	}
	if err := run(t.Context(), "apt-get", "1"); err == nil {
		t.Error("another failure was not reported")
	}
}

func TestPolicyIsLoadedBeforeTheUnitsStart(t *testing.T) {
	desired := DesiredState{Witness: true, Units: []string{DaemonUnit}}
	facts := Facts{Units: map[string]Unit{DaemonUnit: {Enabled: true, Active: true}}}
	if steps := desired.Plan(&facts); steps != nil {
		t.Errorf("without SELinux: %v", steps)
	}

	facts.Software.LacksPolicy = true
	if steps := desired.Plan(&facts); len(steps) != 2 || steps[0].Kind != LoadPolicy || steps[1].Kind != StartUnit {
		t.Errorf("with SELinux: %v", steps)
	}
}

func TestUnitsNameTheContextOfTheModule(t *testing.T) {
	for _, unit := range []string{DaemonUnit, GuardUnit} {
		text, err := packaging.Files.ReadFile(unit)
		if err != nil || !strings.Contains(string(text), "\nSELinuxContext=-"+selinux.Context+"\n") {
			t.Errorf("%s does not run in %s (%v)", unit, selinux.Context, err)
		}
	}
}

func TestTrustList(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pgctl")
	if err := os.WriteFile(path, []byte("binary"), 0o644); err != nil {
		t.Fatal(err)
	}
	list, err := trustList(path, path+".missing")
	if want := path + " 6 " + Sum([]byte("binary")) + "\n"; err != nil || string(list) != want {
		t.Errorf("got %q (%v), want %q", list, err, want)
	}
}
