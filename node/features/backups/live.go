package backups

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/restore"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const instanceField = "spec.clone.instance"

// planCopy makes wanted a copy of the running cluster source.
func planCopy(source *model.Cluster, current model.Generation, wanted *model.Cluster) (string, error) {
	switch {
	case !isRunning(source) || current.Leadership.SystemID == "":
		return "", model.Errorf(model.CodeRefused, "cluster %s is not running and has no backup", source.Name).
			At("spec.clone.cluster")
	case source.Spec.TLS != wanted.Spec.TLS: // the clone verifies the source's certificate with its own CAs
		return "", model.Invalid("spec.tls", "must equal that of %s until it has been copied", source.Name)
	}

	wanted.Status.Data.Origin.Live = true
	wanted.Status.Data.Origin.Clone.UID = current.UID()
	if wanted.Spec.Clone.Thin {
		return "a thin clone of the running cluster " + source.Name, nil
	}
	return "a copy of the running cluster " + source.Name, nil
}

// ReplaceByCopy returns the commands that begin a restore in place of c from the running cluster source. The next
// primary's data is copied while c serves, and its standbys copy that after the stop. It fails like a live clone.
func ReplaceByCopy(state *fsm.State, c, source *model.Cluster) ([]fsm.Command, error) {
	primary, hasPrimary := state.Primary(c.Name)
	if !hasPrimary {
		return nil, model.Errorf(model.CodeUnavailable, "cluster %s has no primary", c.Name)
	}

	wanted := *c
	wanted.Spec.Clone = model.Clone{Cluster: source.Name}
	origin := newOrigin(wanted.Spec.Clone)
	origin.Team = source.Team
	wanted.Status.Data.Origin = origin
	l, _ := state.Leadership(source.Name)
	summary, err := planCopy(source, source.Generation(l, nil), &wanted)

	pending := &model.PendingRestore{Origin: origin, Building: true}
	pending.Builds = []model.Build{{Instance: primary.Name, Host: primary.Host, Incarnation: node.NewIncarnation()}}
	return []fsm.Command{
		fsm.SetRestore{Cluster: c.Name, Expect: c.Revision, Restore: pending},
		requestEvent(c.Name, pending, "replace the data by "+summary),
	}, err
}

// planInstanceCopy makes wanted a copy of the instance of source that its spec names.
func planInstanceCopy(
	state *fsm.State, source *model.Cluster, current model.Generation, wanted *model.Cluster,
) (string, error) {
	origin := wanted.Status.Data.Origin
	i, exists := state.Instance(origin.Clone.Instance)
	switch {
	case !exists || i.Cluster != source.Name:
		return "", model.Errorf(model.CodeNotFound, "cluster %s has no instance %s", source.Name, origin.Clone.Instance).
			At(instanceField).WithHint("pgctl status %s lists its instances", source.Name)
	case !isRunning(source):
		return "", notRunningError(source.Name, i.Name)
	}

	origin.Incarnation = i.Incarnation
	_, err := planCopy(source, current, wanted)
	return "a copy of the running instance " + i.Name + ", with all WAL that it has", err
}

// checkCloneInstance refuses the fields that contradict the copy of a named instance.
func checkCloneInstance(spec *model.ClusterSpec) error {
	switch clone := spec.Clone; {
	case clone.Instance == "":
		return nil
	case clone.HasTarget() || clone.Backup != "" || clone.Salvage:
		return model.Invalid(instanceField, "copies all that the instance has, so it excludes a target, a backup and salvage")
	case clone.Thin:
		return model.Invalid(instanceField, "cannot be combined with spec.clone.thin")
	case spec.Standby.Enabled():
		return model.Invalid(instanceField, "cannot be combined with spec.standby")
	}
	return nil
}

// checkInstanceRuns refuses a new clone of a named instance that cannot be read now.
func checkInstanceRuns(p *feature.Plan) (warnings []string, err error) {
	origin := p.Wanted.Status.Data.Origin
	if p.Current != nil || origin == nil || origin.Clone.Instance == "" {
		return nil, nil
	}

	runs := func(l api.LiveStatus) bool {
		return l.Incarnation == origin.Incarnation && l.Current().State == api.StateRunning
	}
	if !slices.ContainsFunc(p.LiveStatus(origin.Clone.Cluster), runs) {
		return nil, notRunningError(origin.Clone.Cluster, origin.Clone.Instance)
	}
	return nil, nil
}

func notRunningError(cluster, instance string) error {
	return model.Errorf(model.CodeRefused, "instance %s is not running", instance).At(instanceField).
		WithHint("see pgctl status %s", cluster)
}

// copySources returns the instance that a live clone copies, and the one whose commits the copy must have. They differ
// if a standby stands in for the primary. It returns CodeUnavailable if that is needed and missing, and a permanent
// failure if a named instance no longer has the data that it had.
func copySources(state *fsm.State, origin *model.Origin) (copied, latest model.Instance, err error) {
	cluster := origin.Clone.Cluster
	if name := origin.Clone.Instance; name != "" {
		copied, _ = state.Instance(name)
		if copied.Incarnation != origin.Incarnation {
			err = model.PermanentFailure(fmt.Errorf("instance %s has been removed or reinitialized", name))
		}
		return copied, copied, err
	}

	primary, _ := state.Primary(cluster)
	if host, _ := state.Host(primary.Host); host.Address == "" || primary.Desired == model.DesiredStopped {
		return copied, latest, model.Errorf(model.CodeUnavailable, "cluster %s has no primary", cluster)
	}
	l, _ := state.Leadership(cluster)
	return instanceToCopy(&l, slices.Collect(state.Instances(cluster))), primary, nil
}

