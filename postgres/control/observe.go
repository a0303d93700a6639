package control

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/userfs"
)

// Member returns the incarnation and epoch in the sender's application_name, and reports whether the name,
// role and slot all belong to a cluster member.
func (s Sender) Member() (model.Incarnation, model.Epoch, bool) {
	incarnation, epoch, ok := model.ParseMemberName(s.Name)
	return incarnation, epoch, ok && s.Role == config.ReplicationRole && s.Slot == incarnation.Slot()
}

// Impostor reports whether a non-member is streaming under a member's name or config.PlaceholderStandby.
// PostgreSQL could count its acknowledgements (facts P5 and P11).
func (s Sender) Impostor() bool {
	name := strings.ToLower(s.Name) // standby names are case-insensitive, even if quoted
	_, _, named := model.ParseMemberName(name)
	_, _, member := s.Member()
	return (named || name == config.PlaceholderStandby) && !member && s.State == "streaming"
}

// observeResult is the JSON result of observeSQL.
type observeResult struct {
	Recovery bool           `json:"recovery"`
	Timeline model.Timeline `json:"timeline"`
	Flushed  model.LSN      `json:"flushed"` // by a primary
	Receive  model.LSN      `json:"receive"`
	Replay   model.LSN      `json:"replay"`
	AtEnd    bool           `json:"at_end"`
	Paused   bool           `json:"paused"`
	Detached bool           `json:"detached"`
	Segment  uint64         `json:"segment"`
	Receiver *Receiver      `json:"receiver"`
	Receives bool           `json:"receives"`
	Upstream string         `json:"upstream"`
	Slots    []string       `json:"slots"`
	Senders  []Sender       `json:"senders"`
	Waiting  []string       `json:"waiting"`
	Oldest   time.Duration  `json:"oldest"`
	Sessions int            `json:"sessions"`
	Names    string         `json:"names"`
	Open     bool           `json:"open"`
	Config   string         `json:"config"`
	Loaded   string         `json:"loaded"`
	Catalog  int64          `json:"catalog"`

	ReceivedTimeline model.Timeline `json:"received_timeline"` // that of Receiver again, after the positions
}

// The observation queries use functions instead of views or catalogs. Their plans take no locks, so a session
// that locks pg_authid or pg_class cannot make the instance appear dead.
const activitySQL = `pg_stat_get_activity(null)`

// Lists of role names for the IN operator.
const (
	agentRolesSQL = `('` + config.AgentRole + `', '` + config.RescueRole + `')`
	ownRolesSQL   = `('` + config.AgentRole + `', '` + config.RescueRole + `', '` + config.ReplicationRole + `')`
)

// senderProgressSQL has the columns of a Sender that come from pg_stat_get_wal_senders() w.
const senderProgressSQL = `w.pid, w.state, w.sync_priority priority,
	w.write_lsn "write", w.flush_lsn "flush", w.replay_lsn replay,
	coalesce((select s.slot_name from pg_get_replication_slots() s where s.active_pid = w.pid), '') slot,
	coalesce((extract(epoch from w.reply_time) * 1e6)::bigint, 0) replied`

const sendersSQL = `select ` + senderProgressSQL + `, extract(epoch from a.backend_start)::text started,
	pg_get_userbyid(a.usesysid) "role", a.application_name "name", coalesce(host(a.client_addr), '') addr
	from pg_stat_get_wal_senders() w, pg_stat_get_activity(w.pid) a
	where pg_get_userbyid(a.usesysid) not in ` + agentRolesSQL

// ClientFilterSQL is a condition on the columns of pg_stat_activity.
//
// It selects the sessions, database workers and WAL senders that belong to neither pgctl nor a
// member. It spares the workers that only start an extension's other workers, because some, such as the launcher of
// pg_cron, would not be started again. Like a job of postgres, they run as OID 10, so only their names tell them apart.
const ClientFilterSQL = `pid <> pg_backend_pid()
	and coalesce(pg_get_userbyid(usesysid), '') not in ` + ownRolesSQL + `
	and backend_type <> 'autovacuum worker'
	and (usesysid is distinct from 10 or backend_type !~* 'launcher|scheduler|supervisor|manager|master')
	and (datid is not null or backend_type = 'walsender')`

