package model

// HostState is a server's verdict on a host. Failover and all features use the same one.
type HostState string

// Values of HostState.
const (
	HostUp          HostState = "up"          // its heartbeats are timely, and it receives the store's updates
	HostBusy        HostState = "busy"        // it is late with either, but its kernel accepts connections
	HostStopped     HostState = "stopped"     // its kernel answers, but the daemon is not running
	HostUnknown     HostState = "unknown"     // it is late, and too few other hosts have been able to test it
	HostUnreachable HostState = "unreachable" // not even its kernel has answered for failover.host_timeout
)
