package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pgctl/pgctl/lab/hosts"
)

// The ends of nftables rules that match PostgreSQL's port.
const (
	dropNew   = "tcp flags syn drop"
	rejectNew = "tcp flags syn reject with tcp reset"
	dropAll   = "drop"
)

func firewallScenarios() []Scenario {
	standby := codes{"standby-port-unreachable"}
	primary := codes{"primary-port-unreachable"}
	return []Scenario{
		{
			Name: "switchover into a firewall that drops", NoFailover: true, MaxGap: steadyGap,
			victim: standbyRole, causes: standby, fault: behindFirewall(dropNew, expectRefusedSwitchover),
		},
		{
			Name: "switchover into a firewall that rejects", NoFailover: true, MaxGap: steadyGap,
			victim: standbyRole, causes: standby, fault: behindFirewall(rejectNew, expectRefusedSwitchover),
		},
		{
			Name: "primary behind a firewall that rejects", MaxGap: 30 * time.Second,
			victim: primaryRole, causes: primary, fault: behindFirewall(rejectNew, escapeByRemedy),
		},
		{
			Name: "primary behind a firewall that ends replication", MaxGap: failoverGap,
			victim: primaryRole, causes: primary, fault: behindFirewall(dropAll, expectServiceElsewhere),
		},
		{
			Name: "failover beside a known firewall", MaxGap: failoverGap,
			victim: standbyRole, causes: standby, fault: behindFirewall(dropNew, losePrimaryOnceKnown),
		},
		{
			Name: "failover into a new firewall", MaxGap: failoverGap, fresh: true, spoils: true,
			victim: standbyRole, causes: primary, fault: behindFirewall(dropNew, crashPrimaryAtOnce),
		},
	}
}

// behindFirewall runs then while the victim's host has a rule for the cluster's port.
func behindFirewall(rule string, then fault) fault {
	return func(ctx context.Context, r *run) error {
		firewall := change{rules: "add rule inet fw in tcp dport $PORT " + rule}
		return r.withChange(ctx, []hosts.Host{r.victim.host}, firewall, func() error { return then(ctx, r) })
	}
}

func expectRefusedSwitchover(ctx context.Context, r *run) error {
	_, err := r.pgctl(ctx, "switchover", r.cluster, "--to", r.victim.name, "--yes")
	if err == nil {
		return errors.New("the switchover has succeeded")
	}
	if !strings.Contains(err.Error(), fmt.Sprintf("cannot take over now: port %d on %s", r.port(), r.victim.host.Name)) {
		return fmt.Errorf("the refusal does not name the port: %w", err)
	}
	_, err = r.waitForProblem(ctx, "standby-port-unreachable")
	return err
}

func escapeByRemedy(ctx context.Context, r *run) error {
	if err := hold(ctx); err != nil {
		return err
	}
	if err := r.runRemedy(ctx); err != nil {
		return err
	}
	return expectServiceElsewhere(ctx, r)
}

func losePrimaryOnceKnown(ctx context.Context, r *run) error {
	if err := hold(ctx); err != nil {
		return err
	}
	if err := losePrimary(ctx, r); err != nil {
		return err
	}
	return expectServiceElsewhere(ctx, r)
}

func crashPrimaryAtOnce(ctx context.Context, r *run) error {
	if err := killPostmaster(ctx, r); err != nil {
		return err
	}
	return expectServiceElsewhere(ctx, r)
}

// expectServiceElsewhere waits until the victim is a standby, and another instance accepts writes.
func expectServiceElsewhere(ctx context.Context, r *run) error {
	if _, err := r.waitForProblem(ctx, "standby-port-unreachable"); err != nil {
		return err
	}
	return r.waitForWrites(ctx)
}
