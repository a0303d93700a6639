package scenario_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const instanceDropIn = "/run/systemd/system/pgctl-postgres@.service.d/test.conf"

// TestAdoptionHasNoDeadEnd lets an adoption fail after the members have been stopped.
func TestAdoptionHasNoDeadEnd(t *testing.T) {
	requireAdoptionLab(t)
	p := newPatroniLab(t, upstreamLayout)
	p.installPgctl()

	p.part("the rehearsal of the rename fails", func(p *patroniLab) {
		h := p.awaitPatroni().async.host
		p.on(h, "chattr", "+i", patroniDataDir+"/..")
		p.wantRefusal(p.members, "cannot")
		p.on(h, "chattr", "-i", patroniDataDir+"/..")
	})
	p.part("the rename fails", func(p *patroniLab) {
		h := p.awaitPatroni().leader.host
		p.returnsInPlace(func() {
			p.interrupt(p.adoptCommand("--yes"), stepsFrom(model.StepPrepare), func() {
				p.on(h, "chattr", "+i", patroniDataDir+"/..")
			})
			p.on(h, "chattr", "-i", patroniDataDir+"/..")
		})
	})
	p.part("a standby does not start", func(p *patroniLab) {
		h := p.awaitPatroni().async.host
		p.overrideInstances(h, "LimitAS=50M")
		raised := strings.Replace(p.output(p.adoptCommand("--dry-run")...), `senders: "10"`, `senders: "12"`, 1)
		command := append(p.adoptCommand("--yes"), "-f", p.write("raised.yaml", raised))
		p.returnsInPlace(func() { p.wantFailure(command, "step start failed: "+h.Name, "as before") })
		p.awaitSQL(h, "SHOW max_wal_senders", "12")
		p.overrideInstances(h, "")
	})
	p.part("the outcome differs from the plan", (*patroniLab).adoptWithSurprises)
	p.part("a member is lost for good", (*patroniLab).loseMemberDuringReturn)
}

// returnsInPlace checks that a failed adoption leaves Patroni with the same primary and the same files.
func (p *patroniLab) returnsInPlace(adopt func()) {
	p.Helper()
	p.inPlace(func() {
		adopt()
		p.wantPatroni()
	})
	p.awaitSQL(p.primary(), "SELECT rolname FROM pg_roles WHERE rolname ~ '^pgctl'", "")
	p.awaitDryRun("") // no member needs a restart
}

// overrideInstances gives lines to the [Service] of each PostgreSQL that pgctl starts on h.
func (p *patroniLab) overrideInstances(h hosts.Host, lines string) {
	const script = `mkdir -p "${0%/*}" && printf '[Service]\n%s\n' "$1" >"$0" && systemctl daemon-reload`
	p.on(h, "sh", "-c", script, instanceDropIn, lines)
}

func (p *patroniLab) wantFailure(command []string, reasons ...string) {
	p.Helper()
	out, err := p.run(command...)
	p.Log(out)
	for _, reason := range reasons {
		if err == nil || !strings.Contains(out, reason) {
			p.Fatalf("want a failure with %q, got %v", reason, err)
		}
	}
}

// adoptWithSurprises has a parameter change on a standby, and the archive command fail, only under pgctl.
func (p *patroniLab) adoptWithSurprises() {
	roles := p.awaitPatroni()
	p.overrideInstances(roles.async.host, "ExecStartPre=sh -c 'echo geqo_effort = 7 >>postgresql.auto.conf'")
	p.overrideInstances(roles.leader.host, "InaccessiblePaths="+hosts.SharedMount+"/pgbackrest")

	p.inPlace(func() {
		p.wantFailure(p.adoptCommand("--yes"), `geqo_effort from "5" to "7"`, "has not archived a file")
	})
	p.wantPgctl()
	p.inPlace(p.release)
	for _, h := range p.members {
		p.overrideInstances(h, "")
	}
}

// loseMemberDuringReturn cuts the power of the primary's host while it has yet to confirm that its instance has
// stopped. Nothing may go on by itself then.
func (p *patroniLab) loseMemberDuringReturn() {
	roles := p.awaitPatroni()
	lost := roles.leader.host
	p.overrideInstances(lost, "ExecStartPre=sleep 20")

	p.underWrites(proxyAddress, func() {
		p.interrupt(p.adoptCommand("--yes"), []model.OwnerChangeStep{model.StepStart}, func() {
			p.mustRun("operation", "cancel", p.lastOperation())
			p.must(p.lab.Kill(p.Context(), lost))
			p.poll(patience, "status to name the host and the command", func() error {
				if out, _ := p.run("status", "shop"); !strings.Contains(out, "pgctl host remove "+lost.Name) {
					return errors.New(out)
				}
				return nil
			})
			if found := p.writable(p.Context()); len(found) > 0 {
				p.Errorf("%s takes writes although %s has not confirmed its stop", found[0].Name, lost.Name)
			}
			p.Log(p.mustRun("host", "remove", lost.Name))
		})
	})

	p.members = p.membersExcept(lost)
	p.awaitSQL(p.primary(), replicationQuery, "1|t")
	p.awaitSQL(p.primary(), "SHOW data_directory", patroniDataDir)
	if p.isListed() {
		p.Error("pgctl lists the cluster")
	}
}

func (p *patroniLab) lastOperation() string {
	var list []model.Operation
	p.must(harness.DecodeOutput([]byte(p.output("operation", "list", "shop", "-o", "json")), &list))
	at := slices.IndexFunc(list, func(op model.Operation) bool { return op.Active() })
	return fmt.Sprint(list[at].ID)
}
