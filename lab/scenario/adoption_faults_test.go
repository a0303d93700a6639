package scenario_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
)

const patroniDropIns = "/run/systemd/system/patroni@15-shop.service.d"

// TestAdoptionOfUnfitCluster wants a refusal before anything changes, or else one owner and a command that can be
// repeated.
func TestAdoptionOfUnfitCluster(t *testing.T) {
	requireAdoptionLab(t)
	p := newPatroniLab(t, debianLayout)
	p.installPgctl()

	p.part("mount point", func(p *patroniLab) {
		h := p.awaitPatroni().async.host
		p.on(h, "mount", "--bind", patroniDataDir, patroniDataDir) // has the device number of its parent
		p.wantRefusal(p.members, "mount point")
		p.on(h, "umount", "--lazy", patroniDataDir)
	})
	p.part("member lags", func(p *patroniLab) {
		const startupProcess = "^postgres: .*startup"
		roles := p.awaitPatroni()
		p.on(roles.async.host, "pkill", "-STOP", "-f", startupProcess) // Patroni would undo pg_wal_replay_pause
		p.dba(roles.leader.host, "sql",
			"SELECT pg_logical_emit_message(true, 'lag', ''), pg_switch_wal() FROM generate_series(1, 6)")
		p.wantRefusal(p.members, "behind")
		p.on(roles.async.host, "pkill", "-CONT", "-f", startupProcess)
	})
	p.part("member is down", func(p *patroniLab) {
		down := p.membersExcept(p.primary())[1] // never h1, which the command asks
		p.dba(down, "systemctl", "stop")
		p.wantRefusal(p.membersExcept(down), down.Name)
		p.dba(down, "systemctl", "start")
	})
	for _, step := range []model.OwnerChangeStep{model.StepPrepare, model.StepDisable} {
		p.part("Patroni fails over at "+string(step), func(p *patroniLab) { p.failOverDuringAdoption(step) })
	}
	p.part("Patroni demotes as it exits", (*patroniLab).demoteDuringStop)
	p.part("shutdown outlasts its step", (*patroniLab).delayShutdown)
}

func (p *patroniLab) wantRefusal(running []hosts.Host, reason string) {
	p.Helper()
	p.keeps("state", running, func() {
		out, err := p.run(p.adoptCommand("--yes")...)
		if err == nil || !strings.Contains(out, reason) || p.isListed() {
			p.Fatalf("want a refusal with %q, got %v:\n%s", reason, err, out)
		}
	})
}

// failOverDuringAdoption asks for a failover, which even a paused Patroni obeys.
func (p *patroniLab) failOverDuringAdoption(step model.OwnerChangeStep) {
	roles := p.awaitPatroni()
	request := fmt.Sprintf(`{"leader": %q, "candidate": %q}`, roles.leader.name, roles.sync.name)
	p.adoptDespite(step, func() {
		err := p.callPatroni(roles.sync.host, http.MethodPost, "/failover", request, nil)
		p.Log("the request for a failover:", err) // it races with the adoption
	})
	p.inPlace(p.release)
}

// demoteDuringStop forces one outcome of that race: Patroni 3.0.2, stopped in the middle of a demotion, starts the
// former primary as a standby seconds after its shutdown.
func (p *patroniLab) demoteDuringStop() {
	const once = "[Service]\nExecStopPost=-+setpriv --reuid postgres --regid postgres --init-groups " +
		"sh -c 'mkdir /tmp/demoted && cd " + patroniDataDir +
		" && while [ -e postmaster.pid ]; do sleep 1; done && sleep 2 && touch standby.signal" +
		" && /usr/lib/postgresql/15/bin/pg_ctl start -D /etc/postgresql/15/shop -l /tmp/demoted/log'"
	leader := p.awaitPatroni().leader.host
	p.on(leader, "sh", "-c", `mkdir -p $0 && echo "$1" >$0/demote.conf && systemctl daemon-reload`,
		patroniDropIns, once)

	p.underWrites(proxyAddress, func() {
		err := p.attempt(p.adoptCommand("--yes"))
		if err == nil || !strings.Contains(err.Error(), "demoted or restarted") {
			p.Errorf("want the adoption to be given up, got %v", err)
		}
	})
	p.wantPatroni()
}

