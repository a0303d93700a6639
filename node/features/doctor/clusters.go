package doctor

import (
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/repositories"
	"github.com/pgctl/pgctl/postgres/hba"
)

// maxDrillAge allows for a monthly schedule.
const maxDrillAge = 35 * 24 * time.Hour

type cluster struct {
	*model.Cluster
	status    api.ClusterStatus
	instances []model.Instance
}

// productionClusters returns the clusters to check, and the names of those that are exempt.
func (v *view) productionClusters() (all []cluster, exempt []string) {
	for _, c := range v.clusters {
		switch {
		case c.Deleted != nil || model.IsFollower(c.Name):
		case c.Spec.Instances == 0 || c.IsForTests():
			exempt = append(exempt, c.Name)
		default:
			all = append(all, c)
		}
	}
	return all, exempt
}

// reviewClusters returns one check for each problem, with all clusters that have it.
func (v *view) reviewClusters(all []cluster) (checks []api.Check) {
	for _, k := range []struct {
		name, passed string
		problem      func(cluster) (message, fix string)
	}{
		{"cluster-health", "every cluster is healthy, and has a standby that can take over", healthProblem},
		{"cluster-placement", "", v.placementProblem}, // listed only if it fails
		{"cluster-access", "every cluster has rules that admit clients", accessProblem},
		{"cluster-tuning", "every cluster has a tuning profile or its own shared_buffers", tuningProblem},
		{"cluster-backups", "every writable cluster has a recovery window, and has passed a drill", v.backupProblem},
	} {
		var found []api.Check
		for _, c := range all {
			message, fix := k.problem(c)
			if at := slices.IndexFunc(found, func(f api.Check) bool { return f.Message == message }); at >= 0 {
				found[at].Clusters = append(found[at].Clusters, c.Name)
			} else if message != "" {
				found = append(found, api.Check{Name: k.name, Message: message, Clusters: []string{c.Name}, Fix: fix})
			}
		}
		for n, f := range found {
			if len(f.Clusters) == 1 {
				found[n].Fix = strings.ReplaceAll(f.Fix, "CLUSTER", f.Clusters[0])
			}
		}

		checks = append(checks, found...)
		if len(found) == 0 && len(all) > 0 && k.passed != "" {
			checks = append(checks, api.Check{Name: k.name, Passed: true, Message: k.passed})
		}
	}
	return checks
}

func healthProblem(c cluster) (message, fix string) {
	switch {
	case c.Spec.Instances < 2:
		return "no standby can take over", `set spec.numberOfInstances to 3, or add the annotation ` +
			model.ProductionAnnotation + `: "false"`
	case c.status.Health != api.LevelHealthy || c.status.NoHeartbeats:
		return describeUnhealthy(c)
	case !slices.ContainsFunc(c.instances, c.canTakeOver):
		return "every standby has noFailover or replayDelay", "change spec.pgctl.instances, or add an instance"
	}
	return "", ""
}

// describeUnhealthy has only the code in the message, so that clusters with the same problem share a check. Its fix
// quotes the first of them.
func describeUnhealthy(c cluster) (message, fix string) {
	if len(c.status.Problems) == 0 {
		return "not healthy: " + string(c.status.Health), "see pgctl status CLUSTER"
	}

	p := c.status.Problems[0]
	return "not healthy: " + string(p.Code), "see pgctl status " + c.Name + ", which says: " + failFor(p).Message
}

func (c cluster) canTakeOver(i model.Instance) bool {
	tags := c.Spec.Tags[i.Name]
	return i.Name != c.status.Primary && i.Desired == model.DesiredRunning && tags.Promotable()
}

func (v *view) placementProblem(c cluster) (message, fix string) {
	preferred := c.Spec.Placement.PrimaryDataCenter
	for _, i := range c.instances {
		switch at := slices.IndexFunc(v.hosts, func(h model.Host) bool { return h.Name == i.Host }); {
		case at < 0:
		case v.hosts[at].Witness:
			return "an instance is on witness " + i.Host, "move it with pgctl instance move"
		case i.Name == c.status.Primary && preferred != "" && preferred != v.evacuated && preferred != v.hosts[at].DataCenter:
			return "the primary is outside its preferred data center " + preferred,
				"run pgctl host rebalance; if no instance is there, first move one with pgctl instance move"
		}
	}
	return "", ""
}

func accessProblem(c cluster) (message, fix string) {
	switch {
	case hba.ParseValid(c.Spec.AddedHBA).AdmitsRemote():
	case len(c.Spec.HBA) == 0 && len(c.Spec.SourceRanges) == 0:
		return "only the cluster's own hosts may connect", "set spec.allowedSourceRanges"
	case len(c.Spec.HBA) > 0 && !hba.ParseValid(c.Spec.HBA).AdmitsRemote() &&
		(!c.Spec.Pooler.Enabled() || len(c.Spec.SourceRanges) == 0):
		return "no line of pg_hba admits clients from other machines", "add one to spec.patroni.pg_hba"
	}
	return "", ""
}

func tuningProblem(c cluster) (message, fix string) {
	if c.Spec.TuningProfile == "" && c.Spec.Parameters["shared_buffers"] == "" {
		return "not tuned", "set spec.pgctl.tuning.profile and spec.resources.requests.memory; this restarts the instances"
	}
	return "", ""
}

func (v *view) backupProblem(c cluster) (message, fix string) {
	for _, p := range c.status.Problems {
		if p.Code == repositories.CodeMismatch {
			return p.Message, p.Hint
		}
	}

	switch state := c.Repository(model.FirstRepository).State; {
	case c.Spec.Standby.Enabled() || c.IsSubscriber(): // its source has the data
		return "", ""
	case !c.Spec.Backup.Enabled() && (model.Backup{Repository: v.repository}).Enabled():
		return "not backed up", `to use the default repository, set spec.pgctl.backup to {verifySchedule: "0 5 * * 0"}; ` +
			"this restarts the instances"
	case !c.Spec.Backup.Enabled():
		return "not backed up", "set spec.pgctl.backup.repository; this restarts the instances"
	case c.Spec.Backup.Repository.EncryptionSecret == "" && v.repository.EncryptionSecret != "":
		return "its backups are not encrypted, unlike those in the default repository",
			"set spec.pgctl.backup.encryptionSecret; see pgctl explain guides/backups"
	case len(c.status.Windows) == 0:
		return "no backup can be restored yet", "wait for the first one; see pgctl backup list CLUSTER"
	case c.Spec.Backup.VerifySchedule == "":
		return "no drills are scheduled", `set spec.pgctl.backup.verifySchedule, for example to "0 5 * * 0"`
	case state.Last[model.OpDrill].Error != "":
		return "the last drill has failed", "see pgctl backup list CLUSTER, and then run pgctl backup verify CLUSTER"
	case state.Verified == nil || v.now.Sub(state.Verified.Finished) > maxDrillAge:
		return "no drill has passed in the last 35 days", "wait for one, or run pgctl backup verify CLUSTER"
	}
	return "", ""
}
