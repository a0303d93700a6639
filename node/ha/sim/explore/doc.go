// Package explore is an explicit-state model checker for the failover protocol. It enumerates every
// interleaving of protocol steps and a bounded number of faults in a small cluster. The search is
// breadth-first, so counterexamples are as short as possible. See DESIGN.md.
package explore