// delayShutdown has the primary wait for a silent WAL consumer until after the adoption has been given up.
func (p *patroniLab) delayShutdown() {
	const source = "host=127.0.0.1 user=replicator password=rep-pass options=-cwal_sender_timeout=0"
	const streams = "SELECT state FROM pg_stat_replication WHERE application_name = 'pg_receivewal'"
	const refuseStop = `mkdir -p $0 && printf '[Unit]\nRefuseManualStop=yes\n' >$0/stay.conf && systemctl daemon-reload`
	roles := p.awaitPatroni()
	p.on(roles.async.host, "sh", "-c", refuseStop, patroniDropIns) // fails the step at once

	// Patroni rightly fails over once the leader key has expired, which a busy machine reaches in the lab's 20 s.
	leader := roles.leader.host
	p.must(p.callPatroni(leader, http.MethodPatch, "/config", `{"ttl": 60}`, nil))

	p.on(leader, "systemd-run", "--unit=consumer", "--property=StateDirectory=consumer",
		"/usr/lib/postgresql/15/bin/pg_receivewal", "-D", "/var/lib/consumer", "-d", source)
	p.awaitSQL(leader, streams, "streaming")
	p.on(leader, "systemctl", "kill", "--signal=STOP", "consumer")

	p.underWrites(proxyAddress, func() {
		p.interrupt(p.adoptCommand("--yes"), []model.OwnerChangeStep{model.StepRevert}, func() {
			p.on(leader, "sh", "-c", "sleep 8 && systemctl kill --signal=KILL consumer")
		})
	})

	p.wantPatroni()
	if now := p.primary().Name; now != leader.Name {
		p.Errorf("the primary has moved from %s to %s", leader.Name, now)
	}
}

// adoptWithSlowShutdown is like delayShutdown for a server that was started by hand, so that only pgctl can restart it.
func (p *patroniLab) adoptWithSlowShutdown() {
	p.on(p.spare, "systemctl", "stop", "postgresql@15-main")
	p.on(p.spare, "pg_ctlcluster", "--skip-systemctl-redirect", "15", "main", "start")

	const launcher = "^postgres: .*autovacuum launcher"
	p.on(p.spare, "pkill", "-STOP", "-f", launcher)
	p.underWrites(postgresAt(p.spare), func() {
		p.interrupt(p.adoptDirectoryCommand("main", defaultDataDir), stepsFrom(model.StepRevert), func() {
			p.on(p.spare, "sh", "-c", `sleep 8 && pkill -CONT -f "$0"`, launcher)
		})
	})

	p.on(p.spare, "pg_ctlcluster", "--skip-systemctl-redirect", "15", "main", "stop")
	p.on(p.spare, "systemctl", "start", "postgresql@15-main")
}

// TestAdoptionWithPowerLoss cuts the power of a host in each step of an adoption and of a release.
func TestAdoptionWithPowerLoss(t *testing.T) {
	requireAdoptionLab(t)
	t.Run("primary", func(t *testing.T) {
		newPatroniLab(t, upstreamLayout).losePowerInEachStep((*patroniLab).primary)
	})
	t.Run("standby", func(t *testing.T) {
		standby := func(p *patroniLab) hosts.Host { return p.membersExcept(p.primary())[0] }
		newPatroniLab(t, debianLayout).losePowerInEachStep(standby)
	})
}

func (p *patroniLab) losePowerInEachStep(choose func(*patroniLab) hosts.Host) {
	p.installPgctl()
	releaseSteps := stepsFrom(model.StepCheck)
	for i, in := range stepsFrom(model.StepPrepare) {
		out := releaseSteps[i%len(releaseSteps)]
		p.part(fmt.Sprintf("%s and %s", in, out), func(p *patroniLab) {
			victim := choose(p)
			primary := p.primary().Name
			p.adoptDespite(in, func() { p.powerCycle(victim) })
			if now := p.primary().Name; victim.Name != primary && now != primary {
				p.Errorf("the loss of a standby has moved the primary from %s to %s", primary, now)
			}

			victim = choose(p)
			p.releaseDespite(out, func() { p.powerCycle(victim) })
		})
	}
}

