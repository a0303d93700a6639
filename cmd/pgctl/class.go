package main

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	manifests "github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

func classGroup() *command {
	g := group("class", "list, show or delete the classes that clusters follow",
		listClassesCommand(), showClassCommand(), deleteClassCommand())
	g.Description = "To create or change a class, apply a file of kind PostgresClass. See pgctl explain guides/classes."
	return g
}

func listClassesCommand() *command {
	return clientCommand(&command{
		Name: "list", Usage: "list the classes, and the clusters that violate a rule",
		Description: withExamples("A rule refuses new violations. Those listed here are older than their rule.",
			"pgctl class list"),
		Prints: []any{api.Classes{}},
	}, func(ctx context.Context, s *session, _ []string) error {
		out, err := s.api.Classes(ctx)
		if err != nil {
			return err
		}
		return s.print(out, func(w io.Writer) { printClasses(w, out) })
	})
}

func showClassCommand() *command {
	return clientCommand(&command{
		Name: "show", ArgsUsage: "CLASS", Usage: "print a class as a manifest, and how its clusters deviate from it",
		Description: withExamples("The clusters are in comments, so the output can be edited and applied.",
			"pgctl class show gold > gold.yaml"),
		Prints: []any{api.ClassDetail{}},
	}, showClass)
}

func deleteClassCommand() *command {
	return clientCommand(&command{
		Name: "delete", ArgsUsage: "CLASS", Usage: "delete a class that no cluster has",
		Description: withExamples("A deleted cluster has its class until it is purged.", "pgctl class delete bronze"),
		Effect:      modifies,
		Prints:      []any{api.ChangeResult{}},
	}, changeAction("delete class %s", (*client.Client).DeleteClass))
}

func printClasses(w io.Writer, out api.Classes) {
	fmt.Fprintln(w, "NAME\tCLUSTERS\tBEHIND\tOVERRIDING\tFIXED")
	for _, c := range out.Classes {
		behind, overriding := 0, 0
		for _, m := range c.Members {
			if m.Behind {
				behind++
			}
			overriding += min(len(m.Overrides), 1)
		}
		if c.Default {
			c.Name += " (default)"
		}
		rowf(w, "%s\t%d\t%d\t%d\t%s\n", c.Name, len(c.Members), behind, overriding, orDash(strings.Join(c.Spec.Fixed, ", ")))
	}

	if len(out.Violations) > 0 {
		fmt.Fprintln(w, "\nCLUSTER\tFIELD\tVALUE\tRULE")
	}
	for _, v := range out.Violations {
		rowf(w, "%s\t%s\t%s\t%s\n", v.Cluster, v.Path, orDash(v.Value), v.Rule)
	}
}

func showClass(ctx context.Context, s *session, args []string) error {
	out, err := s.api.Classes(ctx)
	if err != nil {
		return err
	}
	names := pluck(out.Classes, func(c api.ClassDetail) string { return c.Name })
	at := slices.Index(names, args[0])
	if at < 0 {
		return model.Errorf(model.CodeNotFound, "there is no class %s", args[0]).
			WithHint("see pgctl class list").Suggest(args[0], names)
	}

	class := out.Classes[at]
	return s.print(class, func(w io.Writer) {
		fmt.Fprint(w, class.Manifest)
		for _, m := range class.Members {
			text := "# cluster " + m.Cluster
			if m.Behind {
				text += ", which has an earlier version"
			}
			if len(m.Overrides) > 0 {
				text += ", with its own " + strings.Join(m.Overrides, ", ")
			}
			rowf(w, "%s\n", text)
		}
	})
}

func printClassPlans(w io.Writer, plans []api.ClassPlan) {
	for _, p := range plans {
		fmt.Fprintf(w, "class %s %s\n", p.Name, planWords[p.Action])
		printFieldChanges(w, p.Action, p.Changes)
		printPlans(w, mergeEqualPlans(p.Members))
		if p.Rollout != nil {
			printPlannedWaves(w, *p.Rollout)
		}
	}
}

// mergeEqualPlans returns one plan for all clusters that have the same, with their names as its name.
func mergeEqualPlans(plans []api.ClusterPlan) (merged []api.ClusterPlan) {
	var names [][]string
	for _, p := range plans {
		printed := api.ClusterPlan{Action: p.Action, Changes: p.Changes, Drift: p.Drift, Wait: p.Wait, Warnings: p.Warnings}
		at := slices.IndexFunc(merged, func(other api.ClusterPlan) bool { return reflect.DeepEqual(other, printed) })
		if at < 0 {
			at = len(merged)
			merged = append(merged, printed)
			names = append(names, nil)
		}
		names[at] = append(names[at], p.Name)
	}

	for n := range merged {
		merged[n].Name = listCell(names[n])
	}
	return merged
}

func membersOf(plans []api.ClassPlan) (all []api.ClusterPlan) {
	for _, p := range plans {
		all = append(all, p.Members...)
	}
	return all
}

// printOrigins prints the values that a member of a class has in effect.
func printOrigins(w io.Writer, c *model.Cluster) {
	if c.Spec.Class == "" {
		return
	}

	fmt.Fprintln(w, "\nFIELD\tVALUE\tFROM")
	for _, o := range manifests.Origins(c) {
		if o.Overrides != "" {
			o.From += ", instead of the class's " + o.Overrides
		}
		for value := range strings.SplitSeq(o.Value, "\n") {
			rowf(w, "%s\t%s\t%s\n", o.Path, value, o.From)
		}
	}
}
