package compare

import (
	"strings"

	"github.com/pgctl/pgctl/postgres/config"
)

// Class says whom a setting concerns.
type Class int

// The classes of settings.
const (
	Tuning   Class = iota // changes speed, limits or logging
	Behavior              // changes what statements do, or belongs to an extension or an application
	Local                 // belongs to the host, to replication or to the session, or pgctl manages it
)

// categorySamples has one parameter of each category of pg_settings that is not about tuning. The categories' own names
// change with the version, and are translated.
var categorySamples = map[string]Class{
	"search_path":             Behavior, // Client Connection Defaults
	"extra_float_digits":      Behavior,
	"local_preload_libraries": Behavior,
	"gin_fuzzy_search_limit":  Behavior,
	"array_nulls":             Behavior, // Version and Platform Compatibility
	"transform_null_equals":   Behavior,

	"data_directory":                  Local, // File Locations
	"port":                            Local, // Connections and Authentication
	"ssl":                             Local,
	"authentication_timeout":          Local,
	"log_destination":                 Local, // Where to Log
	"archive_mode":                    Local, // Archiving
	"max_wal_senders":                 Local, // Replication
	"hot_standby":                     Local,
	"max_logical_replication_workers": Local,
}

// unlikeTheirCategory has the parameters whose category would mislead.
var unlikeTheirCategory = map[string]Class{
	"max_prepared_transactions": Behavior, // these two turn features on
	"track_commit_timestamp":    Behavior,

	"default_transaction_read_only": Tuning, // it stops the writers for a cutover, so a copy must not have it
	"gin_pending_list_limit":        Tuning,
	"max_connections":               Tuning,

	"default_tablespace":         Local,
	"temp_tablespaces":           Local,
	"dynamic_library_path":       Local,
	"extension_control_path":     Local,
	"dynamic_shared_memory_type": Local,
	"jit_provider":               Local,
	"log_line_prefix":            Local,
	"max_stack_depth":            Local,
	"transaction_deferrable":     Local,
	"transaction_isolation":      Local,
	"transaction_read_only":      Local,
}

// classifier maps the categories of one server to their classes.
type classifier map[string]Class

func newClassifier(rows []settingRow) classifier {
	c := classifier{}
	for _, r := range rows {
		if class, isSample := categorySamples[r.Name]; isSample {
			c[r.Category] = class
		}
	}
	return c
}

func (c classifier) classify(r settingRow) Class {
	if class, found := unlikeTheirCategory[r.Name]; found {
		return class
	}

	switch {
	case r.Context == "internal", r.Source == "client", config.GuardedReason(r.Name) != "":
		return Local
	case strings.Contains(r.Name, "."):
		return Behavior
	case strings.HasPrefix(r.Name, "tcp_"): // their category depends on the version
		return Local
	case strings.HasPrefix(r.Name, "vacuum_"): // client defaults up to 17
		return Tuning
	}
	return c[r.Category]
}
