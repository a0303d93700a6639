package api

import (
	"strings"

	"github.com/pgctl/pgctl/model"
)

// DescribeStoppedWorkers says which background workers a spec keeps from running, and how to start them. It returns ""
// if there are none.
func DescribeStoppedWorkers(spec model.ClusterSpec) string {
	libraries := spec.StoppedLibraries()
	if len(libraries) == 0 {
		return ""
	}
	return "the background workers of " + strings.Join(libraries, ", ") + " are stopped, and with them subscriptions " +
		"and parallel query; to start them, set " + model.ExtensionWorkersField + " to running"
}
