// Package instance manages the PostgreSQL instances of one host. It makes no failover decisions: package ha decides,
// and the agent in package node calls this package to observe an instance, execute a step, or reconcile it with its
// spec. [Open] returns the manager of one instance; [Janitor] cleans up after instances that have none.
//
// # Structure
//
// Observation, steps and reconciliation run concurrently. At most one step and one reconciliation run at a time.
//
//	observer.go    observer builds the observation that package ha acts on
//	probe.go       prober checks this instance and its primary for liveness
//	executor.go    executor dispatches steps to bootstrap.go, start.go, stop.go, standby.go, rewind.go and primary.go
//	reconcile.go   the ordered list of reconcilers
//	background.go  the list of reconcilers that run in goroutines of their own
//
// They share the following components, which wiring.go connects:
//
//	state.go       stateStore holds the protocol state, which must be observed as a whole
//	statefiles.go  stateDir reads and writes the JSON files beside the data directory
//	cluster.go     clusterCache holds the latest spec and member addresses
//	config.go      configurator writes PostgreSQL's configuration files
//	spec.go        specTrial finds the spec to fall back to when PostgreSQL rejects one
//	datadir.go     dataDir verifies the data directory and tracks a base backup
//	startup.go     startupTracker follows a standby that does not accept connections yet
//	archive.go     archiver monitors WAL archiving
//	outbox.go      outbox keeps the WAL that a stopped primary has not archived
//	slots.go       slotManager maintains physical replication slots
//	senders.go     senderMonitor terminates WAL senders that interfere with members
//	secrets.go     secretWriter installs the replication password and the TLS certificate
//	guard.go       leaseGuard arms the host's guard with the lease deadline
//	gate.go        clientGate resets client connections while the instance is closed
//
// # Locking
//
// Locks are acquired in this order: configurator.mu, stateStore.localMu, stateStore.mu, then at most one lock of
// another component. Only configurator.mu may be held during a query to PostgreSQL.
package instance
