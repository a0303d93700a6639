package backups

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
)

const subscriptionsWarning = "any subscriptions of the source are disabled, and leave their slots to it; to take one " +
	"over, disable it there, and then run the ALTER SUBSCRIPTION that pgctl events shows after the promotion"

// checkPromotion tells what a standby cluster does with the subscriptions and jobs of its source if the plan promotes
// it; see package detach. It must precede prepareWorkers, which does not keep model.WorkersRunning.
//
// It returns CodeRefused if workers of extensions would start without the manifest's consent. They cannot be stopped
// as in a clone: a hot standby must have as much room for workers as its source, and starts them when it is promoted.
func checkPromotion(p *feature.Plan) (warnings []string, err error) {
	current := p.Current
	wanted := p.Wanted
	if current == nil || !current.Spec.Standby.Enabled() || wanted.Spec.Standby.Enabled() {
		return nil, nil
	}

	libraries := slices.Concat(current.Spec.WorkerLibraries(), wanted.Spec.WorkerLibraries())
	slices.Sort(libraries)
	libraries = slices.Compact(libraries)
	if slices.ContainsFunc(p.LiveStatus(current.Name), hasEarlierLibraries) {
		libraries = append(libraries, "the libraries that stay loaded until the pending restart")
	}
	if len(libraries) == 0 {
		return []string{subscriptionsWarning}, nil
	}

	workers := "the background workers of " + strings.Join(libraries, ", ") +
		" start with the promotion, and do what they do in the source"
	if wanted.Spec.ExtensionWorkers != model.WorkersRunning {
		return nil, model.Errorf(model.CodeRefused, "%s", workers).At(model.ExtensionWorkersField).
			WithHint("to take over from the source, set it to running; for a rehearsal, first remove them from " +
				"shared_preload_libraries and wait for the restart")
	}
	if slices.Contains(libraries, "pg_cron") {
		workers += "; local jobs get this cluster's port only if they have the source's, so check cron.job.nodeport"
	}
	return []string{subscriptionsWarning, workers}, nil
}

func hasEarlierLibraries(s api.LiveStatus) bool {
	return slices.Contains(s.PendingRestart, "shared_preload_libraries")
}
