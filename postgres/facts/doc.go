// Package facts tests the PostgreSQL behavior that the failover protocol relies on, against every installed
// version. It contains only tests.
//
// The protocol documentation cites these facts as P1 to P12, and the test names carry the same numbers. Where
// a version behaves differently, the test asserts that behavior too, so that a change in a new release is
// detected. "make facts" prints a table of facts by version.
//
// Instances listen on Unix sockets in a temporary directory and use 1 MB WAL segments for speed. SIGSTOP
// simulates a hung process. Some tests speak the replication protocol directly, because not every
// installation includes tools such as pg_receivewal.
package facts
