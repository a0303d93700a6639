package instance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/internal/planted"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
)

// Deps are what an instance needs of its daemon.
type Deps struct {
	Host       string
	Address    string // of this host's Postgres instances
	Disks      Disks
	SocketDir  string
	OSUser     string
	DaemonUser string
	Clock      func() time.Duration
	// Passwords of a cluster's roles, the replication role's among them.
	Passwords func(ctx context.Context, cluster string) (map[string]string, error)
	TLS       func() (cert, key, ca []byte, err error)
	// ConfirmEpoch fails unless the store, read linearizably, still has the life lead that epoch.
	ConfirmEpoch func(ctx context.Context, cluster string, incarnation model.Incarnation, epoch model.Epoch) error
	LiveStatus   func(cluster string) []api.Live // the last words about a cluster's instances
	RecordEvent  func(model.Event)
	// Changed is when the local copy of the store last learned of a change of a cluster, its passwords included.
	Changed func(cluster string) uint64
	// Leadership is what the local copy of the store has of a cluster's.
	Leadership func(cluster string) (model.Leadership, bool)
	Guard      *Guard // nil: no guard is wanted
	Units      bool   // servers are started as units of systemd
	Gate       gatekeeper
	Versions   func() []model.PostgresVersion // of this host
	Log        *slog.Logger
}

// runtimeConfig is how an instance is configured at present, apart from its declaration. It is on disk
// before it is in force, so that a restarted daemon knows.
type runtimeConfig struct {
	Names     string        `json:"names"`
	Lax       bool          `json:"lax,omitempty"` // commits were not seen to wait since the names were empty
	Upstream  *upstream     `json:"upstream,omitempty"`
	Open      bool          `json:"open,omitempty"`
	Leads     bool          `json:"leads,omitempty"` // it was opened as the leader: what it writes is the cluster's log
	ReplayNow bool          `json:"replayNow,omitempty"`
	Hurry     bool          `json:"hurry,omitempty"`     // it was chosen to lead: no delay any more
	CopySlots bool          `json:"copySlots,omitempty"` // it copies its leader's failover slots
	Started   bool          `json:"started,omitempty"`   // it was started and not told to stop since
	Promoted  *ha.Promotion `json:"promoted,omitempty"`
}

type upstream struct {
	Host string `json:"host"`
	Port int    `json:"port"`
	Name string `json:"name"`
	// Restore is the log that it may take from the archive meanwhile; nil: none.
	Restore model.TimelineHistory `json:"restore,omitempty"`
}

// localServer carries the node's steps out on one PostgreSQL instance.
type localServer struct {
	deps Deps
	self model.Instance
	pg   *control.Instance
	keep string // how much log absent members may hold
	log  *slog.Logger

	inherited *dirSync // the last daemon may have been killed between a rename and the sync of its folder

	begun    atomic.Bool                    // a standby was started and not seen running since
	expelled atomic.Pointer[control.Sender] // who streamed under a member's name since the last upkeep

	notes sync.Mutex // held while the agent's notes are written: none may be lost
	files sync.Mutex // held from a look at the posture until the files show it: nobody writes an older one again

	mu            sync.Mutex // guards what follows; never held while Postgres is asked
	local         ha.Local
	runtimeConfig runtimeConfig
	cluster       model.Cluster
	accepted      *model.ClusterSpec // the last declaration that the server has read
	whole         *model.ClusterSpec // the last one that was in force as a whole
	trial         trial              // of the present one
	members       []string           // addresses of the hosts of the cluster
	ready         bool               // the data directory was checked
	confirmed     *ha.Confirmation
	pid           int // the postmaster that confirmed
	promoted      int // the postmaster that was promoted
	stopped       *ha.Stopped
	downSince     time.Duration
	primaryEnd    model.LSN // of the upstream, as last heard
	oldest        model.LSN // of a primary: it has its log from here on
	oldestAt      time.Duration
	copied        uint64 // bytes of a copy under way
	copyBegan     time.Duration
	toCopy        uint64 // bytes that it will have; 0 when none is under way
	moved         uint64 // bytes that a recovery or a rewind has moved
	movedAt       time.Duration
	waits         waits
	startup       control.Startup
	unasked       endOfLog
	alone         int  // the postmaster that was started without upstream, and has got none since
	atEnd         int  // looks in a row that saw the end of local WAL
	inPlace       bool // what is pending only a restart in place brings about
	senders       int  // at the last look
	written       namesInFiles
	repaired      []string // what was put right in the files since the last upkeep
	settled       control.ControlData
	archive       archiving
	pending       []string
	missorted     []string // databases whose text this host sorts in another way than the one where their indexes were made
	holds         string   // of a leader: the slot that keeps VACUUM from removing old rows
	applied       uint64   // revision of the declaration that Tend has carried out
	tended        tended
	gated         string        // what the gate was told last
	guardedAt     time.Duration // when the guard last answered; 0: it was not looked for yet
}

