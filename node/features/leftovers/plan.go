package leftovers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// inventory is what the hosts keep of a cluster, and the state of that cluster. Its methods are pure.
type inventory struct {
	meta   api.Meta
	found  []directory
	silent []string // hosts

	// These are zero for the leftovers of no cluster.
	cluster    model.Cluster
	leadership model.Leadership
	instances  []model.Instance
	live       []api.LiveStatus
}

// plan is a leftover, and the way to dismiss it.
type plan struct {
	api.Leftover
	// discard is set for data to which the store could return. It is given up there, on all hosts at once, so that no
	// undo can start from a part of it. Any other leftover has one directory.
	discard []model.Incarnation
}

func (v *inventory) plans() (all []plan) {
	for _, g := range v.cluster.Status.Replaced {
		if p := v.planGeneration(g); len(p.Directories) > 0 {
			all = append(all, p)
		}
	}
	for _, d := range v.found {
		if !v.cluster.WasReplaced(d.Incarnation) || v.cluster.WasDiscarded(d.Incarnation) {
			all = append(all, v.planDirectory(d))
		}
	}
	return all
}

// lines describes each leftover with its hosts and size, and then the silent hosts.
func (v *inventory) lines() (all []string) {
	for _, p := range v.plans() {
		var places []string
		for _, d := range p.Directories {
			if d.Bytes == 0 { // not counted
				places = append(places, d.Host)
			} else {
				places = append(places, fmt.Sprintf("%s (%s)", d.Host, model.FormatBytes(d.Bytes)))
			}
		}
		all = append(all, p.Description+", on "+strings.Join(places, ", "))
	}
	for _, host := range v.silent {
		all = append(all, "whatever is on "+host+", which does not answer")
	}
	return all
}

// choose returns the plan with the given ID, if it may be carried out.
func (v *inventory) choose(id string) (plan, error) {
	for _, p := range v.plans() {
		switch {
		case p.ID != id:
		case p.Refusal != "":
			return p, model.Errorf(model.CodeRefused, "cannot delete %s: %s", p.Description, p.Refusal)
		default:
			return p, nil
		}
	}
	return plan{}, model.Errorf(model.CodeNotFound, "no reachable host has a leftover %.40q", id)
}

func (d directory) public() api.LeftoverDir {
	return api.LeftoverDir{Host: d.Host, Instance: d.Instance, Path: d.Path, Bytes: d.Bytes}
}

func (v *inventory) planGeneration(g model.Generation) (p plan) {
	p.Kind = api.LeftoverReplaced
	p.Description = fmt.Sprintf("the data of PostgreSQL %d that was replaced at %s",
		v.cluster.VersionOf(g), g.Until.UTC().Format(time.RFC3339))
	p.Effect = "no undo or rollback can return to that data; its backups stay"
	p.Refusal = v.doubt()

	for _, i := range g.Instances {
		if v.cluster.WasDiscarded(i.Incarnation) {
			continue
		}

		p.discard = append(p.discard, i.Incarnation)
		at := slices.IndexFunc(v.found, func(d directory) bool { return d.Incarnation == i.Incarnation })
		if at >= 0 {
			p.Directories = append(p.Directories, v.found[at].public())
			p.Refusal = cmp.Or(p.Refusal, v.found[at].Refusal, v.copying(i.Name))
		} else if slices.Contains(v.silent, i.Host) {
			p.Directories = append(p.Directories, api.LeftoverDir{Host: i.Host, Instance: i.Name})
		}
	}
	p.ID = idOf(g.Until.UnixNano(), p.discard)
	return p
}

func (v *inventory) planDirectory(d directory) (p plan) {
	p.ID = d.id()
	p.Kind = d.Kind
	p.Directories = []api.LeftoverDir{d.public()}
	p.Effect = "whatever exists only there is gone for good"
	p.Refusal = d.Refusal
	hasCluster := v.cluster.Name != ""
	if (d.Incarnation != "" && hasCluster) || d.Kind == api.LeftoverOrphanedWAL {
		p.Refusal = cmp.Or(d.Refusal, v.doubt(), v.copying(d.Instance))
	}

	switch d.Kind {
	case api.LeftoverDivergedWAL:
		p.Description = "the WAL that " + d.Instance + " gave up to follow the primary"
	case api.LeftoverOrphanedWAL:
		p.Description = "the WAL of a data directory that " + d.Instance + " has lost"
	case api.LeftoverReinitialized:
		p.Description = "the data of " + d.Instance + " from before it was copied again"
	case api.LeftoverRemoved:
		p.Description = "the data of " + d.Instance + ", which has left the host"
	case api.LeftoverReplaced:
		p.Description = "the data of " + d.Instance + " from before a restore or upgrade"
	case api.LeftoverReleased:
		p.Description = "the logs of " + d.Instance + " from before its release"
	case api.LeftoverUnknown:
		p.Description = "the data of " + d.Instance
	case api.LeftoverRaft:
		p.Description = "the Raft data from the time when " + d.Host + " was a server"
	}

	if d.Incarnation != "" && !hasCluster {
		p.Description += ", whose cluster the store does not know"
	}
	if w := d.Diverged; w != nil && w.Commits > 0 {
		p.Description += fmt.Sprintf(" (commits that the primary lacks: %d)", w.Commits)
		p.Effect = fmt.Sprintf("the commits from %s to %s of timeline %d can no longer be examined", w.From, w.To, w.Timeline)
	}
	return p
}

// doubt returns why old data may still be the best that the cluster has, or "".
func (v *inventory) doubt() string {
	status := &v.cluster.Status
	l := &v.leadership
	damaged, isDamaged := model.LastDamaged(v.instances)
	switch {
	case status.Restore != nil || status.Upgrade.Exclusive() || status.Upgrade.In(model.UpgradeRollingBack):
		return "a restore or an upgrade is running"
	case isDamaged:
		return damaged.Name + " is damaged, so this may be the last intact copy"
	case l.Phase == model.Unknown || l.Phase == model.Bootstrapping || !slices.ContainsFunc(v.live, v.isSoundPrimary):
		return "the cluster has no working primary, so this may be the last copy"
	}
	return ""
}

// isSoundPrimary also accepts one that only lacks space, since deleting a leftover is the remedy for that.
func (v *inventory) isSoundPrimary(live api.LiveStatus) bool {
	state := live.Current().State
	if live.Incarnation != v.leadership.Rule.Primary || state == api.StateUnreachable {
		return false
	}
	return state == api.StateRunning || live.DiskFull || (state == api.StateStopped && v.cluster.Spec.Instances == 0)
}

// copying returns a refusal while a copy may be reusing the blocks of an instance's earlier data. One that fails, as
// for lack of space, is no obstacle.
func (v *inventory) copying(instance string) string {
	for _, live := range v.live {
		if live.Instance == instance && live.State == api.StateCreating && live.LastError == "" {
			return instance + " is being copied, and may be reading it"
		}
	}
	return ""
}
