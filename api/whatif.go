package api

// WhatIf is the response to GET /v1/whatif.
type WhatIf struct {
	Meta
	Partial string `json:"partial,omitempty"`     // see ClusterStatus
	Losses  []Loss `json:"losses" output:"items"` // hosts by name, then data centers by name
}

// Loss predicts what would happen if a host or a data center failed now, in addition to what has failed already.
type Loss struct {
	Host       string `json:"host,omitempty"` // exactly one of Host and DataCenter is set
	DataCenter string `json:"dataCenter,omitempty"`

	Voters     int  `json:"voters"`     // of the Raft group
	VotersLeft int  `json:"votersLeft"` // that would still be reachable
	RaftQuorum bool `json:"raftQuorum"` // without it, no cluster can fail over or remove a standby from its sync rule

	Clusters []ClusterLoss `json:"clusters"` // those that would be affected, sorted by name
}

// String returns a phrase such as "host db1".
func (l Loss) String() string {
	if l.Host != "" {
		return "host " + l.Host
	}
	return "data center " + l.DataCenter
}

// Names returns the names of the clusters that match.
func (l Loss) Names(match func(ClusterLoss) bool) (names []string) {
	for _, c := range l.Clusters {
		if match(c) {
			names = append(names, c.Name)
		}
	}
	return names
}

// ClusterLoss is the effect of a Loss on one cluster.
type ClusterLoss struct {
	Name         string      `json:"name"`
	Outcome      LossOutcome `json:"outcome"`
	Reason       string      `json:"reason,omitempty"` // why it stops
	LosesPrimary bool        `json:"losesPrimary,omitempty"`
	// NewPrimary is the likeliest successor. The Alternatives are as well qualified: one of them wins if it has more WAL
	// at that moment, or fewer primaries on its host when the election takes place.
	NewPrimary   *InstanceRef  `json:"newPrimary,omitempty"`
	Alternatives []InstanceRef `json:"alternatives,omitempty"`
	// Risk is what would be wrong although it accepts writes, such as a new primary that no standby could follow.
	Risk string `json:"risk,omitempty"`
	// MayLoseCommits is true if acknowledged commits may exist only on the lost instances.
	MayLoseCommits bool `json:"mayLoseCommits,omitempty"`
	// RoomOn lists the hosts that could take replacements for the lost instances. NoRoom is why one fits nowhere.
	RoomOn []string `json:"roomOn,omitempty"`
	NoRoom string   `json:"noRoom,omitempty"`
}

// LossOutcome tells whether a cluster accepts writes after a Loss, without an operator.
type LossOutcome string

// Values of LossOutcome.
const (
	LossContinues LossOutcome = "continues" // with the same primary
	LossFailsOver LossOutcome = "failsOver"
	LossStops     LossOutcome = "stops" // it accepts no writes
)