// Open opens an assigned life. Other lives of the instance are stopped and kept beside.
func Open(around Deps, i model.Instance, cluster model.Cluster) (node.LocalServer, error) {
	versions := around.Versions()
	version := slices.IndexFunc(versions, func(v model.PostgresVersion) bool { return v.Major == cluster.Spec.Version })
	if version < 0 {
		return nil, model.Errorf(model.CodeUnavailable, "this host has no PostgreSQL %d", cluster.Spec.Version).
			WithHint("install it, or name its folder in postgres_paths")
	}
	data, err := around.Disks.of(i.Name, cluster.Spec.Pool)
	if err != nil {
		return nil, err
	}
	log := around.Log.With("instance", i.Name, "life", i.Incarnation)
	s := &localServer{deps: around, self: i, keep: keptFor(data), log: log, cluster: cluster, runtimeConfig: runtimeConfig{Names: config.Nobody}}
	pg, err := control.New(control.Options{
		Data: data, Name: i.Name, Cluster: i.Cluster, Incarnation: i.Incarnation, Version: versions[version],
		SocketDir: around.SocketDir, Port: cluster.Port, OSUser: around.OSUser, Processes: s.processes(), Log: log,
	})
	if err != nil {
		return nil, err
	}
	s.pg = pg
	pg.Repaired = func(what string) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.repaired = append(s.repaired, what)
	}
	if err := s.load("state.json", &s.local); err != nil {
		return nil, err
	}
	if err := s.load("posture.json", &s.runtimeConfig); err != nil {
		return nil, err
	}
	if err := s.load("declaration.json", &s.accepted); err != nil {
		return nil, err
	}
	if err := s.load("settled.json", &s.whole); err != nil {
		return nil, err
	}
	if err := s.load("refused.json", &s.trial.refused); err != nil {
		return nil, err
	}
	if s.local.Incarnation != "" && s.local.Incarnation != i.Incarnation {
		return nil, model.Errorf(model.CodeRefused, "%s belongs to life %s", pg.Dir(), s.local.Incarnation)
	}
	if planted.PromiseForgotten.On() {
		s.local.Promise = 0
	}
	if err := s.setAside(); err != nil {
		return nil, err
	}
	s.inherited = beginSync(log, pg.Dir(), pg.PGData())
	return s, nil
}

// keptFor is how much log absent members may hold on the disk of a folder: an eighth of it, 64 GB at most. They must
// not fill it, since the leader would stop for their sake.
func keptFor(dir string) string {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		return "" // the usual
	}
	return fmt.Sprintf("%dMB", min(64<<30, disk.Blocks*uint64(disk.Bsize)/8)>>20)
}

// load reads one of the life's files; nothing when it is not there.
func (s *localServer) load(name string, into any) error {
	path := filepath.Join(s.pg.Dir(), name)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return model.Errorf(model.CodeRefused, "cannot read %s: %v", path, err).
			WithHint("what this instance pledged is unknown; remove the instance's folder only if its data may go")
	}
	return nil
}

// save writes one of the life's files so that it survives a power loss.
func (s *localServer) save(name string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}
	return control.WriteDurable(filepath.Join(s.pg.Dir(), name), append(text, '\n'))
}

// noteLocal changes what the agent keeps of this life; it is on disk when it returns.
func (s *localServer) noteLocal(change func(*ha.Local)) error {
	s.notes.Lock()
	defer s.notes.Unlock()
	s.mu.Lock()
	was := s.local
	s.mu.Unlock()
	next := was
	next.Format, next.Cluster, next.Instance, next.Incarnation = 1, s.self.Cluster, s.self.Name, s.self.Incarnation
	change(&next)
	if reflect.DeepEqual(next, was) {
		return nil
	}
	if err := s.save("state.json", next); err != nil {
		return err
	}
	s.mu.Lock()
	s.local = next
	s.mu.Unlock()
	return nil
}

