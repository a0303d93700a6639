// Package server is the HTTP frame of the REST API: routing, authentication, rate limits, forwarding, the audit log,
// errors and streams.
//
// The handlers live in package backend and in the feature packages, which return [Route] values; package tokens is an
// example. They use [WithBody], [WithView], [SetAuditDetail], [Commit] or [CommitChange], and [WriteJSON].
package server
