package headroom

import (
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/health"
	"github.com/pgctl/pgctl/postgres/pooler"
)

var problems health.Catalog

// Other packages act on the exported codes.
var (
	codeConnectionsLow = problems.Declare("connections-low",
		"At most a tenth is left of the connections of an instance, a database, a role or a pooler.")
	CodeConnectionsExhausted = problems.Declare("connections-exhausted",
		"New clients get no connection, because a limit is reached.")
	codeWraparoundNear = problems.Declare("wraparound-near",
		"At most 500 million transaction or multixact IDs are left.")
	codeWraparoundReached = problems.Declare("wraparound-reached",
		"The primary refuses writes, because no transaction or multixact IDs are left.")
	codeMemoryLow = problems.Declare("memory-low",
		"Little is left of an instance's memory limit, or of its host's memory.")
	codeMemoryExhausted = problems.Declare("memory-exhausted",
		"The kernel has just killed a process of PostgreSQL for lack of memory.")
	codeSessionsBlocked = problems.Declare("sessions-blocked",
		"One transaction has kept sessions waiting for a lock for 30 seconds or more.")
	codeTransactionLong = problems.Declare("transaction-long",
		"The transaction of a session has been open for three hours or more.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "headroom",
		Problems: problems,
		Checks: health.Checks{
			health.StagePrimary:   checkIDs,
			health.StageInstances: checkInstances,
			health.StageClients:   checkPoolers,
		},
	}
}

func checkInstances(h *health.Check) {
	for _, i := range h.Instances {
		if h.Unreachable(i.Incarnation) {
			continue
		}

		live := h.LiveOf(i.Incarnation)
		short := &live.Shortages
		if short.OOMKill != "" {
			reportOOMKill(h, i, &live)
		} else if short.Memory.Low() {
			reportMemory(h, i, short.Memory)
		}

		if short.Connections.Low() && mayServe(&live) {
			reportConnections(h, i, short.Connections)
		}
		if serves(&live) {
			reportBlockers(h, i, live.Blockers)
		}
	}
}

// serves reports whether an instance is open and answers.
func serves(live *api.LiveStatus) bool { return live.Open && live.State == api.StateRunning }

// mayServe is also true for an instance that is too busy to answer its agent, but is not known to hang. Its clients
// still meet the limits that were last measured. Otherwise, a lack of connections or IDs is not why they fail.
func mayServe(live *api.LiveStatus) bool {
	isBusy := live.Open && live.State == api.StateStarting && !live.Access.Unanswered
	return serves(live) || isBusy
}

func warning(code model.ProblemCode, i *model.Instance) api.Problem {
	return api.Problem{Code: code, Level: api.LevelDegraded, Instance: i.Name, Host: i.Host, Concern: api.ConcernHeadroom}
}

func reportConnections(h *health.Check, i *model.Instance, use model.ConnectionUse) {
	p := warning(codeConnectionsLow, i)
	p.Message = i.Name + " has few connections left"
	p.Reason = use.String()
	p.Hint, p.Command = connectionRemedy(i, use)
	if isHeldByPooler(h, use) {
		p.Reason += ", which is the cluster's pooler"
		p.Hint = "lower spec.connectionPooler.maxDBConnections, or raise max_connections"
		p.Command = ""
	}

	if use.Exhausted() {
		p.Code = CodeConnectionsExhausted
		p.Concern = api.ConcernOther
		p.Message = i.Name + " refuses new clients: no connection is left"
	}
	if use.Exhausted() && i.Incarnation == h.Leadership.Primary && stopsApplication(&h.Cluster.Spec, use) {
		p.Level = api.LevelDown
		p.RootCause = !commitsBlocked(h)
	}
	h.Add(p)
}

// isHeldByPooler reports whether the sessions that use up max_connections come from a host that has a pooler.
func isHeldByPooler(h *health.Check, use model.ConnectionUse) bool {
	if !h.Cluster.Spec.Pooler.Enabled() || use.Scope != model.ScopeInstance || use.Holder.Client == "" {
		return false
	}
	budget := pooler.BudgetOf(&h.Cluster.Spec)
	comesFromHost := func(i *model.Instance) bool { return h.Hosts[i.Host].Address == use.Holder.Client }
	return use.Holder.Count <= budget.Pools*budget.PerDatabase && slices.ContainsFunc(h.Instances, comesFromHost)
}

