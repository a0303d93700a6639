package preflight

import (
	"encoding/json"
	"strconv"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/source"
)

// facts is what a host has found out about one member. Settings and lines of pg_hba.conf may hold secrets.
type facts struct {
	Directory  directory
	Server     server             // zero unless it is ready
	Appearance outcome.Appearance // likewise; without the passwords
	Patroni    *patroniFacts      // nil for a plain server
	Unit       unit
	Companions []companion
	Strangers  []string // those of companionPrograms that other OS users run, and that were ignored
	Dependents []string // active units that systemd stops with Unit, except those of Companions
	// FurtherAddresses are those on which the server listens, and that look like virtual IPs.
	FurtherAddresses []string
	// Environment has the names of the variables that the team has given to the postmaster.
	Environment []string

	// The daemon adds these.
	Barred    []string // paths that it needs, and that its sandbox hides or keeps read-only
	SocketDir string   // its own
	DataDir   string   // its own
}

// A member is a server of the cluster on its pgctl host.
type member struct {
	facts
	host  model.Host
	taken map[int]string // ports of the host, with the names of the clusters that have them
}

// String names the member in messages.
func (m *member) String() string {
	if m.Patroni != nil {
		return "member " + m.Patroni.Name
	}
	return "the server on " + m.host.Name
}

// directory describes a data directory, whether or not a server runs in it.
type directory struct {
	Path       string // without symbolic links
	Major      int
	ConfigFile string // empty if none was found
	WAL        string // where pg_wal leads, or "" if that is no link
	WALRoot    string // where pgctl could keep that, on the same mount

	Running    bool
	Standby    bool // it has standby.signal
	Restored   bool // it has yet to be recovered from a backup
	Recovered  bool // [Examiner.Recover] has started it
	OfPgctl    bool
	OfPatroni  bool     // one has started the server or, if none runs, has left its files
	Pools      []string // those on the same mount; "" is data_dir
	Mounts     []string // at or below Path
	FrailLinks []string // to WAL or tablespaces, which would not survive a rename
}

// ready reports whether a server runs in the directory and can be examined.
func (d *directory) ready() bool { return d.Running && (!d.Restored || d.Standby) }

// server describes a running PostgreSQL.
type server struct {
	source.Description

	SystemID       string
	Timeline       model.Timeline    // 0 for a standby that does not stream
	Current        map[string]string // the values of currentSettings, in their base units
	PublicSocket   bool              // the directory of one of its sockets is open to every OS user
	Addresses      []string          // listen_addresses, as IP addresses or "*"
	UnusableDirs   []string          // those of unix_socket_directories in which its OS user can create no socket
	PendingRestart []string          // parameters
	BadLines       []string          // of the configuration files
	ArchiveFails   bool
	Senders        []sender
	Slots          []slot
	HBA, Ident     []string
}

func (s *server) number(setting string) int {
	n, _ := strconv.Atoi(s.Current[setting])
	return n
}

func (s *server) isOn(setting string) bool { return config.IsOn(s.Current[setting]) }

// A sender streams physical WAL to one standby or tool.
type sender struct {
	Name                string // application_name
	Sync                bool
	FlushLag, ReplayLag int64 // in bytes
}

type slot struct {
	Name string
	model.Slot
	Active   bool
	Retained int64 // bytes of WAL
}

// A unit is a systemd service. Name is empty for a process that is the main process of none.
type unit struct{ Name, KillMode string }

// A companion is a running program that follows the cluster's keys in the DCS.
type companion struct {
	Program, Unit string
	VirtualIP     string // of vip-manager
}

// patroniFacts has a member's local configuration, and the documents of its API.
type patroniFacts struct {
	Scope, Name      string
	API              foreign.API
	Citus, Callbacks bool
	StuckWatchdog    bool   // it has armed one that cannot be disabled
	CtlError         string // why patronictl does not work

	Status  foreign.Status
	Cluster clusterDocument
	Config  dynamicConfig
}

func (p *patroniFacts) hasCallbacks() bool {
	return p.Callbacks || len(p.Config.PostgreSQL.Callbacks) > 0
}

// clusterDocument is the response to GET /cluster.
type clusterDocument struct {
	Members    []listedMember `json:"members"`
	Paused     bool           `json:"pause"`
	Switchover *struct{}      `json:"scheduled_switchover"`
}

type listedMember struct {
	Name string            `json:"name"`
	Role string            `json:"role"`
	URL  string            `json:"api_url"`
	Tags map[string]scalar `json:"tags"`
}

// listed returns the member's own entry in the cluster.
func (p *patroniFacts) listed() listedMember {
	for _, m := range p.Cluster.Members {
		if m.Name == p.Name {
			return m
		}
	}
	return listedMember{}
}

// dynamicConfig is the response to GET /config.
type dynamicConfig struct {
	SyncMode   scalar         `json:"synchronous_mode"`
	Strict     scalar         `json:"synchronous_mode_strict"`
	SyncNodes  scalar         `json:"synchronous_node_count"`
	MaximumLag scalar         `json:"maximum_lag_on_failover"`
	Slots      map[string]any `json:"slots"`
	Ignored    []ignoredSlot  `json:"ignore_slots"`
	PostgreSQL struct {
		Callbacks map[string]any `json:"callbacks"`
	} `json:"postgresql"`
}

// An ignoredSlot is one that Patroni neither creates nor drops.
type ignoredSlot struct {
	Name string `json:"name"`
}

// A scalar is a JSON value as text. Patroni takes true as well as "on", and 2 as well as "2".
type scalar string

// UnmarshalJSON implements json.Unmarshaler, and never fails.
func (s *scalar) UnmarshalJSON(text []byte) error {
	if json.Unmarshal(text, (*string)(s)) != nil {
		*s = scalar(text)
	}
	return nil
}

func (s scalar) isOn() bool { return config.IsOn(string(s)) }

func (s scalar) numberOr(fallback int) int {
	if n, err := strconv.Atoi(string(s)); err == nil {
		return n
	}
	return fallback
}
