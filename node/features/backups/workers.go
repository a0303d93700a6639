package backups

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/postgres/config"
)

// prepareWorkers decides whether the extensions of wanted run their background workers, and returns what its owner must
// know about that. It must follow Prepare, which finds the source of a clone. It returns CodeInvalid if the manifest
// says neither running nor stopped, or stops the workers of a standby cluster.
func prepareWorkers(p *feature.Plan) (warnings []string, err error) {
	current := p.Current
	wanted := p.Wanted

	var source *model.ClusterSpec
	if current == nil && wanted.Spec.Clone.Cluster != "" {
		source = &model.ClusterSpec{}
		c, known := p.State.Cluster(wanted.Spec.Clone.Cluster)
		o := wanted.Status.Data.Origin
		if known && !o.External && (o.Live || o.Team == c.Team) { // the name may have changed hands
			source = &c.Spec
		}
	}
	return decideWorkers(source, current, &wanted.Spec)
}

// decideWorkers implements prepareWorkers. source is nil unless spec is a new clone's, and empty if it is unknown.
func decideWorkers(source *model.ClusterSpec, current *model.Cluster, spec *model.ClusterSpec) ([]string, error) {
	libraries := spec.WorkerLibraries()
	switch declared := spec.ExtensionWorkers; {
	case declared == model.WorkersRunning:
		spec.ExtensionWorkers = ""
	case declared != "" && declared != model.WorkersStopped:
		return nil, model.Invalid(model.ExtensionWorkersField, "must be running or stopped")
	case declared != "" && spec.Standby.Enabled():
		return nil, model.Invalid(model.ExtensionWorkersField,
			"cannot be stopped in a standby cluster, which needs as much room for workers as its source")
	case declared == "" && current != nil:
		spec.ExtensionWorkers = current.Spec.ExtensionWorkers
	case declared == "" && source != nil && len(libraries)+len(source.WorkerLibraries()) > 0:
		spec.ExtensionWorkers = model.WorkersStopped // the source's jobs are in the data, even if the library comes later
	}

	var warnings []string
	names := strings.Join(libraries, ", ")
	switch stopped := spec.StoppedLibraries(); {
	case len(stopped) > 0 && (current == nil || !slices.Equal(stopped, current.Spec.StoppedLibraries())):
		warnings = append(warnings, api.DescribeStoppedWorkers(*spec))
	case len(stopped) > 0 || len(libraries) == 0:
	case source != nil:
		warnings = append(warnings, "the background workers of "+names+" start at once, and do in the copy what they "+
			"do in its source; to prevent that, remove "+model.ExtensionWorkersField)
	}
	if source != nil && tracksCommits(source) && !tracksCommits(spec) {
		warnings = append(warnings, "the copy loses the commit timestamps; to keep them, set track_commit_timestamp")
	}
	return warnings, nil
}

func tracksCommits(spec *model.ClusterSpec) bool {
	return config.IsOn(config.Value(spec.Parameters, "track_commit_timestamp"))
}

// withWorkerStep adds to the steps of a restore in place what the extensions do afterwards. The cluster remains the
// only one of its kind, so it keeps its setting.
func withWorkerStep(spec model.ClusterSpec, steps []string) []string {
	if libraries := spec.WorkerLibraries(); len(libraries) > 0 && spec.ExtensionWorkers != model.WorkersStopped {
		return append(steps, "resume the background workers of "+strings.Join(libraries, ", ")+" at once; to look at "+
			"the data before they run, first set "+model.ExtensionWorkersField+" to stopped")
	}
	if note := api.DescribeStoppedWorkers(spec); note != "" {
		return append(steps, "start no jobs: "+note)
	}
	return steps
}
