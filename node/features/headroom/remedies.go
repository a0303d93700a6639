package headroom

import (
	"fmt"
	"strconv"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/session"
)

// connectionRemedy prefers idle sessions, whose end rolls nothing back, if that frees enough.
func connectionRemedy(i *model.Instance, use model.ConnectionUse) (hint, command string) {
	holder := use.Holder
	if use.Scope != model.ScopeInstance && (use.Limit == 0 || holder.Count == 0) {
		sql := fmt.Sprintf("ALTER %s %s CONNECTION LIMIT -1", use.Scope, session.Quote(use.Name))
		return "lift the limit, unless it is intended", psql(i.Cluster, "postgres", sql)
	}
	if holder.Count == 0 {
		return "raise max_connections", ""
	}

	filter := []string{"--user", holder.Role}
	if use.Scope == model.ScopeDatabase {
		filter = append(filter, "--database", use.Name)
	}

	const lasting = "; if they return, stop the client or shrink its pool, or raise the limit"
	use.Used -= holder.Idle
	if use.Low() {
		return "end the sessions of that role, which rolls back their transactions" + lasting, terminate(i, filter...)
	}
	return "end the idle sessions of that role" + lasting, terminate(i, append(filter, "--idle")...)
}

func poolerRemedy(i *model.Instance, use model.ConnectionUse) (hint, command string) {
	hint = "disconnect the pooler's clients of that database, which rolls back their transactions"
	if use.Scope == model.ScopePool {
		hint += "; if it recurs, raise spec.connectionPooler.maxDBConnections, and default_pool_size if you have set it"
	}
	return hint, terminate(i, "--pooler", "--database", use.Name)
}

const thenAutovacuum = "; autovacuum does the rest"

// wraparoundRemedy returns only commands that need no transaction ID.
func wraparoundRemedy(cluster string, holder model.HorizonHolder) (hint, command string) {
	switch holder.Kind {
	case model.HeldBySlot:
		return "let its consumer catch up, or drop the slot, after which the consumer must be resynchronized" +
			thenAutovacuum, dropSlot(cluster, holder)
	case model.HeldByPrepared:
		return "have its coordinator finish it, or roll it back if no other participant has committed" + thenAutovacuum,
			psql(cluster, holder.Database, "ROLLBACK PREPARED "+session.Literal(holder.Name))
	case model.HeldBySession:
		return "end that session, which rolls back its transaction" + thenAutovacuum,
			health.Command("client", "terminate", cluster, "--pid", strconv.Itoa(holder.PID))
	case model.HeldByStandby:
		return "end the long queries on that standby, or stop it" + thenAutovacuum, ""
	}
	return "wait for autovacuum, which pgctl top " + cluster + " shows; if it makes no progress, look for its errors in " +
		"pgctl logs " + cluster + ", and end the sessions that have old temporary tables", ""
}

// feedbackRemedy is for the slot of a member.
func feedbackRemedy(standby *model.Instance, slot model.HorizonHolder) (hint, command string) {
	if slot.PID == 0 {
		return "start that standby, or drop its slot, after which it may need a new copy" + thenAutovacuum,
			dropSlot(standby.Cluster, slot)
	}
	return "end the old transactions on that standby" + thenAutovacuum,
		terminate(standby, "--xmin-age", strconv.Itoa(control.OldHorizon))
}

func dropSlot(cluster string, slot model.HorizonHolder) string {
	name := session.Literal(slot.Name)
	sql := "SELECT pg_drop_replication_slot(" + name + ")"
	if slot.PID != 0 {
		sql = "SELECT pg_terminate_backend(active_pid, 5000) FROM pg_replication_slots WHERE slot_name = " + name + "; " + sql
	}
	return psql(cluster, "postgres", sql)
}

func terminate(i *model.Instance, filter ...string) string {
	return health.Command(append([]string{"client", "terminate", i.Name}, filter...)...)
}

func psql(cluster, database, sql string) string {
	return health.Command("psql", cluster, "-U", config.DefaultSuperuser, "-d", database, "--", "-c", sql)
}
