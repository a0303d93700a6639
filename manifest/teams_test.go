package manifest

import (
	"strings"
	"testing"
)

const teamHeader = "apiVersion: acid.zalan.do/v1\nkind: PostgresTeam\nmetadata: {name: a}\n"

func TestBadTeams(t *testing.T) {
	for text, want := range map[string]string{
		"":                   "contains no object of kind PostgresTeam",
		"kind: postgresql":   "contains no object of kind PostgresTeam",
		"kind: PostgresTeam": "metadata.name: is missing",

		teamHeader + "---\n" + teamHeader:                       "f:7: metadata.name: PostgresTeam a is defined twice",
		teamHeader + "spec: {additionalTeam: {}}":               "f:4: spec.additionalTeam: is not a known field",
		teamHeader + "spec: {additionalTeams: {a: b}}":          "spec.additionalTeams.a: must be a list",
		teamHeader + "spec: {additionalTeams: {a: [../b]}}":     `spec.additionalTeams.a[0]: "../b" is not a valid team`,
		teamHeader + "spec: {additionalMembers: {a: [pg_all]}}": `spec.additionalMembers.a[0]: "pg_all" is reserved`,
	} {
		if teams, err := ParseTeams("f", []byte(text)); teams != nil || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want %s", text, teams, err, want)
		}
	}
}

func FuzzParseTeams(f *testing.F) {
	f.Add(teamHeader + "spec: {additionalTeams: {a: &x [b]}, additionalMembers: {a: *x}}")
	f.Fuzz(func(t *testing.T, text string) {
		teams, _ := ParseTeams("f", []byte(text))
		for _, team := range teams {
			if team.Name == "" {
				t.Errorf("accepted %+v", team)
			}
		}
	})
}
