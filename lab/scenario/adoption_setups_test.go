package scenario_test

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/lab/hosts"
)

//go:embed testdata/setups.yml
var setUpsFile []byte

// setUp is an item of testdata/setups.yml.
type setUp struct {
	Name            string
	Env             map[string]string
	Patroni         map[string]any
	Before, After   string
	Refusal, Remedy string
	Warning, Check  string
}

// TestAdoptionOfSetUps adopts what teams commonly run, and gives it back. PGCTL_LAB=short runs the first, which is
// Debian's.
func TestAdoptionOfSetUps(t *testing.T) {
	var all []setUp
	if err := yaml.Unmarshal(setUpsFile, &all); err != nil {
		t.Fatal(err)
	}
	isShort := os.Getenv("PGCTL_LAB") == "short"
	if isShort {
		requireLab(t)
		all = all[:1]
	} else {
		requireAdoptionLab(t)
	}

	p := startPatroniHosts(t, "pgctl-setups", 1)
	h := p.spare
	p.members = []hosts.Host{h}
	if !isShort {
		p.copyNewestSoftware(h)
		p.addVersions("18")
		p.copyCron(h)
	}
	p.configure(h, map[string]string{"LAYOUT": string(debianLayout)})
	p.dba(h, "start-etcd")
	p.installPgctl()

	for _, s := range all {
		p.part(s.Name, func(p *patroniLab) { p.adoptSetUp(h, s) })
	}
}

// copyCron takes pg_cron from what scripts/install-schemas has unpacked.
func (p *patroniLab) copyCron(h hosts.Host) {
	const script = `mkdir -p "$0" && cd "$1" && cp -a --parents usr/*/postgresql/15/*/pg_cron* "$0"`
	p.locally("sh", "-c", script, h.Root()+testCache+"/cron", testCache+"/schemas/15")
}

func (p *patroniLab) adoptSetUp(h hosts.Host, s setUp) {
	env := map[string]string{"LAYOUT": string(upstreamLayout), "NAME": s.Name, "SERVER": h.Address.String()}
	maps.Copy(env, s.Env)
	p.configure(h, env)
	overrides, err := json.Marshal(s.Patroni)
	p.must(err)

	p.dba(h, "run", s.Before)
	p.dba(h, "start-single", string(overrides))
	p.dba(h, "create-app")
	p.dba(h, "run", s.After)
	p.dba(h, "archive-once")
	if s.Refusal != "" {
		p.awaitDryRun(s.Refusal)
		p.dba(h, "run", s.Remedy)
	}
	p.awaitDryRun("")
	if out, _ := p.run(p.adoptCommand("--dry-run")...); s.Warning != "" && !strings.Contains(out, s.Warning) {
		p.Errorf("the plan lacks %q:\n%s", s.Warning, out)
	}

	p.keeps("identity", p.members, func() {
		p.changesAsPlanned(func() {
			p.underWrites(postgresAt(h), func() { p.Log(p.mustRun(p.adoptCommand("--yes")...)) })
		})
		p.dba(h, "run", s.Check)
		p.underWrites(postgresAt(h), func() { p.Log(p.mustRun("release", "shop", "--yes")) })
	})
	p.dba(h, "systemctl", "disable", "--now")
}

// awaitDryRun waits for one with a refusal that has a text, or without any if that is "".
func (p *patroniLab) awaitDryRun(refusal string) {
	p.Helper()
	p.poll(patience, "a dry run with "+cmp.Or(refusal, "no refusal"), func() error {
		out, err := p.run(p.adoptCommand("--dry-run")...)
		if (err != nil) == (refusal != "") && strings.Contains(out, refusal) {
			return nil
		}
		return fmt.Errorf("got %s", out)
	})
}
