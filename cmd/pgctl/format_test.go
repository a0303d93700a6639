package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/output"
	"github.com/pgctl/pgctl/internal/formattest"
	"github.com/pgctl/pgctl/model"
)

func TestStableFormat(t *testing.T) {
	var syntax []string
	documents := append(formattest.Fields("change: ", output.Change{}), formattest.Fields("error: ", model.Error{})...)
	outcomes := []output.Outcome{output.Done, output.Planned, output.Submitted, output.Pending, output.Failed}
	for _, outcome := range outcomes {
		documents = append(documents, "change: .outcome = "+string(outcome))
	}

	for _, l := range allLeaves() {
		if strings.HasPrefix(l.path, "system debug ") {
			continue
		}
		syntax = append(syntax, syntaxOf(l)...)
		for _, zero := range l.Prints {
			documents = append(documents, documentFields(l.path+": ", zero)...)
		}
	}

	formattest.Each(t, func(r formattest.Release) {
		r.Keeps("commands.txt", syntax)
		r.Keeps("documents.txt", documents)
		r.Keeps("exit-statuses.txt", exitStatusFacts())
	})
}

func syntaxOf(l leaf) []string {
	facts := []string{l.path}
	for n, argument := range strings.Fields(l.ArgsUsage) {
		facts = append(facts, fmt.Sprintf("%s: argument %d is %s", l.path, n+1, argument))
		if isOptional(argument) { // a release that required it is served too
			facts = append(facts, fmt.Sprintf("%s: argument %d is %s", l.path, n+1, strings.Trim(argument, "[]")))
		}
	}

	for _, f := range l.allFlags() {
		for _, name := range f.Names() {
			for value := range strings.SplitSeq(valueOf(f), "|") {
				facts = append(facts, strings.TrimSpace(l.path+": option "+name+" "+value))
			}
		}
		for _, variable := range f.(cli.DocGenerationFlag).GetEnvVars() {
			facts = append(facts, "variable "+variable+" sets "+f.Names()[0])
		}
	}
	return facts
}

// documentFields is like formattest.Fields for the document that output.New makes of a value.
func documentFields(prefix string, zero any) []string {
	t := reflect.TypeOf(zero)
	if t.Kind() == reflect.Slice {
		return formattest.Fields(prefix+".items", zero)
	}

	fields := formattest.Fields(prefix, zero)
	if name := output.ItemsField(t); name != "" {
		list := regexp.MustCompile(`: \.` + name + `\b`)
		for n := range fields {
			fields[n] = list.ReplaceAllString(fields[n], ": .items")
		}
	}
	return fields
}

func exitStatusFacts() (facts []string) {
	for code, status := range exitStatusByCode {
		facts = append(facts, fmt.Sprintf("%d error %s", status, code))
	}
	for meaning, status := range map[string]int{
		"degraded": exitDegraded, "down": exitDown, "different": exitDifferent, "pending": exitPending,
		"interrupted": exitInterrupted, "compare: unequal": exitUnequal, "compare: trouble": exitTrouble,
	} {
		facts = append(facts, fmt.Sprintf("%d %s", status, meaning))
	}
	return facts
}