// adoptDespite injects a fault into an adoption. Writes must resume without help, and a repetition must succeed.
func (p *patroniLab) adoptDespite(step model.OwnerChangeStep, fault func()) {
	command := p.adoptCommand("--yes")
	p.underWrites(proxyAddress, func() { p.interrupt(command, stepsFrom(step), fault) })
	if !p.isListed() {
		p.wantPatroni()
	}

	p.underWrites(proxyAddress, func() {
		p.poll(patience, "the repeated adoption", func() error {
			if err := p.attempt(command); err != nil && !strings.Contains(err.Error(), "shop already exists") {
				return err
			}
			return nil
		})
		p.wantPgctl()
	})
}

// releaseDespite is like adoptDespite for a release.
func (p *patroniLab) releaseDespite(step model.OwnerChangeStep, fault func()) {
	command := []string{"release", "shop", "--yes"}
	p.awaitReleasable()
	p.underWrites(proxyAddress, func() { p.interrupt(command, stepsFrom(step), fault) })

	p.underWrites(proxyAddress, func() {
		p.poll(patience, "the repeated release", func() error {
			if !p.isListed() {
				return nil
			}
			return p.attempt(command)
		})
		p.wantPatroni()
	})
}

func (p *patroniLab) awaitReleasable() {
	p.poll(patience, "a release to be possible", func() error {
		return p.attempt([]string{"release", "shop", "--dry-run"})
	})
}

func (p *patroniLab) attempt(command []string) error {
	if out, err := p.run(command...); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func stepsFrom(first model.OwnerChangeStep) (steps []model.OwnerChangeStep) {
	for step := first; step != ""; step = step.Next() {
		steps = append(steps, step)
	}
	return steps
}

// interrupt runs a command of pgctl, which may fail, and calls fault as soon as its operation is in one of the steps.
func (p *patroniLab) interrupt(command []string, steps []model.OwnerChangeStep, fault func()) {
	var out bytes.Buffer
	c := p.command(command...)
	c.Stdout = &out
	c.Stderr = &out
	p.must(c.Start())
	running, ended := context.WithCancelCause(p.Context())
	go func() { ended(c.Wait()) }()
	limit := time.AfterFunc(slowly, func() { _ = c.Process.Kill() })

	step := p.awaitStep(running, command[1], steps)
	if step != "" {
		p.Logf("the fault comes at %q", step)
		fault()
	}

	<-running.Done()
	p.Logf("pgctl %s: %s\n%s", command[0], c.ProcessState, &out)
	if !limit.Stop() || step == "" {
		p.Fatalf("the command has hung, or has not reached the step %s", steps[0])
	}
}

// awaitStep returns the first of the steps that it sees in an active operation, or "" if ctx ends before that.
func (p *patroniLab) awaitStep(ctx context.Context, cluster string, steps []model.OwnerChangeStep) string {
	credentials, err := contexts.Load(filepath.Join(p.home, ".config/pgctl/config.toml"), "", true)
	p.must(err)
	server, err := client.New(client.Config{
		Addresses: credentials.Addresses, CA: credentials.CA, Cert: credentials.Cert, Key: credentials.Key, Dial: p.Dial,
	})
	p.must(err)
	defer server.Close()

	for harness.Sleep(ctx, 20*time.Millisecond) == nil {
		list, _ := server.Operations(ctx, cluster, client.ReadOptions{}) // the cluster may not exist yet
		for _, op := range list.Operations {
			isCurrent := func(step model.OwnerChangeStep) bool { return op.Step == step.Describe() }
			if op.Active() && slices.ContainsFunc(steps, isCurrent) {
				return op.Step
			}
		}
	}
	return ""
}
