package sim

import "time"

// eventKind selects an event's handler. The kinds before evStartup are delayed when a daemon hangs.
type eventKind uint8

const (
	evTick             eventKind = iota // the controller evaluates the cluster
	evHeartbeat                         // a daemon sends its heartbeat
	evHeartbeatArrives                  // a server receives a heartbeat
	evIterate                           // an agent reads the store
	evObserve                           // an agent observes its instance and acts
	evOp                                // an operation runs its next stage
	evSync                              // a host updates its store copy
	evRaft                              // Raft elections and periodic checks
	evCommit                            // a proposal commits or fails
	evSourceRequest                     // an agent receives a request for its timeline history
	evSourceReply                       // the reply arrives
	evHealthCheck                       // an agent checks PostgreSQL's health
	evProbe                             // a standby probes the primary
	evProbeTimeout                      // a standby gives up its login
	evProbePoll                         // a standby checks whether its probe record has arrived
	evDaemonStart                       // a daemon starts
	evGrant                             // a server starts a lease grant
	evGranted                           // the Raft leadership check for a grant completes
	evLease                             // a lease grant arrives
	evFailsafe                          // a primary starts a failsafe check
	evFailsafeRequest                   // a standby receives a failsafe request
	evFailsafeReply                     // the reply arrives
	evInquiry                           // a checker begins to test a host, or looks at the result
	evAnswer                            // its answer arrives, or the server stops waiting
	evStartup                           // the startup process runs
	evReload                            // the postmaster reloads
	evCheckpointer                      // the checkpointer reloads
	evSender                            // a WAL sender reloads
	evStream                            // WAL arrives at a standby
	evReceived                          // a WAL receiver flushes and replies
	evReply                             // the reply arrives
	evBroken                            // one end of a replication connection closes
	evWrite                             // a client writes
	evFlushed                           // a commit record is flushed
	evCheckpointDone                    // a checkpoint completes
	evNemesis                           // a random fault starts
	evScripted                          // a scripted fault starts
	evRepair                            // a fault ends
)

// event is a scheduled call of a handler. The meaning of arg depends on kind. token is a daemon generation,
// PID or other ID, by which the handler detects that the event is obsolete.
type event struct {
	at    time.Duration
	order uint64
	kind  eventKind
	ready bool // it has waited for a CPU
	host  int8
	arg   int32
	token uint64
}

// queue is a min-heap of events by time, then by order.
type queue []event

func (q queue) before(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].order < q[j].order
}

func (q *queue) push(e event) {
	*q = append(*q, e)
	h := *q
	for i := len(h) - 1; i > 0; {
		parent := (i - 1) / 2
		if !h.before(i, parent) {
			return
		}
		h[i], h[parent] = h[parent], h[i]
		i = parent
	}
}

func (q *queue) pop() event {
	h := *q
	first, last := h[0], len(h)-1
	h[0] = h[last]
	h = h[:last]
	*q = h
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2; child++ {
			if child < last && h.before(child, least) {
				least = child
			}
		}
		if least == i {
			return first
		}
		h[i], h[least] = h[least], h[i]
		i = least
	}
}
