package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/manual"
	"github.com/pgctl/pgctl/model"
)

func explainCommand() *command {
	return &command{
		Name: "explain", ArgsUsage: "[TOPIC]", Usage: "print the runbook of a problem or alert, or a guide",
		Description: withExamples(
			"TOPIC is the code of a problem, or the name of an alert, a runbook or a guide. Without it, all are\n"+
				"listed. They are part of the binary, so this needs no daemon and no network.",
			"pgctl explain primary-disk-full",
			"pgctl explain PgctlClusterDown",
			"pgctl explain guides/undo"),
		Prints: []any{topicIndex{}, manual.Topic{}},
		Run:    explain,
	}
}

type topicIndex struct {
	Runbooks []manual.Topic `json:"runbooks"`
	Guides   []string       `json:"guides"`
}

func explain(_ context.Context, s *session, args []string) error {
	if len(args) == 0 {
		return s.print(topicIndex{Runbooks: manual.Runbooks(), Guides: manual.Guides()}, printTopics)
	}

	topic, ok := manual.Find(args[0])
	if !ok {
		return unknownTopic(args[0])
	}
	return s.print(topic, func(w io.Writer) { fmt.Fprint(w, topic.Text()) })
}

func unknownTopic(name string) error {
	e := model.Errorf(model.CodeNotFound, "there is no runbook or guide %q", name)
	if similar := manual.Containing(name); len(similar) > 0 {
		return e.WithHint("did you mean %s?", strings.Join(similar, ", "))
	}
	return e.WithHint("run pgctl explain, which lists all").Suggest(name, manual.Names())
}

func printTopics(w io.Writer) {
	const perLine = 3

	fmt.Fprintln(w, "Runbooks, with their problems and alerts:")
	for _, runbook := range manual.Runbooks() {
		fmt.Fprintln(w, "  "+runbook.Name)
		for names := range slices.Chunk(slices.Concat(runbook.Codes, runbook.Alerts), perLine) {
			fmt.Fprintln(w, "      "+strings.Join(names, ", "))
		}
	}

	fmt.Fprintln(w, "\nGuides:")
	for names := range slices.Chunk(manual.Guides(), perLine) {
		fmt.Fprintln(w, "  "+strings.Join(names, "\t"))
	}
	fmt.Fprintln(w, "\nIf you do not know where to begin: pgctl explain find-the-cause")
}