// positionsSQL has the arguments of json_build_object that need no list of sessions. It reads the WAL receiver first:
// if there is none, the positions read afterwards are final. The OIDs are those of pg_proc, pg_authid, pg_auth_members,
// pg_database and pg_db_role_setting.
const positionsSQL = `
	'receiver', (select row_to_json(x) from (select pid, status, sender_host host, sender_port port,
		coalesce(substring(conninfo from 'application_name=''?([^ '']+)'), '') "name",
		received_tli timeline, latest_end_lsn latest_end from pg_stat_get_wal_receiver() where pid is not null) x),
	'recovery', pg_is_in_recovery(),
	'timeline', case when not pg_is_in_recovery()
		then ` + wal.TimelineSQL + ` else 0 end,
	'flushed', case when not pg_is_in_recovery() then pg_current_wal_flush_lsn() end,
	'receive', case when pg_is_in_recovery() then pg_last_wal_receive_lsn() end,
	'replay', case when pg_is_in_recovery() then pg_last_wal_replay_lsn() end,
	'received_timeline', (select received_tli from pg_stat_get_wal_receiver()),
	'paused', case when pg_is_in_recovery() then pg_is_wal_replay_paused() else false end,
	'detached', pg_is_in_recovery() and coalesce(current_setting('` + detachedSetting + `', true), '') = 'on',
	'segment', pg_size_bytes(current_setting('wal_segment_size')),
	'upstream', coalesce(substring(current_setting('primary_conninfo') from 'application_name=''?([^ '']+)'), ''),
	'slots', (select coalesce(json_agg(slot_name order by slot_name), '[]') from pg_get_replication_slots()
		where slot_type = 'physical' and slot_name ~ '^pgctl_[a-z0-9]{8}$' and wal_status is distinct from 'lost'),
	'catalog', (select sum(pg_stat_get_tuples_inserted(c) + pg_stat_get_tuples_updated(c) + pg_stat_get_tuples_deleted(c))
		from unnest('{1255,1260,1261,1262,2964}'::oid[]) c),
	'names', current_setting('synchronous_standby_names'),
	'open', coalesce(current_setting('` + config.OpenSetting + `', true), '') <> 'off',
	'loaded', pg_conf_load_time(),
	'config', coalesce(current_setting('pgctl.config', true), '')`

// observeSQL is prepared once per session, which makes it about ten times cheaper.
const observeSQL = `with a as materialized (
		select pid, datid, usesysid, backend_type, wait_event, backend_xid, query_start from ` + activitySQL + `)
	select json_build_object(` + positionsSQL + `,
	'at_end', exists (select from a where backend_type = 'startup'
		and wait_event in ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval')),
	'receives', exists (select from a where backend_type = 'walreceiver'),
	'senders', (select coalesce(json_agg(x), '[]') from (` + sendersSQL + `) x),
	'waiting', (select coalesce(json_agg(pid || ' ' || coalesce(backend_xid::text, '')), '[]')
		from a where wait_event = 'SyncRep'),
	'oldest', (select coalesce(extract(epoch from max(clock_timestamp() - query_start)) * 1e9, 0)::bigint
		from a where wait_event = 'SyncRep'),
	'sessions', (select count(*) from a where ` + ClientFilterSQL + `))::text`

// Observe returns the current state of the instance within one second. An error means that the query failed,
// not that the instance is down; the process fields of the result are valid even then.
func (i *Instance) Observe(ctx context.Context) (Observation, error) {
	return i.observe(ctx, session.Statement{Name: "pgctl_observe", Setup: session.InMemory, SQL: observeSQL})
}

