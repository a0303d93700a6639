package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/model"
)

const (
	// diskFaultGap is the target for a primary whose disk stalls or fails.
	diskFaultGap = 9 * time.Second
	// longStall exceeds the time after which a stuck agent would get its daemon restarted.
	longStall = 40 * time.Second
	// commonStall is long enough for a failover if only the primary's disk had stalled.
	commonStall = 7 * time.Second
)

// diskFaultScenarios adds to matrixScenarios what every command says, and the repairs of the runbook.
func diskFaultScenarios() []Scenario {
	stalled := codes{"disk-stalled"}
	failed := codes{"disk-failed"}
	return []Scenario{
		{
			Name: "long stall under the primary and Raft leader", victim: leadingPrimaryRole, MaxGap: diskFaultGap,
			causes: stalled, fault: stallForLong,
		},
		{
			Name: "stall of all disks", NoFailover: true, MaxGap: commonStall + steadyGap, noQuorum: true,
			causes: stalled, fault: stallAllDisks,
		},
		{
			Name: "dead disk mounted again", victim: leadingPrimaryRole, MaxGap: diskFaultGap,
			causes: failed, fault: killAndRepairDisk((*hosts.Lab).RemountDisk),
		},
		{
			Name: "dead disk replaced by an empty one", victim: primaryRole, MaxGap: diskFaultGap, spoils: true,
			causes: failed, fault: killAndRepairDisk((*hosts.Lab).ReplaceDisk),
		},
	}
}

func stallForLong(ctx context.Context, r *run) error {
	if err := r.Lab.StallDisk(r.victim.host); err != nil {
		return err
	}
	if err := harness.Sleep(ctx, longStall); err != nil {
		return err
	}

	status, err := r.serverAPIs[r.victim.host.Name].Status(ctx, r.cluster, client.ReadOptions{Consistent: true})
	if err != nil {
		return fmt.Errorf("the stalled daemon: %w", err)
	}
	isStall := func(p api.Problem) bool { return p.Code == "disk-stalled" }
	if status.Primary == r.victim.name || !slices.ContainsFunc(status.Problems, isStall) {
		return fmt.Errorf("the stalled daemon takes %s for the primary, and says: %s", status.Primary, status.Summary)
	}
	return r.verifyDiskNamed(ctx, model.DiskStalled)
}

// failDisksOfRaftLeaders stalls the disk of a Raft leader without instances, and then kills that of its successor.
func failDisksOfRaftLeaders(ctx context.Context, r *run) error {
	if err := r.failDiskOfRaftLeader(ctx, r.Lab.StallDisk, model.DiskStalled); err != nil {
		return err
	}
	if err := r.Lab.ResumeDisk(r.victim.host); err != nil {
		return err
	}
	return r.failDiskOfRaftLeader(ctx, r.Lab.KillDisk, model.DiskFailed)
}

func (r *run) failDiskOfRaftLeader(ctx context.Context, inject func(hosts.Host) error, state model.DiskState) error {
	leader, err := r.RaftLeader(ctx)
	if err != nil {
		return err
	}
	r.victim = member{host: leader}
	if err := inject(leader); err != nil {
		return err
	}
	if err := hold(ctx); err != nil {
		return err
	}

	next, err := r.RaftLeader(ctx)
	if err != nil {
		return err
	}
	if next.Name == leader.Name {
		return fmt.Errorf("%s still leads Raft", leader.Name)
	}
	return r.verifyDiskNamed(ctx, state)
}

func stallAllDisks(ctx context.Context, r *run) (err error) {
	for _, h := range r.Lab.Hosts() {
		err = errors.Join(err, r.Lab.StallDisk(h))
	}
	err = errors.Join(err, harness.Sleep(ctx, commonStall))
	for _, h := range r.Lab.Hosts() {
		err = errors.Join(err, r.Lab.ResumeDisk(h))
	}
	return err
}

// killAndRepairDisk expects the victim to recover without a reboot or a command of pgctl.
func killAndRepairDisk(repair func(*hosts.Lab, context.Context, hosts.Host) error) fault {
	return func(ctx context.Context, r *run) error {
		if err := r.Lab.KillDisk(r.victim.host); err != nil {
			return err
		}
		if err := hold(ctx); err != nil {
			return err
		}
		if err := r.verifyDiskNamed(ctx, model.DiskFailed); err != nil {
			return err
		}
		if err := repair(r.Lab, ctx, r.victim.host); err != nil {
			return err
		}
		return harness.Poll(ctx, 3*time.Minute, "the victim to be a Raft server again", r.victimServes)
	}
}

// victimServes fails unless the victim's daemon is a server and its vote counts.
func (r *run) victimServes(ctx context.Context) error {
	name := r.victim.host.Name
	out, err := r.serverAPIs[name].Servers(ctx)
	if err != nil {
		return err
	}

	var voters []string
	for _, s := range out.Servers {
		if s.Role != "joining" {
			voters = append(voters, s.Name)
		}
	}
	if out.DetectionTimeoutMs == 0 || len(voters) != 3 || !slices.Contains(voters, name) { // an agent has no timeout
		return fmt.Errorf("it sees the voters %v: %s", voters, out.Change)
	}
	return nil
}

// verifyDiskNamed checks that each command which an admin would try names the victim's disk.
func (r *run) verifyDiskNamed(ctx context.Context, state model.DiskState) error {
	sentence := model.DiskFault{State: state}.Describe(r.victim.host.Name)
	for command, want := range map[string]string{
		"status": sentence, "system raft list": sentence, "doctor": sentence, "host list": "disk-" + string(state),
	} {
		out, err := r.pgctl(ctx, strings.Fields(command)...) // status and doctor fail
		out += errorText(err)
		if !strings.Contains(out, want) {
			return fmt.Errorf("pgctl %s does not say %q:\n%s", command, want, out)
		}
	}
	return nil
}
