package metrics

import (
	"strconv"

	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/monitor"
	"github.com/pgctl/pgctl/node/server"
)

// addInstances adds the local instances that caller may see.
func (s exporter) addInstances(b *batch, caller model.Caller) {
	for n, o := range s.Sampler.Overviews() {
		if n == 0 {
			b.gauge("history_saving", "Whether pgview saves its samples.", flag(o.HistoryProblem == ""), nil)
		}
		if !server.MayAccess(caller, o.Team) {
			continue
		}

		// Prometheus uses the label "instance" for the scrape target.
		l := labels{"cluster": o.Cluster, "pg_instance": o.Instance, "team": o.Team}
		b.gauge("instance_up", "Whether PostgreSQL answers queries.", flag(o.Status == pgview.StatusRunning), l)
		b.gauge("instance_missing_applications", "Applications that have not returned since it took over, for an hour.",
			float64(s.MissingClients(o.Cluster, o.Instance)), l)
		addResources(b, o, l)
		s.addRecount(b, o.Instance, l)
		s.addArchiveCommand(b, o, l)
		for _, u := range s.Volumes(o.Instance) {
			l := l.with("volume", string(u.Kind)).with("enforced", strconv.FormatBool(u.Enforced))
			if u.SizeBytes > 0 {
				b.gauge("instance_volume_size_bytes", "Size of the data or WAL volume.", float64(u.SizeBytes), l)
			}
			b.gauge("instance_volume_used_bytes", "Use of that volume, to about one percent.", float64(u.UsedBytes), l)
		}
		if o.Connections != nil && o.Postgres != nil { // otherwise the values from SQL are outdated
			addSessions(b, o, l)
			addStatistics(b, o, l)
		}
	}
}

func (s exporter) addRecount(b *batch, instance string, l labels) {
	p, known := s.Recount(instance)
	if !known {
		return
	}

	b.gauge("instance_recount_running", "Whether autovacuum's counters are being rebuilt.", flag(p.Running), l)
	for command, n := range map[string]int{"analyze": p.Analyzed, "vacuum": p.Vacuumed} {
		b.counter("instance_recount_tables_total", "Tables processed for that.", float64(n), l.with("command", command))
	}
}

func (s exporter) addArchiveCommand(b *batch, o monitor.Overview, l labels) {
	if c, _ := s.Store.State().Cluster(o.Cluster); c.Spec.ArchiveCommand == "" {
		return
	}

	for _, live := range s.LiveStatus(o.Cluster) {
		if live.Instance == o.Instance {
			b.gauge("instance_archive_command_failing", "Whether the team's archive command fails, hangs or falls behind.",
				flag(live.ArchiveCommandError != ""), l)
			b.gauge("instance_archive_command_pending_files", "WAL files that wait for that command.",
				float64(live.ArchiveCommandPending), l)
		}
	}
}

func addResources(b *batch, o monitor.Overview, l labels) {
	b.counter("instance_cpu_seconds_total", "CPU time of the sampled processes.", o.CPU.Seconds(), l)
	b.counter("instance_read_bytes_total", "Storage reads of the sampled processes.", float64(o.Read), l)
	b.counter("instance_written_bytes_total", "Storage writes of the sampled processes.", float64(o.Written), l)
	for _, p := range o.Partitions {
		l := l.with("partition", p.Type)
		b.optional("instance_directory_size_bytes", "Size of the data or WAL directory.", p.Size, l)
		b.optional("instance_filesystem_size_bytes", "Size of the directory's file system.", p.Total, l)
		b.optional("instance_filesystem_free_bytes", "Space available to PostgreSQL.", p.Free, l)
	}
}

func addSessions(b *batch, o monitor.Overview, l labels) {
	c := o.Connections
	for state, n := range map[string]int{
		"active": c.Active - c.IdleInTransaction, "idle_in_transaction": c.IdleInTransaction, "idle": c.Total - c.Active,
	} {
		b.gauge("instance_connections", "Client backends.", float64(n), l.with("state", state))
	}
	b.gauge("instance_max_connections", "The parameter max_connections.", float64(c.Max), l)
	b.gauge("instance_blocked_sessions", "Client backends that wait for a lock.", float64(c.Blocked), l)
	b.gauge("instance_oldest_transaction_seconds", "Age of the oldest client transaction.",
		o.OldestTransaction.Seconds(), l)
}

func addStatistics(b *batch, o monitor.Overview, l labels) {
	p := o.Postgres
	b.gauge("instance_info", "Always 1.", 1, l.with("role", p.Role).with("version", p.Version))
	b.gauge("instance_start_timestamp_seconds", "Start of the postmaster.", float64(p.StartTime.Unix()), l)
	for result, n := range map[string]*int64{"commit": o.Commits, "rollback": o.Rollbacks} {
		b.optional("instance_transactions_total", "Transactions of clients.", n, l.with("result", result))
	}
	b.optional("instance_wal_bytes_total", "WAL position: written on a primary, replayed on a standby.", o.WAL, l)
	b.optional("instance_replay_lag_bytes", "WAL that a standby has received but not replayed.", p.ReplayLagBytes, l)
	b.gauge("instance_xids_left", "Transaction IDs until writes are refused.", float64(p.XIDsLeft), l)
	b.gauge("instance_multixacts_left", "Multixact IDs until writes are refused.", float64(p.MultiXactsLeft), l)
	b.optional("instance_memory_left_bytes", "Memory available within its limit and on its host.", p.MemoryLeft, l)
	b.gauge("instance_vacuums", "Running vacuums.", float64(len(p.Vacuums)), l)

	for _, standby := range p.Replication {
		b.optional("instance_replication_lag_bytes", "WAL that a connected standby has not replayed.", standby.LagBytes,
			l.with("standby", standby.Name))
	}
	for _, slot := range p.Slots {
		l := l.with("slot", slot.Name)
		b.gauge("instance_slot_active", "Whether a replication slot is in use.", flag(slot.Active), l)
		b.optional("instance_slot_retained_bytes", "WAL that a replication slot retains.", slot.RetainedBytes, l)
	}
}