// assume takes a posture: on disk, in the server's files, and in force when it runs. Without a change it only sees to the
// latter two, which may have come to nothing when it was taken.
func (s *localServer) assume(ctx context.Context, change func(*runtimeConfig)) error {
	s.files.Lock()
	defer s.files.Unlock()
	if change != nil {
		if err := s.resolve(change); err != nil {
			return err
		}
	}
	defer s.turnAway(false)
	changed, refused, err := s.apply(ctx)
	if refused != nil {
		s.log.Warn("the declaration is refused; the one before stays", "error", refused)
	}
	if err != nil || changed {
		return err
	}
	if read, err := s.pg.HasRead(ctx); err != nil || read {
		return nil // a server that cannot be asked is looked at again before anything rests on its settings
	}
	return s.pg.Reload(ctx) // a former daemon wrote the files and was killed before it said so
}

// noteRuntimeConfig changes what a posture says that the files do not show.
func (s *localServer) noteRuntimeConfig(change func(*runtimeConfig)) error {
	s.files.Lock()
	defer s.files.Unlock()
	return s.resolve(change)
}

// resolve puts a posture on disk before it counts. The caller holds files.
func (s *localServer) resolve(change func(*runtimeConfig)) error {
	s.mu.Lock()
	next := s.runtimeConfig
	s.mu.Unlock()
	change(&next)
	if err := s.save("posture.json", next); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runtimeConfig = next
	return nil
}

func (s *localServer) render(spec model.ClusterSpec) (config.Files, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	settings := config.Settings{
		Major: spec.Version, Instance: s.self.Name, Listen: s.deps.Address, Port: s.cluster.Port,
		SocketDir: s.deps.SocketDir, TLS: s.pg.TLS(), Parameters: spec.Parameters,
		SyncNames: s.runtimeConfig.Names, Open: s.runtimeConfig.Open, ReplayNow: s.runtimeConfig.ReplayNow, Hurry: s.runtimeConfig.Hurry,
		ReplayDelay: s.delay(spec), SlotWALKeep: s.keep, CopySlots: s.runtimeConfig.CopySlots,
		Members: s.members, HBA: spec.HBA, AllowedSources: spec.AllowedSources, DaemonUser: s.deps.DaemonUser,
	}
	settings.Segment, _ = strconv.Atoi(spec.InitDB["wal-segsize"]) // what is no number, initdb refused
	if _, err := os.Stat(filepath.Join(s.pg.PGData(), "standby.signal")); err == nil {
		data, err := s.pg.ControlData(context.Background())
		if err != nil {
			return config.Files{}, err
		}
		settings.AtLeast = data.Primary // with less it would stop replaying
		if planted.StrayOpen.On() {
			settings.SyncNames = ""
		}
	}
	if err := s.archiveSettings(&settings, spec.Archive.Dir); err != nil {
		return config.Files{}, err
	}
	if up := s.runtimeConfig.Upstream; up != nil {
		settings.PrimaryConninfo = config.Conninfo(s.pg.Upstream(up.Host, up.Port, up.Name))
		if !planted.MemberTwice.On() {
			settings.PrimarySlot = s.self.Incarnation.Slot()
		}
	}
	return config.Render(settings)
}

// delay is by how much this instance replays later. One that an operator has lead in spite of it does not.
func (s *localServer) delay(spec model.ClusterSpec) time.Duration {
	if s.runtimeConfig.Promoted != nil || s.runtimeConfig.Hurry {
		return 0
	}
	return spec.Tags[s.self.Name].Delay
}

// know takes over what a task says about the cluster.
func (s *localServer) know(task node.Task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if task.Cluster.Name != "" {
		s.cluster = task.Cluster
	}
	if len(task.Hosts) == 0 {
		return
	}
	s.members = s.members[:0:0]
	for _, h := range task.Hosts {
		s.members = append(s.members, h.Address)
		if ip := net.ParseIP(h.Address); ip != nil && ip.IsLoopback() {
			s.members = append(s.members, "127.0.0.1") // where connections on loopback come from
		}
	}
	slices.Sort(s.members)
	s.members = slices.Compact(s.members)
}

// Close ends the agent's sessions. Postgres goes on.
func (s *localServer) Close() error {
	s.deps.Gate.Admit(s.pg.Port) // it may be given to another instance
	s.inherited.end()
	return s.pg.Close()
}
