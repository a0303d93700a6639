package webhooks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	problemevents "github.com/pgctl/pgctl/node/features/problems"
)

// What happens to many clusters at once has one cause, such as a lost host. People get that as one line. The other
// formats are for programs, which route and group by themselves.

// topic is what events have in common if they say the same about different clusters.
type topic struct {
	kind     model.EventKind
	code     model.ProblemCode
	severity model.Severity
}

func topicOf(e model.Event) topic { return topic{e.Kind, e.Code, e.Severity} }

// crowds returns the topics that many clusters have, each with the team of each cluster.
func crowds(events []model.Event) map[topic]map[string]string {
	all := map[topic]map[string]string{}
	for _, e := range events {
		if e.Cluster == "" {
			continue
		}
		if all[topicOf(e)] == nil {
			all[topicOf(e)] = map[string]string{}
		}
		all[topicOf(e)][e.Cluster] = string(e.Owner)
	}
	maps.DeleteFunc(all, func(_ topic, teams map[string]string) bool { return len(teams) < problemevents.Many })
	return all
}

func hasCrowd(events []model.Event) bool { return len(crowds(events)) > 0 }

// fold replaces the events of each crowd by the first, with a message about all.
func fold(events []model.Event) (folded []model.Event) {
	const maxNames = 8
	all := crowds(events)
	isFolded := map[topic]bool{}
	for _, e := range events {
		teams, isCrowd := all[topicOf(e)]
		switch {
		case !isCrowd || e.Cluster == "":
		case isFolded[topicOf(e)]:
			continue
		default:
			isFolded[topicOf(e)] = true
			names := slices.Sorted(maps.Keys(teams))
			if len(names) > maxNames {
				names = append(names[:maxNames], "...")
			}
			e.Message = fmt.Sprintf("%s; in %s: %s", strings.Join(names, ", "), e.Cluster, e.Message)
			e.Instance = problemevents.DescribeClusters(slices.Collect(maps.Values(teams)))
		}
		folded = append(folded, e)
	}
	return folded
}

// isSpreading reports whether more clusters may be about to join a crowd, for which it is worth waiting a little. The
// problems of all are checked every 5 s. An outage is not held back.
func isSpreading(events []model.Event, interval time.Duration) bool {
	sinceFirst, sinceLast := time.Since(events[0].At), time.Since(events[len(events)-1].At)
	return sinceLast >= 0 && sinceLast < interval*6/10 && sinceFirst < 2*interval &&
		!slices.ContainsFunc(events, isUrgent) && hasCrowd(events)
}