func (i *Instance) observe(ctx context.Context, statement session.Statement) (Observation, error) {
	o := Observation{State: Absent}
	if !userfs.Own.Exists(i.PGData()) {
		return o, nil
	}
	pid, started, status, running := i.Processes.Find(i.PGData())
	if !running {
		o.State = Down
		return o, nil
	}

	o.PID = pid
	o.Started = started
	o.State = Starting
	o.StartedExternally = i.startedExternally(pid)
	switch status {
	case "stopping":
		o.State = Stopping
		o.Reason = "PostgreSQL is shutting down"
		return o, nil
	case "starting", "": // a connection attempt would only add an error to the log
		o.Reason = "PostgreSQL is starting up or recovering"
		return o, nil
	}

	o.files = i.configStamp()
	var tli model.Timeline
	var lsn model.LSN
	var s observeResult
	var systemID string
	err := i.patientSession(ctx, func(ctx context.Context, c *pgx.Conn) (err error) {
		s, err = i.queryObservation(ctx, c, statement)
		if err != nil {
			return err
		}
		systemID = i.systemID

		if s.Recovery {
			tli, lsn, err = i.standbyEnd(ctx, &s)
			return err
		}
		tli = s.Timeline
		lsn = s.Flushed
		return nil
	})
	if err != nil {
		if pgErr, ok := asPgError(err); ok && pgErr.Code == "57P03" { // starting up, or shutting down
			o.Reason = pgErr.Message
			return o, nil
		}
		o.Reason = err.Error()
		return o, fmt.Errorf("observe %s: %w", i.Name, err)
	}

	o.SystemID = systemID
	err = i.fill(&o, s, tli, lsn)
	return o, err
}

// ObserveOnce is like [Instance.Observe], but opens a session of its own and closes it again.
func (h *Handle) ObserveOnce(ctx context.Context) (Observation, error) {
	i := newInstance(h)
	defer i.Close()
	return i.Observe(ctx)
}

// queryObservation runs statement in the agent's session c. In a new session, it also reads i.systemID.
func (i *Instance) queryObservation(
	ctx context.Context, c *pgx.Conn, statement session.Statement,
) (s observeResult, err error) {
	if i.identified != c {
		var signed int64 // PostgreSQL has no unsigned type
		if err := c.QueryRow(ctx, "select (pg_control_system()).system_identifier").Scan(&signed); err != nil {
			return s, err
		}
		i.systemID = strconv.FormatUint(uint64(signed), 10)
		i.identified = c
	}

	var text string
	if err := statement.Scan(ctx, c, &text); err != nil {
		return s, err
	}
	err = json.Unmarshal([]byte(text), &s)
	return s, err
}

// fill completes o from the query results. On a standby, tli and lsn cover only the timeline being replayed;
// WAL received on a later timeline takes precedence.
func (i *Instance) fill(o *Observation, s observeResult, tli model.Timeline, lsn model.LSN) error {
	o.State = Running
	o.InRecovery = s.Recovery
	o.Timeline = tli
	o.End = model.Position{Timeline: tli, LSN: lsn}
	if s.Recovery && s.Receive > lsn {
		received, err := i.receivedTimeline(s.Receive, s.Segment)
		if err != nil {
			return fmt.Errorf("observe %s: %w", i.Name, err)
		}
		if received > tli {
			o.End = model.Position{Timeline: received, LSN: s.Receive}
		}
	}

	o.Replay = s.Replay
	o.Receive = s.Receive
	o.Streamed = s.Receive != 0
	o.AtEnd = s.AtEnd
	o.Paused = s.Paused
	o.Detached = s.Detached
	o.Receiver = s.Receiver
	o.Upstream = s.Upstream
	o.Slots = s.Slots
	o.Senders = s.Senders
	o.WaitingCommits = s.Waiting
	o.OldestWait = s.Oldest
	o.Sessions = s.Sessions
	o.SyncNames = s.Names
	o.ConfigChecksum = s.Config
	o.Open = s.Open
	o.ConfigLoadTime = s.Loaded
	o.CatalogWrites = s.Catalog
	o.segmentSize = s.Segment
	o.receiving = s.Receives || s.Receiver != nil
	return nil
}
