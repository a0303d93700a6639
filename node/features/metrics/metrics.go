// Package metrics serves Prometheus metrics. Every daemon reports on itself and its instances, and the Raft leader
// also on all clusters and hosts. A scrape reads only memory; it never waits for PostgreSQL or another daemon.
//
// A value that is unknown has no series. The alert rules and the dashboard in packaging/ depend on the names.
package metrics

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/autovacuum"
	"github.com/pgctl/pgctl/node/features/whatif"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// Components are the components with metrics that a feature.Env lacks.
type Components struct {
	Version  string        // of pgctl
	Identity *pki.Identity // if nil, only the Go runtime and the process are reported
	Scrapes  *Scrapes      // is told of each request

	RaftLeader       func() (name, address string)
	Controllers      func() map[string]service.Stats // by name
	Statuses         func(server.View) []api.ClusterStatus
	Installation     func(*fsm.State) api.InstallationStatus
	Recount          func(instance string) (autovacuum.Progress, bool)
	Risks            func(*fsm.State) map[string]whatif.Risks // by cluster
	SnapshotFailures func() int
	Volumes          func(instance string) []model.VolumeUsage
	MissingClients   func(cluster, instance string) int
	Poolers          func() []api.PoolerUse
}

// exporter serves the metrics of a daemon.
type exporter struct {
	feature.Env
	Components
}

// routes returns the route GET /metrics. A caller that is restricted to a team sees only its clusters.
func routes(s exporter) []server.Route {
	return []server.Route{{Method: "GET", Path: "/metrics", Role: model.Metrics, Handler: s.serve, Doc: server.Doc{
		ID: "getMetrics", Summary: "Get the Prometheus metrics of this daemon and its instances",
		Response:    server.Media{"text/plain": "Prometheus text format"},
		Description: "Also served as /metrics, without the version prefix.",
	}}}
}

// atRoot serves the route at Prometheus's default path, /metrics, by passing the request on to the API.
func atRoot(apiHandler http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Path = api.Prefix + "/metrics"
		apiHandler.ServeHTTP(w, r)
	})
}

