// Package model defines the types that all parts of pgctl share: clusters, hosts, instances, leadership, WAL
// positions, events and errors. It imports only the standard library and performs no I/O.
//
// docs/glossary.md defines the terms.
package model
