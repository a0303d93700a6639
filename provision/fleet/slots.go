package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// sampleTimeout is how long an instance may take to provide a current list of its replication slots.
const sampleTimeout = 15 * time.Second

// checkSlots refuses a minor upgrade after which PostgreSQL would no longer permit the output plugin of a logical
// slot on a primary. It must precede the installation of packages, since any restart then runs the new release.
func (f *fleet) checkSlots(ctx context.Context) error {
	hosts, err := f.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	list, err := f.api.Clusters(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}

	var problems []string
	for _, c := range list.Clusters {
		if c.Health == api.LevelStopped || !f.willRestrictPlugins(hosts.Hosts, c) {
			continue
		}
		detail, err := f.api.Cluster(ctx, c.Name, client.ReadOptions{})
		if err != nil {
			return err
		}
		stats, err := f.statistics(ctx, c.Primary, detail.Cluster.Spec.Parameters)
		if err != nil {
			problems = append(problems, c.Name+": cannot list its replication slots: "+err.Error())
		} else if text := slotProblem(stats, detail.Cluster.Spec.Parameters); text != "" {
			problems = append(problems, c.Name+": "+text)
		}
	}

	if len(problems) == 0 {
		return ctx.Err()
	}
	return model.Errorf(model.CodeRefused, "the new PostgreSQL release permits only listed output plugins:\n%s",
		strings.Join(problems, "\n")).
		WithHint("nothing was changed; apply the parameter first, which needs no restart, or use --ignore-slots")
}

// willRestrictPlugins reports whether a host of c has or will get a release of c's version with config.OutputPlugins.
func (f *fleet) willRestrictPlugins(hosts []api.HostDetail, c api.ClusterSummary) bool {
	return slices.ContainsFunc(f.targets, func(t *target) bool {
		at := slices.IndexFunc(hosts, func(h api.HostDetail) bool { return h.Name == t.entry.Name })
		if at < 0 || !slices.Contains(c.Hosts, t.entry.Name) {
			return false
		}
		installed, _ := hosts[at].Installation(c.Version)
		return config.RestrictsOutputPlugins(versionAfter(t.facts.Updates, installed))
	})
}

// versionAfter returns the version that an installation has after the package updates of host.Facts.
func versionAfter(updates []string, installed model.PostgresVersion) string {
	for _, update := range updates {
		if strings.HasPrefix(update, fmt.Sprintf("postgresql-%d ", installed.Major)) {
			_, version, _ := strings.Cut(update, " -> ")
			return version
		}
	}
	return installed.Version
}

// statistics returns the statistics of an instance. Those of an idle one can be old, and asking for them makes the
// sampler refresh them. That is awaited if the parameters allow logical slots.
func (f *fleet) statistics(ctx context.Context, name string, parameters map[string]string) (*pgview.Statistics, error) {
	if name == "" {
		return nil, model.Errorf(model.CodeUnavailable, "it has no primary")
	}

	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	var first *pgview.Statistics
	for {
		sample, err := f.api.Sample(ctx, name, "")
		if err != nil {
			return nil, err
		}
		switch stats := sample.Postgres; {
		case stats == nil:
		case !config.LogicalDecodingEnabled(parameters), first != nil && stats.Time.After(first.Time):
			return stats, nil
		case first == nil:
			first = stats
		}

		if clock.Sleep(ctx, 250*time.Millisecond) != nil {
			return nil, model.Errorf(model.CodeUnavailable, "%s does not answer queries", name)
		}
	}
}

// slotProblem names the slots that work in the running release but not in one with config.OutputPlugins, and the
// remedy. It returns "" if there are none.
func slotProblem(stats *pgview.Statistics, parameters map[string]string) string {
	if config.RestrictsOutputPlugins(stats.Version) {
		return ""
	}

	permitted := config.PermittedOutputPlugins(parameters)
	needed := slices.Clone(permitted)
	var slots []string
	for _, s := range stats.Slots {
		if s.Plugin == "" || slices.Contains(permitted, s.Plugin) {
			continue
		}
		slots = append(slots, fmt.Sprintf("slot %s uses %q", s.Name, s.Plugin))
		if !slices.Contains(needed, s.Plugin) {
			needed = append(needed, s.Plugin)
		}
	}

	if len(slots) == 0 {
		return ""
	}
	return fmt.Sprintf("%s; add %s: %q to spec.postgresql.parameters",
		strings.Join(slots, ", "), config.OutputPlugins, strings.Join(needed, ", "))
}
