package sim

// Fault is one kind of thing that happens to a world.
type Fault uint8

// The faults.
const (
	PowerLoss           Fault = iota // a host is gone, and comes back
	Freeze                           // a host stands still for long
	ShortFreeze                      // or for a moment
	DaemonKill                       // a daemon is gone, and comes back
	DaemonHang                       // or stands still
	PostgresKill                     // a postmaster is killed
	CutOneWay                        // one host does not hear another
	CutPair                          // two hosts do not hear each other
	Isolate                          // nobody hears a host, or it hears nobody
	Split                            // two halves do not hear each other
	SlowHost                         // datagrams to a host are late
	DiskStall                        // a disk does not flush
	DiskLoss                         // a disk is gone
	DataLoss                         // a data directory is
	ReplayBlock                      // a query holds up replay
	RaftElection                     // another server leads the group
	Switchover                       // an operator asks for one
	Failover                         // by hand
	LossyFailover                    // by hand, loss accepted
	CommitCancel                     // a waiting commit is cancelled
	ExternalPromotion                // somebody promotes a standby
	RestartRequest                   // a restart is ordered
	Pause                            // no automatic failover for a while
	LostConnection                   // a replication connection breaks
	DataRollback                     // an older state of a data directory is put back
	FreezeAll                        // everything stands still for a moment
	IsolatePair                      // two hosts hear each other only, and the daemon of one is started anew
	StoreRestored                    // an earlier state of the store is put back
	SpecChange                       // what its manifest asks for changes
	DiskFull                         // a disk has no room for a while
	PartitionedElection              // a server leads the group that has not heard the leader's host for a while
	RaftDataLoss                     // a server comes back without its copy of the store
	DaemonKillAll                    // all daemons are gone, and come back
	SlotLoss                         // somebody drops a member's slot
	ClockStep                        // a host's wall clock is set
	WALLoss                          // heartbeats pass, and the log hardly or not at all
	ReplayPause                      // somebody pauses a standby's replay
	DataCenterLoss                   // all hosts of a data center lose their power
	numFaults
)

// numBaseFaults is how many faults every walk is drawn from; the others come in some of them, so that those without stay as they were.
const numBaseFaults = StoreRestored

var faultNames = [...]string{
	"power loss", "freeze", "stun", "daemon killed", "daemon hangs", "postmaster killed", "one-way cut", "pair cut", "isolation",
	"split", "slow host", "disk stall", "disk lost", "data directory lost", "replay blocked", "server election", "switchover", "failover by hand",
	"failover with loss", "commit cancelled", "promotion by hand", "restart ordered", "pause", "connection lost", "older data put back", "all stand still", "secession",
	"store restored", "redeclared", "disk full", "deaf server elected", "server with an empty disk", "all daemons gone", "slot lost",
	"clock step", "WAL does not pass", "replay paused", "data center lost",
}

// String is its name.
func (f Fault) String() string { return faultNames[f] }

// benignFaults are the faults that must not move a leader, alone and however often: of PowerLoss only that of
// another host.
var benignFaults = []Fault{
	PowerLoss, DaemonKill, DaemonHang, RaftElection, LostConnection, CutPair, CutOneWay, FreezeAll, PartitionedElection,
	RaftDataLoss, DaemonKillAll, SlotLoss, ClockStep,
}

// Faults are all of them.
func Faults() []Fault {
	all := make([]Fault, numFaults)
	for i := range all {
		all[i] = Fault(i)
	}
	return all
}
