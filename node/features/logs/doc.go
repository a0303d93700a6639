// Package logs gives access to the logs of PostgreSQL instances: merged over a cluster through the REST API, in SQL
// through the foreign table postgres_log, and as an export to syslog or HTTP.
//
// The API and the export read the text log, which exists under every log_destination and also holds the failures of
// a start. They need no running PostgreSQL. A reader keeps a position, which remains valid across one rotation, and
// the daemon keeps no state for it, so a slow reader costs nothing.
package logs
