package process

import (
	"slices"
	"strings"
)

// childKind is what the title of a postmaster's child says about it.
type childKind int

const (
	connecting childKind = iota + 1 // it may yet become a WAL sender
	waiting                         // connecting at two updates, or behind a lock
	replicating
	other
)

// Children follows the children of a postmaster. It reads only the titles of those that are new or still connecting, so
// established sessions cost next to nothing. The zero value is ready to use.
type Children struct {
	kinds map[int]childKind // by PID
}

// Update lists the children again.
func (c *Children) Update(postmaster int) {
	kinds := make(map[int]childKind, len(c.kinds))
	for _, pid := range ChildPIDs(postmaster) {
		kind := c.kinds[pid]
		if kind != replicating && kind != other {
			wasConnecting := kind != 0
			kind = kindOf(backendTitle(pid))
			if kind == connecting && wasConnecting {
				kind = waiting
			}
		}
		kinds[pid] = kind
	}
	c.kinds = kinds
}

// kindOf interprets a backendTitle.
func kindOf(title string) childKind {
	activity, waitsForLock := strings.CutSuffix(title, " waiting")
	isSuffix := func(suffix string) bool { return strings.HasSuffix(activity, suffix) }
	logsIn := slices.ContainsFunc(connectingTitles, isSuffix)
	switch {
	case logsIn && waitsForLock:
		return waiting
	case logsIn, title == "":
		return connecting
	case strings.HasPrefix(title, "walsender"), strings.HasPrefix(title, "walreceiver"):
		return replicating
	}
	return other
}

func (c *Children) pidsOf(kinds ...childKind) (pids []int) {
	for pid, kind := range c.kinds {
		if slices.Contains(kinds, kind) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids
}

// Connecting reports whether a child had not logged in yet at the last update.
func (c *Children) Connecting() bool { return len(c.pidsOf(connecting, waiting)) > 0 }

// LoginsWait reports whether one had not done so at the last two updates, or was waiting for a lock.
func (c *Children) LoginsWait() bool { return len(c.pidsOf(waiting)) > 0 }

// Replication returns the sorted PIDs of the WAL senders and the WAL receiver.
func (c *Children) Replication() []int { return c.pidsOf(replicating) }