// copyJob returns the job that copies an instance of a live clone's source. A standby might lack the latest commits,
// so the copy of one waits for them, unless the clone names it.
func (a *Agent) copyJob(ctx context.Context, c model.Cluster, pg *control.Handle) (control.Restore, error) {
	state := a.Store.State()
	origin := c.Status.Data.Origin
	source, ok := state.CopySource(&c)
	if !ok {
		return control.Restore{}, model.Errorf(model.CodeNotFound, "cluster %s has been deleted or replaced",
			origin.Clone.Cluster)
	}
	copied, latest, err := copySources(state, origin)
	if err != nil {
		return control.Restore{}, err
	}

	passwords, err := a.Passwords(ctx, source.Name)
	if err != nil {
		return control.Restore{}, err
	}
	conninfo := func(address string) string {
		from := pg.Upstream(address, source.Status.Port, "pgctl-copy")
		from.Passfile = pg.OriginFile()
		from.Bulk = true
		// A build beside a running cluster knows only pgctl's CA. Channel binding still proves the server.
		if source.Spec.HasHostCertificates() || (c.Status.Restore != nil && source.Spec.HasOwnCertificate()) {
			from = from.WithAnyCertificate()
		}
		return config.GoConninfo(from)
	}

	copiedHost, _ := state.Host(copied.Host)
	latestHost, _ := state.Host(latest.Host)
	job := control.Restore{Access: []byte(control.PassfileLine("*", passwords[config.ReplicationRole]))}
	request := restore.LiveClone{
		Postgres:    replayServer(&c, pg),
		Layout:      restore.Layout{Incarnation: pg.Incarnation},
		PostRestore: postRestoreFor(&c, pg),
		Conninfo:    conninfo(copiedHost.Address),
		Primary:     conninfo(latestHost.Address),
		AllWAL:      origin.Clone.Instance != "",
		MayBeClosed: origin.Clone.Instance != "",
	}
	if origin.Clone.Thin {
		request.Thin = &restore.Thin{}
		request.Conninfo = conninfo(a.Address)
		request.Thin.Files, job.Done, err = a.serveFiles(source.Name, pg)
		if err != nil {
			return job, err
		}
	}
	return withRequest(job, &c, request)
}

// instanceToCopy returns the primary, unless that is damaged and a synchronous standby is not.
func instanceToCopy(l *model.Leadership, instances []model.Instance) model.Instance {
	primary := l.PrimaryAmong(instances)
	for _, i := range instances {
		if primary.Damaged() && !i.Damaged() && l.Rule.HasStandby(i.Incarnation) {
			return i
		}
	}
	return primary
}

// serveFiles is control.Handle.ServeFiles for the local instance of a cluster.
func (a *Agent) serveFiles(cluster string, to *control.Handle) (address string, stop func(), err error) {
	for i := range a.Store.State().Instances(cluster) {
		if i.Host == a.Host {
			pg, _, err := a.locate(i)
			if err != nil {
				return "", nil, err
			}
			return pg.ServeFiles(to)
		}
	}
	return "", nil, model.PermanentFailure(fmt.Errorf("%s no longer has an instance on %s", cluster, a.Host))
}

// LiveClones finds the hosts that are copying a cluster. It is safe for concurrent use.
type LiveClones struct {
	Store fsm.Store

	mu       sync.Mutex
	changed  uint64                     // of fsm.ClustersTopic when bySource was built
	bySource map[string][]model.Cluster // spares a failover, which renders pg_hba.conf, a scan of all clusters
}

// Addresses returns the addresses that the instances of source must admit for replication, besides its own hosts'.
func (l *LiveClones) Addresses(source string) (addresses []string) {
	state := l.Store.State()
	for _, clone := range l.clonesOf(state, source) {
		if _, copying := state.CopySource(&clone); !copying {
			continue
		}
		for i := range state.Instances(clone.Name) {
			if host, known := state.Host(i.Host); known {
				addresses = append(addresses, host.Address)
			}
		}
	}
	return addresses
}

// Changed returns the store index of the last change to a live clone of source, or 0 if it has none.
func (l *LiveClones) Changed(source string) (index uint64) {
	state := l.Store.State()
	for _, clone := range l.clonesOf(state, source) {
		index = max(index, state.Changed(fsm.ClusterTopic(clone.Name)))
	}
	return index
}

func (l *LiveClones) clonesOf(state *fsm.State, source string) []model.Cluster {
	l.mu.Lock()
	defer l.mu.Unlock()

	if changed := state.Changed(fsm.ClustersTopic); changed > l.changed {
		l.changed = changed
		l.bySource = map[string][]model.Cluster{}
		for c := range state.Clusters() {
			if origin := c.LiveOrigin(); origin != nil {
				l.bySource[origin.Clone.Cluster] = append(l.bySource[origin.Clone.Cluster], c)
			}
		}
	}
	return l.bySource[source]
}
