package vipguard

import (
	"net/netip"
	"time"
)

const (
	// CheckInterval is the time between two looks at the ports behind the addresses.
	CheckInterval = 2 * time.Second
	// NoticeInterval is the time between two routine notices of a guard.
	NoticeInterval = 3 * CheckInterval
	// deadAfter is how long nothing may listen behind an address. It spares the clients of an ordinary restart, who are
	// refused and try again at once, instead of waiting for a timeout.
	deadAfter = 3 * time.Second
)

// Claim is a daemon's last word about a virtual IP on its host.
type Claim struct {
	Address netip.Addr `json:"address"`
	Port    int        `json:"port"` // TCP port of PostgreSQL or PgBouncer
	// Index is a store index at which the address belonged on the host. Of two claims, the later one is right.
	Index uint64 `json:"index"`
	// Upheld means that a quorum has confirmed the claim although another host has a higher index, which is possible
	// after a restore of the store.
	Upheld bool `json:"upheld,omitempty"`
}

// Verdict is what a guard does about an address that its host has.
type Verdict int

// The verdicts of Decide.
const (
	Keep    Verdict = iota
	Defend          // tell the rival and the clients that the address is here
	Yield           // remove it, since it has moved to another host
	Abandon         // remove it, since it leads nowhere
)

// Decide judges a claim. closedFor is how long nothing has listened on its port, and rival is the index in a notice of
// another host about the same address, or 0.
//
// Only evidence takes an address away. The silence of the daemon or of the servers is none, and neither is a machine
// that merely answers for the address.
func Decide(c Claim, closedFor time.Duration, rival uint64) Verdict {
	switch {
	case rival > c.Index && !c.Upheld:
		return Yield
	case closedFor >= deadAfter:
		return Abandon
	case rival != 0 && rival < c.Index:
		return Defend
	}
	return Keep
}

// Loss describes an address that has vanished from a host, although the daemon's copy of the store still puts it there.
type Loss struct {
	Listening bool // something listens on its port
	Contested bool // another machine has answered for it since
	Confirmed bool // a quorum has just confirmed the copy of the store
}

// MayRestore reports whether the daemon adds the address again. It never undoes a verdict from a stale state.
func (l Loss) MayRestore() bool { return l.Listening && (!l.Contested || l.Confirmed) }