func (s exporter) serve(w http.ResponseWriter, r *http.Request) error {
	s.Scrapes.record(r)

	b := &batch{}
	if s.Identity != nil {
		s.addDaemon(b)
		s.addInstances(b, server.CallerFrom(r.Context()))
		s.addPoolers(b, server.CallerFrom(r.Context()))
	}
	if s.Identity != nil && s.Store.IsLeader() {
		view, err := server.CurrentView(r.Context(), false)
		if err != nil {
			return err
		}
		s.addInstallation(b, s.Statuses(view))
		if server.CallerFrom(r.Context()).Team == "" {
			addInstallationProblems(b, s.Installation(view.State).Problems)
		}
		addDisks(b, view.State, server.CallerFrom(r.Context()))
		addWebhooks(b, view.State, server.CallerFrom(r.Context()))
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(b, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	// One bad series, such as two standbys with the same name, must not hide the others.
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
	return nil
}

func (s exporter) addDaemon(b *batch) {
	state := s.Store.State()
	b.gauge("build_info", "Always 1.", 1, labels{"host": s.Config.Name, "version": s.Version})
	b.gauge("raft_applied_index", "Index of the local copy of the state.", float64(state.Index()), nil)
	b.gauge("raft_state_age_seconds", "Time since the local state was known to be current.", s.Store.Age().Seconds(), nil)
	b.gauge("raft_is_leader", "Whether this daemon is the Raft leader.", flag(s.Store.IsLeader()), nil)
	if leader, _ := s.RaftLeader(); s.Config.Cluster.Server {
		b.gauge("raft_has_leader", "Whether this Raft server knows a leader.", flag(leader != ""), nil)
	}

	running, queued := s.Jobs.Counts()
	for name, n := range map[string]int{"running": running, "queued": queued} {
		b.gauge("jobs", "Runs of initdb, base backups and rewinds on this host.", float64(n), labels{"state": name})
	}
	for name, stats := range s.Controllers() {
		l := labels{"controller": name}
		b.counter("controller_runs_total", "Reconciliations that have ended.", float64(stats.Runs), l)
		b.counter("controller_errors_total", "Reconciliations that have failed or panicked.", float64(stats.Errors), l)
		b.gauge("controller_failing", "Keys, such as clusters, that keep failing.", float64(stats.Failing), l)
	}

	certificates := map[string]*x509.Certificate{"host": s.Identity.Leaf()}
	for _, root := range s.Identity.CACertificates() {
		if other := certificates["root_ca"]; other == nil || root.NotAfter.After(other.NotAfter) {
			certificates["root_ca"] = root
		}
	}
	ca, _ := state.CA() // only servers have it
	if block, _ := pem.Decode(ca.Certificate); block != nil {
		if intermediate, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates["intermediate_ca"] = intermediate
		}
	}

	for name, c := range certificates {
		b.gauge("certificate_expiry_timestamp_seconds", "End of a certificate's validity.", float64(c.NotAfter.Unix()),
			labels{"certificate": name})
	}
}

func (s exporter) addInstallation(b *batch, statuses []api.ClusterStatus) {
	state := s.Store.State()
	for host, status := range s.HostStatus() {
		b.gauge("host_heartbeat_age_seconds", "Time since a host's last heartbeat.", status.Age.Seconds(),
			labels{"host": host})
		b.gauge("host_state", "1 for the state that pgctl host list reports.", 1,
			labels{"host": host, "state": string(status.State)})
		b.gauge("host_disk_fault", "1 if a disk of the host has stalled or failed.", flag(len(status.DiskFaults) > 0),
			labels{"host": host})
	}

	b.gauge("snapshot_failures", "Attempts in a row that failed to save the state to snapshot_repository.",
		float64(s.SnapshotFailures()), nil)
	if saved := state.Snapshots().Saved; !saved.IsZero() {
		b.gauge("snapshot_timestamp_seconds", "When the newest snapshot was saved.", float64(saved.Unix()), nil)
	}
	if kit := state.Kit(); !kit.Written.IsZero() {
		b.gauge("recovery_kit_outdated", "1 if the last recovery kit lacks something.", flag(len(kit.Lacks) > 0), nil)
	}
	addRooms(b, state)

	risks := s.Risks(state)
	for _, status := range statuses {
		cluster, _ := state.Cluster(status.Name)
		l := labels{"cluster": status.Name, "team": cluster.Team}
		for _, level := range api.Levels {
			b.gauge("cluster_health", "1 for the health that pgctl status reports, 0 for the others.",
				flag(status.Health == level), l.with("health", string(level)))
		}

		if class := cluster.Spec.Class; class != "" {
			b.gauge("cluster_class", "1, with the class of the cluster, for joins.", 1, l.with("class", class))
		}
		addProblems(b, status.Problems, l)
		addRisks(b, state, &cluster, risks, l)
		addBackups(b, cluster.Repository(model.FirstRepository), status.Windows, l)
		addRestoreTime(b, status.RestoreTime, cluster.Spec.Backup.MaxRestoreTime, l)
		if second := cluster.Repository(model.SecondRepository); second.Spec.Enabled() {
			addBackups(b, second, status.SecondWindows, l.with("repository", "second"))
			addRestoreTime(b, status.SecondRestoreTime, 0, l.with("repository", "second"))
		}
		addScrubs(b, state, &cluster, l)
		addWarmth(b, s.LiveStatus(status.Name), l)
		addSlots(b, status.Slots, l)
		addCollations(b, &status, l)
		addMigration(b, cluster.Status.Migration, l)
		addPubSub(b, status.PubSub, l)
		addOperations(b, state.Operations(status.Name), l)
		addMaintenance(b, status.Maintenance, l)
		b.gauge("cluster_volume_errors", "Instances with a volume that cannot be created, mounted or grown.",
			float64(len(cluster.Status.Volumes.Errors)), l)

		leadership, _ := state.Leadership(status.Name)
		var last model.TimelineRecord
		promotions := leadership.PrunedPromotions
		for _, record := range leadership.History {
			if record.IsPromotion() {
				last = record
				promotions++
			}
		}
		b.counter("cluster_promotions_total", "Completed failovers and switchovers.", float64(promotions), l)
		if promotions > 0 {
			b.gauge("cluster_last_promotion_timestamp_seconds", "Time of the last failover or switchover.",
				float64(last.At.Unix()), l)
			b.gauge("cluster_last_promotion_duration_seconds", "Duration of the last failover or switchover.",
				last.Durations.Total().Seconds(), l)
		}
	}
}

const problemsHelp = "Problems that pgctl status reports; a code without any has no series."

func addProblems(b *batch, problems []api.Problem, l labels) {
	counts := map[model.ProblemCode]int{}
	worst := map[model.ProblemCode]model.Severity{}
	for _, p := range problems {
		counts[p.Code]++
		worst[p.Code] = cmp.Or(worst[p.Code], p.Severity)
	}

	for code, n := range counts {
		b.gauge("cluster_problems", problemsHelp, float64(n),
			l.with("code", string(code)).with("severity", worst[code].AlertLabel()))
	}
}

func addInstallationProblems(b *batch, problems []api.Problem) {
	type series struct{ code, severity, subject string }
	counts := map[series]int{}
	for _, p := range problems {
		counts[series{string(p.Code), p.Severity.AlertLabel(), cmp.Or(p.Subject, p.Host)}]++
	}

	for s, n := range counts {
		b.gauge("installation_problems", problemsHelp, float64(n),
			labels{"code": s.code, "severity": s.severity, "subject": s.subject})
	}
}

// addRisks omits the losses that a cluster is not laid out to survive.
func addRisks(b *batch, state *fsm.State, c *model.Cluster, all map[string]whatif.Risks, l labels) {
	const help = "1 if losing one host, or one data center, would leave the cluster without writes; see pgctl whatif."
	risks, known := all[c.Name]
	if !known || c.Spec.Instances < 2 {
		return
	}
	b.gauge("cluster_at_risk", help, flag(risks.Host), l.with("loss", "host"))

	centers := map[string]bool{}
	for i := range state.Instances(c.Name) {
		h, _ := state.Host(i.Host)
		centers[h.DataCenter] = true
	}
	if len(centers) > 1 {
		b.gauge("cluster_at_risk", help, flag(risks.DataCenter), l.with("loss", "data_center"))
	}
}

func addScrubs(b *batch, state *fsm.State, c *model.Cluster, l labels) {
	damaged := 0.0
	oldest := time.Now()
	for i := range state.Instances(c.Name) {
		if last := cmp.Or(i.LastScrub().Finished, c.Status.Created); last.Before(oldest) {
			oldest = last
		}
		damaged += flag(i.Damaged())
	}
	b.gauge("cluster_damaged_instances", "Instances with invalid pages or read errors.", damaged, l)
	b.gauge("cluster_oldest_scrub_timestamp_seconds",
		"Earliest of the instances' last scrubs; the cluster's creation stands for none.", float64(oldest.Unix()), l)
}

func addWarmth(b *batch, instances []api.LiveStatus, l labels) {
	for _, live := range instances {
		if w := live.Warmth; w.State != "" {
			l := l.with("pg_instance", live.Instance)
			b.gauge("cluster_prewarm_hot_bytes", "Hot blocks of the primary.", float64(w.HotBytes), l)
			b.gauge("cluster_prewarm_cached_bytes", "Those that a standby has in memory.", float64(w.CachedBytes), l)
		}
	}
}

func addCollations(b *batch, status *api.ClusterStatus, l labels) {
	for _, s := range status.Collations {
		role := api.RoleStandby
		if s.Instance == status.Primary {
			role = api.RolePrimary
		}
		l := l.with("pg_instance", s.Instance).with("role", string(role))
		b.gauge("cluster_collation_mismatch", "1 for an instance with other collation versions than the indexes.", 1, l)
		b.gauge("cluster_collation_indexes_to_rebuild", "Indexes that are known to need a rebuild on such an instance.",
			float64(s.Rebuild), l)
	}
}

func addPubSub(b *batch, all []model.PubSubReport, l labels) {
	for _, r := range all {
		active := flag(r.State == model.PubSubActive)
		l := l.with(string(r.Kind), r.Name)
		if r.Kind == model.KindPublication {
			b.gauge("cluster_publication_active", "Whether a declared publication has all its tables.", active, l)
			continue
		}
		b.gauge("cluster_subscription_active", "Whether a declared subscription applies changes to all tables.", active, l)
		if r.HasLag() {
			b.gauge("cluster_subscription_lag_bytes", "WAL that a subscription has yet to confirm.", float64(r.Lag), l)
		}
	}
}

func addSlots(b *batch, all []api.SlotStatus, l labels) {
	for _, s := range all {
		l := l.with("slot", s.Name)
		b.gauge("cluster_slot_broken", "Whether a logical slot is lost or invalidated, or its consumer may have a gap.",
			flag(s.Gap != "" || s.State == model.SlotMissing || s.State == model.SlotInvalidated), l)
		b.gauge("cluster_slot_copies", "Standbys that protect a logical slot.", float64(len(s.ProtectedOn)), l)
		if s.State == model.SlotUsable {
			b.gauge("cluster_slot_lag_bytes", "WAL that the consumer of a logical slot has yet to confirm.", float64(s.Lag), l)
			b.gauge("cluster_slot_retained_bytes", "WAL that a logical slot keeps on the primary.", float64(s.Retained), l)
		}
	}
}

func addMigration(b *batch, m *model.Migration, l labels) {
	if m == nil {
		return
	}
	l = l.with("kind", string(m.Kind))
	b.gauge("cluster_migration_following", "Whether the subscriber of a migration applies changes.",
		flag(m.Status.Streaming), l)
	if m.Status.Streaming {
		b.gauge("cluster_migration_lag_bytes", "WAL that it has yet to confirm, in whole MiB.", float64(m.Status.Lag), l)
	}
	if r := m.Rehearsal; r != nil {
		b.gauge("cluster_migration_differences", "Differences that the last rehearsal of the cutover has found.",
			float64(len(r.Differences)+r.More), l)
		b.gauge("cluster_migration_pause_seconds", "The pause of writes that it predicts.", r.PauseSeconds, l)
	}
}

func addOperations(b *batch, all []model.Operation, l labels) {
	active := map[model.OperationKind]int{}
	for _, op := range all {
		if op.Active() {
			active[op.Kind]++
		}
	}
	for kind, n := range active {
		b.gauge("cluster_operations", "Operations that are pending or running.", float64(n), l.with("kind", string(kind)))
	}
}

func addMaintenance(b *batch, m *api.MaintenanceStatus, l labels) {
	if m == nil {
		return
	}
	for state, applies := range map[string]bool{
		"window": m.WaitsFor(model.WaitWindow), "workers": m.WaitsFor(model.WaitWorkers),
		"held": m.WaitsFor(model.WaitFailure), "running": m.Running, "failed": m.Failure != "",
	} {
		b.gauge("cluster_maintenance", "Whether planned work waits for a window or workers, is held, running or failed.",
			flag(applies), l.with("state", state))
	}
	if !m.Open {
		b.gauge("cluster_next_window_timestamp_seconds", "Start of the next maintenance window, while none is open.",
			float64(m.NextWindow.Unix()), l)
	}
}

func addFileChecks(b *batch, files model.FileChecks, l labels) {
	if files.At.IsZero() {
		return
	}
	packs := files.Packs
	for verdict, n := range map[string]int{
		"unproven": packs.Unproven, "proven": packs.Proven, "repaired": packs.Repaired, "bad": packs.Bad,
	} {
		b.gauge("cluster_backup_packs", "Packs that are unproven, proven, repaired or bad.", float64(n),
			l.with("verdict", verdict))
	}
	b.gauge("cluster_read_back_timestamp_seconds", "Time since which every file in the repository was read or is new.",
		float64(files.Since.Unix()), l)
}

func addRestoreTime(b *batch, predicted model.RestoreTime, goal time.Duration, l labels) {
	if goal > 0 {
		b.gauge("cluster_max_restore_time_seconds", "Time that a restore of the latest data may take.", goal.Seconds(), l)
	}
	if predicted.Seconds > 0 {
		b.gauge("cluster_restore_time_seconds", "Predicted time for a restore of the latest data.", predicted.Seconds, l)
		b.gauge("cluster_restore_time_base_seconds", "The same without any WAL to replay.", predicted.BaseSeconds, l)
		b.gauge("cluster_restore_time_measured", "Whether drills have measured the rates of that prediction.",
			flag(predicted.Measured), l)
	}
}

func addBackups(b *batch, r model.ClusterRepository, windows []model.RecoveryWindow, l labels) {
	state := r.State
	usable := r.Series().Usable()
	b.gauge("cluster_backups", "Usable base backups; 0 also without a repository.", float64(len(usable)), l)
	if r.Spec.Enabled() {
		b.gauge("cluster_recovery_windows", "Periods to which the cluster can be restored; several mean gaps.",
			float64(len(windows)), l)
		b.gauge("cluster_max_data_loss_seconds", "Time within which commits must reach the repository.",
			r.Spec.DataLossLimit().Seconds(), l)
		b.gauge("cluster_backup_holds", "Reasons for which base backups stay beyond the retention.",
			float64(len(state.Holds)), l)
		addFileChecks(b, state.Files, l)

		counts := map[string]float64{}
		for _, trust := range model.Judge(state.Backups) {
			counts[trust.State()]++
		}
		for _, verdict := range []string{"unproven", "proven", "suspect", "bad"} {
			b.gauge("cluster_backup_verdicts", "Base backups that are unproven, proven, suspect or bad.", counts[verdict],
				l.with("verdict", verdict))
		}
	}
	if n := len(windows); n > 0 {
		b.gauge("cluster_recovery_window_start_timestamp_seconds", "Earliest time to which the cluster can be restored.",
			float64(windows[0].Start.Time.Unix()+1), l)
		b.gauge("cluster_recovery_window_end_timestamp_seconds", "Latest time to which the cluster can be restored.",
			float64(windows[n-1].End.Time.Unix()), l)
	}

	if n := len(usable); n > 0 {
		b.gauge("cluster_last_backup_timestamp_seconds", "End of the newest base backup.",
			float64(usable[n-1].Finished.Unix()), l)
	}
	if drill := state.Verified; drill != nil {
		b.gauge("cluster_last_drill_timestamp_seconds", "End of the last restore drill that passed.",
			float64(drill.Finished.Unix()), l)
		b.gauge("cluster_last_drill_duration_seconds", "Duration of that drill.", drill.Seconds, l)
	}
}
