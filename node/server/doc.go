// Package server implements the REST API of pgctl: routing, authentication, rate limits, the audit log, and the
// handlers for clusters, hosts and the Raft group. These handlers reach the daemon through [Options].
//
// Other resources live in feature packages, which return their own [Route] values; package tokens is an example.
// Their handlers use [ReadJSON], [ReadState], [SetAuditDetail], [Commit], [WriteJSON] and [WriteChanged].
package server