// commitsBlocked reports whether too few standbys stream. Sessions then pile up as a mere symptom.
func commitsBlocked(h *health.Check) bool {
	rule := h.Leadership.EffectiveRule()
	streaming := 0
	for _, standby := range rule.Standbys {
		if h.LiveOf(standby).Streaming && !h.Unreachable(standby) {
			streaming++
		}
	}
	return streaming < rule.Acks
}

// stopsApplication reports whether a limit keeps out the owner of a database. That of another role is more likely there
// to protect the application.
func stopsApplication(spec *model.ClusterSpec, use model.ConnectionUse) bool {
	owners := slices.Collect(maps.Values(spec.AllDatabases()))
	return use.Scope != model.ScopeRole || len(owners) == 0 || slices.Contains(owners, use.Name)
}

// checkPoolers reports no root cause, since a pool also fills up whenever the primary is stuck.
func checkPoolers(h *health.Check) {
	for _, i := range h.Instances {
		live := h.LiveOf(i.Incarnation)
		if !h.Unreachable(i.Incarnation) {
			checkPooler(h, i, "pooler", live.PoolerConnections, api.LevelDown)
			checkPooler(h, i, "replica pooler", live.ReplicaPoolerConnections, api.LevelDegraded)
		}
	}
}

func checkPooler(h *health.Check, i *model.Instance, name string, use model.ConnectionUse, ifExhausted api.Level) {
	if !use.Low() {
		return
	}

	p := warning(codeConnectionsLow, i)
	p.Message = "the " + name + " on " + i.Host + " has few connections left"
	p.Reason = use.String()
	p.Hint, p.Command = poolerRemedy(i, use)
	if use.Exhausted() {
		p.Code = CodeConnectionsExhausted
		p.Concern = api.ConcernOther
		p.Level = ifExhausted
		p.Message = "the " + name + " on " + i.Host + " has no connection left for new clients"
	}
	h.Add(p)
}

func checkIDs(h *health.Check) {
	i, ok := h.Instance(h.Leadership.Primary)
	live := h.LiveOf(h.Leadership.Primary)
	use := live.Shortages.IDs
	if !ok || h.Unreachable(i.Incarnation) || !mayServe(&live) || !use.Low() {
		return
	}

	p := warning(codeWraparoundNear, i)
	p.Message = "wraparound is near, and will make primary " + i.Name + " refuse writes"
	p.Hint, p.Command = wraparoundRemedy(i.Cluster, use.Holder)

	for _, standby := range h.Instances {
		if use.Holder.Kind == model.HeldBySlot && use.Holder.Name == standby.Incarnation.Slot() {
			p.Hint, p.Command = feedbackRemedy(standby, use.Holder)
			use.Holder = model.HorizonHolder{Kind: model.HeldByStandby, Name: standby.Name}
		}
	}
	p.Reason = use.String()

	if use.Exhausted() {
		p.Code = codeWraparoundReached
		p.Concern = api.ConcernOther
		p.Level = api.LevelDown
		p.RootCause = true
		p.Message = "primary " + i.Name + " refuses writes to prevent wraparound"
	}
	h.Add(p)
}

func reportMemory(h *health.Check, i *model.Instance, use model.MemoryUse) {
	p := warning(codeMemoryLow, i)
	p.Message = i.Name + " is short of memory"
	p.Reason = use.String()
	p.Hint = "end the largest sessions in pgctl top " + i.Name + ", or free memory on host " + i.Host
	if use.Limited {
		p.Hint = "end the largest sessions in pgctl top " + i.Name + ", or raise spec.resources.limits.memory"
	}
	h.Add(p)
}

func reportOOMKill(h *health.Check, i *model.Instance, live *api.LiveStatus) {
	p := warning(codeMemoryExhausted, i)
	p.Message = i.Name + " ran out of memory and was restarted"
	p.Reason = live.Shortages.OOMKill
	p.Hint = "keep the client from repeating the query, lower work_mem, or give the instance more memory"

	if !serves(live) {
		p.Message = i.Name + " ran out of memory and is restarting"
		p.Concern = api.ConcernOther
		p.RootCause = true
	}
	h.Add(p)
}
