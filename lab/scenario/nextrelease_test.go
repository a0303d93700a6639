package scenario_test

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/released"
	"github.com/pgctl/pgctl/lab/scenario"
)

// TestFirstUpgrade upgrades an installation of the first release to this build; see scenario.UpgradeTo. Each stage is
// a subtest. After a run with PGCTL_LAB_KEEP, -run can select later stages, which go on in the same lab.
func TestFirstUpgrade(t *testing.T) {
	requireFullLab(t)
	old := released.Require(t, released.First.Binary)
	programs := buildLabPrograms(t)
	name := labName("pgctl-next")
	out := cmp.Or(os.Getenv("PGCTL_LAB_OUTPUT"), diagnosticsDir(t))
	removeLabAtEnd(t, name)

	stage := func(title string, run func(context.Context, *testing.T) error) {
		passed := t.Run(title, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
			defer cancel()
			if err := run(ctx, t); err != nil {
				t.Fatalf("%v\nthe diagnostics are in %s", err, out)
			}
		})
		if !passed {
			t.FailNow()
		}
	}

	stage("install", func(ctx context.Context, t *testing.T) error {
		lab, err := programs.boot(ctx, scenario.Layout{}.Config(name, ""), t.Logf)
		if err != nil {
			return err
		}
		if err := scenario.SaveBareHosts(ctx, lab); err != nil {
			return err
		}
		return scenario.Install(ctx, lab, old)
	})
	for _, s := range scenario.UpgradeTo(programs.pgctl, old) {
		stage(s.Name, func(ctx context.Context, t *testing.T) error {
			lab, err := hosts.Open(name)
			if err != nil {
				return err
			}
			return s.Run(ctx, lab, filepath.Join(out, s.Name), t.Logf)
		})
	}
}

// TestRecoveryFromStoreFormat4 checks the only way out of an installation that cannot be upgraded. Its kit and its
// repository must recover into the first release, and into this build.
func TestRecoveryFromStoreFormat4(t *testing.T) {
	requireFullLab(t)
	oldest := released.Require(t, released.StoreFormat4.Binary)
	first := released.Require(t, released.First.Binary)
	lab, binary := startLab(t, hosts.Config{Name: labName("pgctl-four"), Sites: []int{3}, Bare: true})
	createAdmin(t, lab)
	repository := filepath.Join(lab.SharedDir(), filepath.Base(hosts.Repository))

	lost := newWorkstation(t, containerTestbed{lab}, oldest)
	lost.shellAt(lossAddress(1), "install -d -m 1777 "+hosts.Repository)
	lost.mustRunSSH("up", "-f", lost.listWithBackups(1))
	lost.mustRun("apply", "-f", lost.write("shop.yaml", singleInstance("shop")), "--yes", "--wait")
	lost.query("shop", "create table numbers as select generate_series(1, 100) as n")
	lost.mustRun("backup", "create", "shop", "--wait")
	password := lost.mustRun("password", "shop", "app")
	kit := filepath.Join(lost.home, "kit.age")
	lost.mustRun("backup", "kit", kit)

	upgrader := *lost
	upgrader.binary = binary
	out, err := upgrader.run("system", "upgrade", "--yes", "--ssh-config", filepath.Join(lost.home, "ssh-config"))
	if t.Log(out); err == nil {
		t.Error("the upgrade was not refused")
	}
	lost.lose("h1")

	const saved = hosts.Repository + ".saved"
	lost.shellAt(lossAddress(2), "cp -a "+hosts.Repository+" "+saved)
	for i, build := range []string{first, binary} {
		w := newWorkstation(t, containerTestbed{lab}, build)
		host := lab.Hosts()[i+1]
		w.shellAt(host.Address.String(), "rm -r "+hosts.Repository+" && cp -a "+saved+" "+hosts.Repository)
		install := []string{"up", "-f", w.listWithBackups(i + 2), "--reinitialize"}
		if build == binary {
			install = append(install, "--kit-file", kit)
		}
		w.mustRunSSH(install...)
		t.Log(w.mustRun("system", "recover", repository, "--kit-file", kit))

		if got := w.query("shop", "select count(*) from numbers"); got != "100" {
			t.Errorf("%s has recovered %s rows, want 100", build, got)
		}
		if w.mustRun("role", "password", "shop", "app") != password {
			t.Errorf("%s has not recovered the password", build)
		}
		w.lose(host.Name)
	}
}

// listWithBackups is like listHosts, for an installation with encrypted backups and snapshots.
func (w *workstation) listWithBackups(numbers ...int) string {
	list, err := os.ReadFile(w.listHosts(numbers...))
	if err != nil {
		w.Fatal(err)
	}
	return w.write("hosts.yaml", string(list)+"backups: {repository: "+hosts.Repository+", teams: [acme]}\n")
}

func singleInstance(name string) string {
	return strings.Replace(manifest(name), "numberOfInstances: 3", "numberOfInstances: 1", 1)
}
