// Package sim is a deterministic simulator for the failover protocol. It models hosts, the network, a Raft
// group and PostgreSQL on one goroutine in virtual time. One run, called a walk, is determined by its seed.
//
// Decisions come from the production functions ha.Decide, ha.Check and ha.Act. An oracle that records every
// acknowledged commit checks the protocol's invariants I1 to I4. DESIGN.md lists them, along with the
// PostgreSQL behaviors that comments cite as P1 to P12, and explains how to debug a failing seed.
package sim
