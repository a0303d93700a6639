package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

// operation returns the scenario of work that must raise no alarm.
func operation(name string, work fault) Scenario {
	return Scenario{Name: name, faultless: true, MaxGap: failoverGap, fault: work}
}

// operations returns the work of an ordinary week. None of it restarts a daemon.
func (a *aging) operations() []Scenario {
	return []Scenario{
		operation("switchovers", switchovers(2)),
		operation("rolling restart and scaling", changeManifest),
		operation("DDL", changeSchema),
		operation("backup and drill", backUpAndVerify),
		operation("scrub", command("backup", "scrub")),
		operation("copy as of an earlier moment", a.restoreEarlierMoment),
		operation("undo of a dropped table", undoDrop),
		operation("tokens that expire", createBriefTokens),
		{Name: "restart in place", MaxGap: failoverGap, fault: command("restart", "--yes")},
		{Name: "reinit of a standby", NoFailover: true, MaxGap: steadyGap, victim: standbyRole, fault: reinitVictim},
	}
}

// renewals returns the replacement of each host, key and password that pgctl can replace.
func (a *aging) renewals() []Scenario {
	all := []Scenario{
		operation("new secret key", withNewKit(rotateKey("secret"))),
		operation("new CA key", rotateKey("ca")),
		operation("new gossip key", rotateKey("gossip")),
		operation("new key of the backups", withNewKit(prependAgeKey("backup-key", "--team", "acme"))),
		operation("new key of the snapshots", withNewKit(prependAgeKey("snapshot-key", "--installation"))),
		operation("new replication password", rotateReplicationPassword),
		operation("new certificate of the admin", renewCertificate),
	}
	for _, h := range a.env.Lab.Hosts() {
		all = append(all, Scenario{
			Name: "new machine for " + h.Name, MaxGap: failoverGap, causes: primaryLost, fault: a.replaceHost(h),
		})
	}
	return all
}

// admin is like Env.pgctl, for a command that may wait for minutes.
func (r *run) admin(ctx context.Context, args ...string) error {
	_, err := workstation{r.Lab}.run(ctx, append([]string{"pgctl"}, args...)...)
	return err
}

// command runs pgctl with the name of the cluster as its last argument.
func command(args ...string) fault {
	return func(ctx context.Context, r *run) error {
		return r.admin(ctx, slices.Concat(args, []string{r.cluster})...)
	}
}

func rotateKey(name string) fault {
	return func(ctx context.Context, r *run) error { return r.admin(ctx, "access", "key", "rotate", name) }
}

func rotateReplicationPassword(ctx context.Context, r *run) error {
	return r.admin(ctx, "role", "rotate", r.cluster, "pgctl_replication", "--yes")
}

func renewCertificate(ctx context.Context, r *run) error {
	return r.admin(ctx, "access", "certificate", "renew")
}

// prependAgeKey puts a new key before those in a secret, as docs/guides/backups.md describes it.
func prependAgeKey(secret ...string) fault {
	return func(ctx context.Context, r *run) error {
		old, err := r.pgctl(ctx, slices.Concat([]string{"secret", "get"}, secret, []string{"AGE_SECRET_KEY"})...)
		if err != nil {
			return err
		}
		key, err := age.GenerateX25519Identity()
		if err != nil {
			return err
		}

		file := workstation{r.Lab}.file("age-keys")
		if err := os.WriteFile(file, fmt.Appendf(nil, "%s\n%s\n", key, old), 0o600); err != nil {
			return err
		}
		return r.admin(ctx, slices.Concat([]string{"secret", "set", "--from-file", "AGE_SECRET_KEY=" + file}, secret)...)
	}
}

// withNewKit writes a recovery kit after a change of what it holds.
func withNewKit(change fault) fault {
	return func(ctx context.Context, r *run) error {
		if err := change(ctx, r); err != nil {
			return err
		}
		return r.admin(ctx, "system", "kit", workstation{r.Lab}.file(fmt.Sprintf("kit-%d.age", r.since)))
	}
}

// replaceHost destroys a machine, and has pgctl set up an empty one under its name.
func (a *aging) replaceHost(h hosts.Host) fault {
	return func(ctx context.Context, r *run) error {
		a.replaced[h.Name]++
		if err := r.Lab.Revert(ctx, bareSnapshot, h); err != nil {
			return err
		}
		if err := errors.Join(r.waitForWrites(ctx), r.powerOn(ctx, h)); err != nil {
			return err
		}

		w := workstation{r.Lab}
		if err := errors.Join(w.cacheBinary(w.file("bin/pgctl")), r.Lab.InstallLocale(ctx, h)); err != nil {
			return err
		}
		if err := r.admin(ctx, "host", "replace", h.Name, "--yes", "--ssh-config", w.file("ssh-config")); err != nil {
			return err
		}

		others := slices.DeleteFunc(r.Lab.Hosts(), func(other hosts.Host) bool { return other.Name == h.Name })
		prediction, err := r.api.WhatIf(ctx, others[0].Name, "")
		if err == nil && !prediction.Losses[0].RaftQuorum {
			return errors.New("the replacement has ended, but the loss of another host would cost the quorum")
		}
		return err
	}
}

func reinitVictim(ctx context.Context, r *run) error {
	return r.admin(ctx, "instance", "reinit", r.victim.name, "--yes")
}

// restoreEarlierMoment clones the cluster as of a moment that pgctl calls restorable, and judges the copy.
func (a *aging) restoreEarlierMoment(ctx context.Context, r *run) error {
	t := a.tenants[slices.IndexFunc(a.tenants, func(t *tenant) bool { return t.name == r.cluster })]
	at, err := a.restorableMoment(ctx, t)
	if err != nil {
		return err
	}

	clone := &Env{Lab: r.Lab, api: r.api, cluster: "copy"} // each new name would leave an OS user
	if err := r.admin(ctx, "clone", t.name, clone.cluster, "--to-time", at.Format(time.RFC3339Nano)); err != nil {
		return err
	}
	return errors.Join(t.checkMarks(ctx, clone, at), clone.deleteCluster(ctx))
}

// undoDrop drops a table and brings it back from the backups.
func undoDrop(ctx context.Context, r *run) error {
	const rows = "1000"
	before, err := r.app(ctx, "create table mishap as select generate_series(1, "+rows+") as n",
		`select to_char(clock_timestamp() at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`)
	if err != nil {
		return err
	}
	if _, err := r.app(ctx, "drop table mishap"); err != nil {
		return err
	}

	err = r.admin(ctx, "undo", r.cluster, "--database", database, "--table", "public.mishap", "--to-time", before)
	if err != nil {
		return err
	}
	found, err := r.app(ctx, "select count(*) from mishap")
	if err == nil && found != rows {
		err = fmt.Errorf("the table has %s rows, want %s", found, rows)
	}
	_, dropErr := r.app(ctx, "drop table mishap")
	return errors.Join(err, dropErr)
}

// createBriefTokens does what a pipeline does that gets a token for each job, and never revokes one.
func createBriefTokens(ctx context.Context, r *run) error {
	for n := range 100 {
		job := model.Caller{Name: fmt.Sprintf("job-%d-%d", r.since, n), Role: model.Viewer}
		if _, err := r.api.CreateToken(ctx, api.TokenRequest{Caller: job, Expires: "1m"}); err != nil {
			return err
		}
	}
	return nil
}
