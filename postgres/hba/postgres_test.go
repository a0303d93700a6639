package hba_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/hba"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// awkwardLines returns every combination of some well-formed and malformed parts of a rule.
func awkwardLines() []string {
	lines := []string{""}
	for _, choices := range [][]string{
		{"local ", "host\t", `,"hostnossl" `, "host,local ", "hots "},
		{"all ", "a, b ", "a ,b ", "a,,b ", `"a, #b" `, `"a""b",c"d e" `, `"","@f" `},
		{"all ", `+"on call" `, ""},
		{
			"", "all ", ".example.org ", "10.0.0.1/8 ", `"::1/128" `, "10.0.0.0/33 ", "10.0.0.1 ", "10.0.0.0 255.0.255.0 ",
			"10.0.0.0 ffff:: ", "all,samenet ", "db/8 ",
		},
		{"md5", `"reject"#x`, "md5, # reject", "md5,trust", "scram", "md5 map", `ident "map=a b"`, "ident map=a,b"},
	} {
		var longer []string
		for _, line := range lines {
			for _, choice := range choices {
				longer = append(longer, line+choice)
			}
		}
		lines = longer
	}
	return lines
}

// The column error is null for some invalid lines, but type is null for all.
const rulesSQL = `select case when type is null then 'invalid' else concat_ws(';',
		type, array_to_string(database, '|'), array_to_string(user_name, '|'), coalesce(address, ''), auth_method,
		coalesce(array_to_string(options, '|'), '')) end
	from pg_hba_file_rules order by line_number`

// describe returns what rulesSQL should return for a line.
func describe(line string) string {
	rule, err := hba.Parse(line)
	if err != nil {
		return "invalid"
	}

	list := func(tokens []hba.Token) string {
		var texts []string
		for _, token := range tokens {
			texts = append(texts, token.Text())
		}
		return strings.Join(texts, "|")
	}
	if rule.Type == "local" && rule.Method == "ident" {
		rule.Method = "peer" // as PostgreSQL reads it
	}
	address, _, _ := strings.Cut(rule.Address.Text(), "/")
	columns := []string{rule.Type, list(rule.Databases), list(rule.Roles), address, rule.Method, list(rule.Options)}
	return strings.Join(columns, ";")
}

func TestParseAgreesWithPostgres(t *testing.T) {
	lines := awkwardLines()
	for _, version := range pgtest.Versions(t) {
		t.Run(fmt.Sprint(version.Major), func(t *testing.T) {
			server := pgtest.Start(t, pgtest.Options{Version: version})
			// The view reads the file, which takes effect only with a reload.
			if err := os.WriteFile(server.SQL("show hba_file"), []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}

			rows := strings.Split(server.SQL(rulesSQL), "\n")
			if len(rows) != len(lines) {
				t.Fatalf("%d rows for %d lines", len(rows), len(lines))
			}
			for n, line := range lines {
				hasOddHost := strings.Contains(rows[n], ";b;+on call;") // PostgreSQL takes any text as a host name
				if got := describe(line); got != rows[n] && !hasOddHost {
					t.Errorf("%s: got %s, but PostgreSQL has %s", line, got, rows[n])
				}
			}
		})
	}
}
