package main

import (
	"context"
	"fmt"
	"io"

	"github.com/pgctl/pgctl/model"
)

// printSteps prints the plan of a restore, an upgrade or a migration.
func (s *session) printSteps(plan any, cluster, summary string, steps []string, notes ...string) error {
	return s.print(plan, func(w io.Writer) {
		fmt.Fprintf(w, "cluster %s: %s\n", cluster, summary)
		for i, step := range steps {
			fmt.Fprintf(w, "  %d. %s\n", i+1, step)
		}
		for _, note := range notes {
			fmt.Fprintf(w, "  note: %s\n", note)
		}
	})
}

// endsWithPlan reports whether a command that has planned a change ends there. If so, it notes that change.
func (s *session) endsWithPlan() bool {
	s.noteChange(s.Bool("dry-run"))
	return s.Bool("dry-run")
}

// noteAccepted takes the response to a change whose plan has been printed, or returns the request's error. The response
// replaces the plan in JSON and YAML.
func (s *session) noteAccepted(response any, err error) error {
	if err != nil {
		return err
	}

	s.noteChange(true)
	return s.print(response, func(io.Writer) {})
}

// followEarlier ends a repeated command by following the operation that the first has started.
func (s *session) followEarlier(ctx context.Context, id model.OperationID) error {
	s.progressf("this has been requested already, as operation %d", id)
	if s.Bool("dry-run") {
		return nil
	}
	return s.follow(ctx, id)
}
