// Package ha implements the decisions of pgctl's failover protocol. It is pure: it reads no clock, starts no
// goroutines and performs no I/O, so production and the simulator run the same code.
//
// There are three entry points:
//   - [Decide] runs in the controller on the Raft leader. It maps a [View] of one cluster to the next
//     [model.Leadership] to commit.
//   - [Check] verifies that decision against the protocol's invariants before it is committed.
//   - [Act] runs in the agent of each instance. It maps an [InstanceView] to the steps to perform.
//
// Agents close the loop by sending a [Report] with each heartbeat.
//
// # Protocol
//
// An incarnation identifies one data directory; a reinitialized instance gets a new one. An epoch is one attempt
// to establish a primary, like a term in Raft. The sync rule lists the incarnations that may acknowledge commits
// and how many must. It becomes synchronous_standby_names.
//
// A failover starts a new epoch and passes through three phases:
//
//  1. Recruiting. Standbys detach from the old primary and make a durable [Promise], which turns them into
//     recruits. Once the recruits satisfy [HasQuorum], the old primary can complete no more commits, and the
//     recruit with the most WAL has all that were acknowledged.
//  2. Promoting. That recruit is promoted to a timeline ID allocated by the store, but stays closed to clients.
//     The others compare timeline histories, rewind if necessary, and follow it.
//  3. Steady. Enough standbys have flushed the promotion record, and the new primary opens.
//
// In quorum mode, durability therefore depends neither on clocks nor on reaching the old primary. In lease mode
// replication is asynchronous, and an election waits for the old primary's lease to expire instead.
//
// See docs/internals/protocol.md for the full protocol. Labels such as P12 refer to PostgreSQL behaviour that is tested
// in postgres/facts.
package ha
