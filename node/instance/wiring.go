package instance

import (
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/budget"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// env identifies the instance that a component works on. It is immutable.
type env struct {
	self        model.Instance
	pg          *control.Instance
	log         *slog.Logger
	now         func() time.Duration
	timetable   ha.Timetable
	budget      *budget.Budget // may be nil
	roles       *rolesVersion
	recordEvent func(model.Event)
	hooks       *Hooks
}

// components lists the parts of one instance while they are being connected. No part refers back to it.
type components struct {
	env
	state    *stateStore
	cluster  *clusterCache
	trial    *specTrial
	gate     *clientGate
	config   *configurator
	repairs  *repairReporter
	secrets  *secretWriter
	access   *accessKeeper
	dataDir  *dataDir
	startup  *startupTracker
	crashes  *crashReporter
	guard    *leaseGuard
	archiver *archiver
	slots    *slotManager
	logical  *logicalSlots
	senders  *senderMonitor
	diverged *divergedWAL
	observer *observer
	executor *executor
	space    *spaceKeeper
}

// openComponents loads the incarnation's state files, retires other incarnations and connects the components.
func openComponents(deps Deps, self model.Instance, cluster model.Cluster) (*components, error) {
	versions := deps.Versions()
	version := slices.IndexFunc(versions, func(v model.PostgresVersion) bool { return v.Major == cluster.Spec.Version })
	if version < 0 {
		return nil, model.Errorf(model.CodeUnavailable,
			"PostgreSQL %d is not installed on this host", cluster.Spec.Version).
			WithHint("install it, or add its directory to postgres_paths")
	}
	root, walRoot, err := deps.Disks.place(self.Name, &cluster)
	if err != nil {
		return nil, err
	}

	log := deps.Log.With("instance", self.Name, "incarnation", self.Incarnation)
	c := &components{cluster: &clusterCache{cluster: cluster}}
	processes := deps.processes(self.Name, c.cluster.resources)
	pg, err := control.New(control.Options{
		Data:        root,
		Name:        self.Name,
		Cluster:     self.Cluster,
		Incarnation: self.Incarnation,
		Version:     versions[version],
		SocketDir:   deps.SocketDir,
		Port:        cluster.Status.Port,
		OSUser:      deps.OSUser,
		Processes:   processes,
		Log:         log,
		User:        deps.userOf(&cluster),
		DiskProbes:  deps.DiskProbes,
		Stretch:     deps.Budget.Stretch,
		WALRoot:     walRoot,
		OtherPort:   cluster.Status.OtherPort,
		MoreSockets: func() []string { return c.cluster.spec().SocketDirs },
	})
	if err != nil {
		return nil, err
	}
	pg.HostCertificates = func() bool { return c.cluster.spec().HasHostCertificates() }
	pg.DataLink = func() string { return DataLink(deps.Disks.defaultRoot, c.cluster.get()) }
	if deps.Hooks.SourceGroups != nil {
		pg.Groups = func() []uint32 { return deps.Hooks.SourceGroups(c.cluster.get()) }
	}
	if err := reinstate(pg); err != nil {
		return nil, err
	}

	c.env = env{
		self:        self,
		pg:          pg,
		log:         log,
		now:         deps.Clock,
		timetable:   ha.TimetableOf(self.Incarnation),
		budget:      deps.Budget,
		roles:       &rolesVersion{read: pg.RolesVersion},
		recordEvent: deps.RecordEvent,
		hooks:       &deps.Hooks,
	}
	c.repairs = &repairReporter{env: c.env}
	pg.OnRepair = c.repairs.add

	if err := pg.ProtectState(); err != nil {
		log.Warn("failed to take the state files away from PostgreSQL's OS user", "error", err)
	}
	c.state, err = loadStateStore(stateDir(pg.Dir()), self)
	if err != nil {
		return nil, err
	}
	pid, _, _, running := processes.Find(pg.PGData())
	c.trial, err = loadSpecTrial(stateDir(pg.Dir()), pid)
	if err != nil {
		return nil, err
	}
	if owner := c.state.snapshot().local.Incarnation; owner != "" && owner != self.Incarnation {
		return nil, model.Errorf(model.CodeRefused, "%s belongs to incarnation %s", pg.Dir(), owner)
	}
	if !running {
		if err := c.state.markCold(); err != nil {
			log.Warn("failed to record that PostgreSQL was found stopped", "error", err)
		}
	}

	if err := retireOtherIncarnations(c.env, &cluster, deps.Leadership); err != nil {
		return nil, err
	}
	if len(cluster.Status.Replaced) > 0 && deps.Hooks.OnUnarchived != nil {
		deps.Hooks.OnUnarchived() // see keepReplacedWAL
	}

	if err := moveIn(c.env, c.state, &cluster); err != nil {
		return nil, err
	}

	c.connect(deps)
	c.connectSpace(deps)
	return c, nil
}

// DataLink returns the path by which the team's backup tool finds the data of any instance of c, or "".
func DataLink(dataDir string, c *model.Cluster) string {
	if c.Spec.ArchiveCommand == "" {
		return ""
	}
	return filepath.Join(dataDir, "pgdata", c.Name)
}

func (c *components) connect(deps Deps) {
	c.gate = &clientGate{ports: deps.Gate, state: c.state, cluster: c.cluster, cloneAddresses: c.hooks.CloneAddresses}
	c.config = &configurator{
		env:        c.env,
		state:      c.state,
		cluster:    c.cluster,
		trial:      c.trial,
		gate:       c.gate,
		listen:     deps.Address,
		socketDir:  c.pg.Sockets(),
		daemonUser: deps.DaemonUser,
	}
	if !c.pg.Version.LacksLZ4 {
		c.config.allHaveLZ4 = deps.AllHaveLZ4
	}

	c.secrets = &secretWriter{
		env:        c.env,
		passwords:  deps.Passwords,
		tls:        deps.TLS,
		clientCA:   deps.ClientCA,
		accepts:    map[string]bool{},
		prepareTLS: deps.PrepareTLS,
		ldap:       &ldapKeeper{env: c.env, cluster: c.cluster},
	}
	c.access = &accessKeeper{env: c.env, secrets: c.secrets, repairs: c.repairs}

	c.dataDir = &dataDir{env: c.env, defaultRoot: deps.Disks.defaultRoot}
	c.crashes = &crashReporter{env: c.env}
	c.startup = &startupTracker{env: c.env}
	c.guard = &leaseGuard{env: c.env, host: deps.Guard}
	c.archiver = &archiver{env: c.env}
	c.slots = &slotManager{env: c.env, state: c.state, liveStatus: deps.LiveStatus, archiver: c.archiver}
	c.senders = &senderMonitor{env: c.env}
	c.logical = &logicalSlots{
		env:      c.env,
		state:    c.state,
		config:   c.config,
		apply:    deps.Apply,
		restarts: map[string]slotRestarts{},
	}
	consumers := &consumerGuard{env: c.env, apply: deps.Apply, liveStatus: deps.LiveStatus}
	c.diverged = &divergedWAL{env: c.env, cluster: c.cluster, consumers: consumers}

	activity := &activityTracker{env: c.env, watch: c.pg.NewWatch()}
	c.observer = &observer{
		env:        c.env,
		state:      c.state,
		cluster:    c.cluster,
		trial:      c.trial,
		dataDir:    c.dataDir,
		startup:    c.startup,
		guard:      c.guard,
		archiver:   c.archiver,
		senders:    c.senders,
		diverged:   c.diverged,
		activity:   activity,
		crashes:    c.crashes,
		headroom:   newHeadroomMonitor(c, activity),
		dirSync:    startDirSync(c.log, c.pg.Dir(), c.pg.PGData()),
		collations: newCollationKeeper(c.env, deps.LiveStatus),
	}
	c.observer.admission = &admissionMonitor{env: c.env, cluster: c.cluster, activity: activity}
	c.observer.readiness = &readinessKeeper{
		env: c.env, cluster: c.cluster, address: deps.Address, liveStatus: deps.LiveStatus,
	}

	bootstrap := &bootstrapSteps{
		env:        c.env,
		state:      c.state,
		secrets:    c.secrets,
		dataDir:    c.dataDir,
		diverged:   c.diverged,
		versions:   deps.Versions,
		apply:      deps.Apply,
		liveStatus: deps.LiveStatus,
	}
	following := &followingSteps{
		env:       c.env,
		state:     c.state,
		config:    c.config,
		startup:   c.startup,
		bootstrap: bootstrap,
	}
	c.observer.source = &sourceWatcher{followingSteps: following}

	outbox := &outbox{env: c.env, state: c.state, cluster: c.cluster}
	c.executor = &executor{
		following: following,
		pg:        c.pg,
		startup:   c.startup,
		slots:     c.slots,
		guard:     c.guard,
		bootstrap: bootstrap,
		access:    c.access,
		starter: &startSteps{
			env:       c.env,
			crashes:   c.crashes,
			state:     c.state,
			config:    c.config,
			trial:     c.trial,
			secrets:   c.secrets,
			dataDir:   c.dataDir,
			startup:   c.startup,
			bootstrap: bootstrap,
			access:    c.access,
			outbox:    outbox,
			slots:     c.logical,
		},
		stopper: &stopSteps{
			env:        c.env,
			state:      c.state,
			config:     c.config,
			guard:      c.guard,
			gate:       c.gate,
			outbox:     outbox,
			leadership: deps.Leadership,
		},
		standby: &standbySteps{
			env:      c.env,
			state:    c.state,
			config:   c.config,
			startup:  c.startup,
			diverged: c.diverged,
			secrets:  c.secrets,
			activity: c.observer.activity,
		},
		primary: &primarySteps{
			env:          c.env,
			state:        c.state,
			cluster:      c.cluster,
			config:       c.config,
			guard:        c.guard,
			archiver:     c.archiver,
			access:       c.access,
			confirmEpoch: deps.ConfirmEpoch,
			consumers:    consumers,
			secrets:      c.secrets,
			changeIndex:  deps.Changed,
		},
	}
}

func (c *components) connectSpace(deps Deps) {
	trimmer := &walTrimmer{
		env:        c.env,
		state:      c.state,
		activity:   c.observer.activity,
		archiver:   c.archiver,
		slots:      c.slots,
		leadership: deps.Leadership,
	}
	c.space = &spaceKeeper{env: c.env, config: c.config, activity: c.observer.activity, trimmer: trimmer}
	sizes := deps.Disks.measureSizes(c.self.Name, c.pg.Data, c.pg.WALRoot)
	c.space.current = spaceState{sizes: sizes, loadedSizes: sizes}
	c.config.space = c.space
	c.observer.space = c.space
	c.executor.space = c.space
}

func newManager(deps Deps, c *components) *manager {
	c.space.start(deps.Reserves, c.cluster.get().IsThin([]model.Instance{c.self}))
	return &manager{
		pg:         c.pg,
		cluster:    c.cluster,
		state:      c.state,
		gate:       c.gate,
		observer:   c.observer,
		executor:   c.executor,
		config:     c.config,
		prober:     &prober{env: c.env, space: c.space, state: c.state, admission: c.observer.admission},
		space:      c.space,
		roles:      c.roles,
		ordered:    orderedReconcilers(deps, c),
		background: newBackgroundRunner(c.env, backgroundReconcilers(deps, c)),
	}
}
