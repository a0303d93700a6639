package health

import (
	"cmp"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// isFull reports whether a disk of i is known to be full.
func (h *Check) isFull(i *model.Instance) bool {
	live := h.live[i.Incarnation]
	return (live.DiskFull || live.DiskLevel == disk.Full) && !h.Unreachable(i.Incarnation)
}

// explainFullPrimary completes p for a primary whose disk is full.
func (h *Check) explainFullPrimary(p *api.Problem, primary *model.Instance) {
	live := h.live[primary.Incarnation]
	p.Code = codePrimaryDiskFull
	p.RootCause = true
	p.Message = "the disk of primary " + primary.Name + " is full"
	p.Hint = h.spaceRemedy(primary) + "; writes then resume automatically"
	if live.State == api.StateRunning && !h.waitsForRepository() && slices.ContainsFunc(h.Instances, h.isRoomySuccessor) {
		p.Hint += ". A standby has room; pgctl itself switches over at most once in ten minutes"
		p.Command = "pgctl switchover " + h.Cluster.Name
	}
	if live.DiskFull || live.State != api.StateRunning {
		p.Reason = h.shortage(primary) + ", so writes fail"
		return
	}

	p.Reason = h.shortage(primary) + ", so writes are refused; reads go on"
	p.Hint += ". To DROP or TRUNCATE a table, first run SET default_transaction_read_only = off"
}

// explainUnattendedRefusal completes p for a primary that refused writes when its daemon was last heard.
func (h *Check) explainUnattendedRefusal(p *api.Problem, primary *model.Instance) {
	p.Code = codePrimaryDiskFull
	p.RootCause = true
	p.Message = "the disk of primary " + primary.Name + " was full, and its daemon is unreachable"
	p.Reason = "writes are refused until the daemon finds room; reads go on"
	p.Hint = "start pgctl on host " + primary.Host + ", and " + h.spaceRemedy(primary)
}

// isRoomySuccessor reports whether a switchover to i would let writes go on.
func (h *Check) isRoomySuccessor(i *model.Instance) bool {
	return h.isReadySuccessor(i) && h.live[i.Incarnation].DiskLevel == disk.Ample
}

// explainFullStandby completes p for a standby whose disk is full.
func (h *Check) explainFullStandby(p *api.Problem, i *model.Instance) {
	p.Code = codeStandbyDiskFull
	p.RootCause = true
	p.Message = "the disk of " + i.Name + " is full"
	p.Hint = h.spaceRemedy(i)
	p.Reason = h.shortage(i) + "; it replicates only while its reserve lasts"
	if h.live[i.Incarnation].DiskFull {
		p.Reason = h.shortage(i) + "; it cannot be a synchronous standby or be promoted"
	}
}

// explainFullTablespace names the cause of p, a standby that does not replicate, if it uses a full disk that has no
// budget. Replay ends PostgreSQL when it cannot extend a file, and is retried with each start.
func (h *Check) explainFullTablespace(p *api.Problem, i *model.Instance) {
	at := slices.IndexFunc(h.Disks[i.Host], func(d model.DiskUsage) bool {
		const precision = 200 // reports of a low disk are better than one part in this many
		full := d.FreeBytes <= d.SizeBytes/precision || (d.Inodes > 0 && d.FreeInodes <= d.Inodes/precision)
		return d.Low && full && slices.Contains(d.Instances, i.Name)
	})
	if at < 0 || h.isFull(i) || h.Unreachable(i.Incarnation) {
		return
	}

	mount := h.Disks[i.Host][at].Mount
	p.Code = codeStandbyDiskFull
	p.RootCause = true
	p.Message = "disk " + mount + " of " + i.Name + " is full"
	p.Hint = "free space in " + mount + " on host " + i.Host + ", or enlarge that disk; replay then resumes automatically"
}

func (h *Check) shortage(i *model.Instance) string {
	return cmp.Or(h.live[i.Incarnation].DiskShortage, "no space is left")
}

func (h *Check) spaceRemedy(i *model.Instance) string {
	remedy := "free disk space on host " + i.Host
	if slices.ContainsFunc(h.live[i.Incarnation].Volumes, func(v model.VolumeUsage) bool { return v.Enforced }) {
		remedy = "raise the size of the volume in the manifest"
	}

	if h.waitsForRepository() {
		return "make the backup repository work again, for which WAL is waiting, or " + remedy
	}
	if h.live[h.Leadership.Primary].ArchiveCommandError != "" {
		return "repair or remove the team's archive command, for which WAL is waiting, or " + remedy
	}
	if slot := h.slotThatFills(i); slot != "" {
		return "drop replication slot " + slot + " or let its consumer catch up, or " + remedy
	}
	return remedy
}

func (h *Check) waitsForRepository() bool {
	return h.live[h.Leadership.Primary].ArchiveError != "" || len(h.Cluster.Status.Data.Unarchived) > 0
}

// slotThatFills returns a slot of i whose WAL is worth removing from a low disk, or "".
func (h *Check) slotThatFills(i *model.Instance) string {
	for _, d := range h.Disks[i.Host] {
		for _, use := range d.Uses {
			if d.Low && use.Kind == model.UseSlotWAL && use.Instance == i.Name && d.IsWorthFreeing(use) {
				return use.Name
			}
		}
	}
	return ""
}
