package sim

// Fault is a kind of failure or operator action that a walk can inject.
type Fault uint8

// Reordering the faults changes the walk that each seed produces.
const (
	PowerLoss           Fault = iota // a host loses power and later reboots
	Freeze                           // a host is suspended for up to 17 s
	ShortFreeze                      // a host is suspended for up to 2 s
	DaemonKill                       // a daemon is killed and later restarted
	DaemonHang                       // a daemon is suspended
	PostgresKill                     // a postmaster is killed
	CutOneWay                        // a link drops packets in one direction
	CutPair                          // a link drops packets in both directions
	Isolate                          // a host loses inbound traffic, outbound traffic or both
	Split                            // the network splits into two partitions
	SlowHost                         // datagrams to a host are delayed
	DiskStall                        // fsync blocks
	DiskLoss                         // a host reboots with an empty disk
	DataLoss                         // a data directory is deleted
	ReplayBlock                      // a query blocks WAL replay
	RaftElection                     // the Raft group holds an election
	Switchover                       // an operator requests a switchover
	Failover                         // an operator requests a failover
	LossyFailover                    // an operator requests a failover and accepts data loss
	CommitCancel                     // a waiting commit is cancelled
	ExternalPromotion                // a standby is promoted outside pgctl
	RestartRequest                   // an operator requests a standby restart
	Pause                            // automatic failover is paused
	LostConnection                   // a replication connection breaks
	DataRollback                     // a data directory is reverted to an older state
	FreezeAll                        // all hosts are suspended for up to 2 s
	IsolatePair                      // two hosts are isolated together and one restarts its daemon
	StoreRestored                    // the store is restored from a snapshot
	SpecChange                       // the cluster spec changes
	DiskFull                         // a disk is temporarily full
	PartitionedElection              // a server that is cut off from a host becomes Raft leader
	RaftDataLoss                     // a server restarts without its Raft data
	DaemonKillAll                    // all daemons are killed and later restarted
	SlotLoss                         // a replication slot is dropped
	ClockStep                        // a wall clock jumps
	WALLoss                          // replication traffic is dropped while heartbeats pass
	ReplayPause                      // pg_wal_replay_pause is called on a standby
	DataCenterLoss                   // all hosts of a data center lose power
	Starvation                       // the processes of one host or all wait for a CPU
	Stutter                          // a daemon is stopped for part of every second
	Firewall                         // a host drops new connections to PostgreSQL
	HostSnapshot                     // the disks of some hosts are copied
	HostRevert                       // some hosts lose power, and return to their snapshots
	numFaults
)

// numBaseFaults is the number of faults that drawBase chooses from. drawExtended adds the others.
const numBaseFaults = StoreRestored

// faultNames are part of the script format and appear in mutations/histories.txt.
var faultNames = [...]string{
	"power loss", "freeze", "stun", "daemon killed", "daemon hangs", "postmaster killed", "one-way cut", "pair cut",
	"isolation", "split", "slow host", "disk stall", "disk lost", "data directory lost", "replay blocked",
	"server election", "switchover", "failover by hand", "failover with loss", "commit cancelled", "promotion by hand",
	"restart ordered", "pause", "connection lost", "older data put back", "all stand still", "secession",
	"store restored", "redeclared", "disk full", "deaf server elected", "server with an empty disk",
	"all daemons gone", "slot lost", "clock step", "WAL does not pass", "replay paused", "data center lost",
	"starvation", "stutter", "firewall", "snapshot", "revert",
}

// String returns the name of f in scripts and coverage reports.
func (f Fault) String() string { return faultNames[f] }

// benignFaults must never cause a failover when they occur one at a time (I4). PowerLoss is benign only on
// hosts other than the primary's.
var benignFaults = []Fault{
	PowerLoss, DaemonKill, DaemonHang, RaftElection, LostConnection, CutPair, CutOneWay, FreezeAll, PartitionedElection,
	RaftDataLoss, DaemonKillAll, SlotLoss, ClockStep, Starvation, Stutter,
}

// Faults returns all faults in order.
func Faults() []Fault {
	all := make([]Fault, numFaults)
	for i := range all {
		all[i] = Fault(i)
	}
	return all
}
