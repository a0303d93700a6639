package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const unknownCell = "unknown"

func listDatabasesCommand() *command {
	return selectingCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list the databases, and who can read and write them",
		Description: withExamples(
			"Reads the primary's catalogs, so it also shows what was made with SQL. ACCESS has the roles that can log in,\n"+
				"apart from superusers. JSON also has the settings, and the versions of extensions. If a database\n"+
				"cannot be examined, the exit status is 1. Without CLUSTER, it asks all that are not stopped.",
			"pgctl database list shop", "pgctl database list shop -o json", "pgctl database list --extension pg_trgm"),
		Flags:  []cli.Flag{&cli.StringFlag{Name: "extension", Usage: "only the databases that have `EXTENSION`"}},
		Prints: []any{api.Databases{}, api.Answers[api.Databases]{}},
	}, listDatabases)
}

func listDatabases(ctx context.Context, s *session, args []string) error {
	isWanted := func(e api.ExtensionInfo) bool { return e.Name == s.String("extension") }
	return question[api.Databases]{
		ask: func(ctx context.Context, cluster string) (api.Databases, error) {
			out, err := s.api.Databases(ctx, cluster)
			out.Databases = slices.DeleteFunc(out.Databases, func(d api.DatabaseInfo) bool {
				return s.IsSet("extension") && d.Problem == "" && !slices.ContainsFunc(d.Extensions, isWanted)
			})
			return out, err
		},
		header:  "DATABASE\tSOURCE\tOWNER\tSIZE\tEXTENSIONS\tACCESS\tLAST CLIENT",
		rows:    printDatabases,
		cluster: func(out api.Databases) string { return out.Cluster },
		footer:  func(w io.Writer, out api.Databases) { printUnexamined(w, out.Unexamined()) },
	}.put(ctx, s, args)
}

func printDatabases(w io.Writer, out api.Databases) {
	for _, d := range out.Databases {
		size := unknownCell
		if d.SizeBytes != nil {
			size = model.FormatBytes(*d.SizeBytes)
		}

		var extensions, access []string
		for _, e := range d.Extensions {
			if e.Source == api.SourceSQL {
				e.Name += " (sql)"
			}
			extensions = append(extensions, e.Name)
		}
		for _, a := range d.Access {
			access = append(access, a.Role+": "+a.Describe())
		}

		if d.Problem != "" && len(extensions) == 0 {
			extensions = []string{unknownCell}
		}
		if d.Problem != "" && len(access) == 0 {
			access = []string{unknownCell}
		}

		client := noClient(out.ClientsProblem)
		if c := d.LastClient; c != nil {
			client = c.Role + ", " + lastSeen(*c)
		}
		rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
			d.Name, d.Source, d.Owner, size, listCell(extensions), listCell(access), client)
	}
}

func listRolesCommand() *command {
	return selectingCommand(&command{
		Name: "list", ArgsUsage: "[CLUSTER]", Usage: "list the roles, and what they can read and write",
		Description: withExamples(
			"Reads the primary's catalogs, so it also shows what was made with SQL. It leaves out the predefined roles\n"+
				"and pgctl's own. JSON also has the settings. If a database cannot be examined, the access in it is\n"+
				"unknown, and the exit status is 1. Without CLUSTER, it asks all that are not stopped.",
			"pgctl role list shop", "pgctl role list shop -o json", "pgctl role list --user alice -l env=prod"),
		Flags:  []cli.Flag{userFlag("only `ROLE`")},
		Prints: []any{api.Roles{}, api.Answers[api.Roles]{}},
	}, listRoles)
}

const rolesHeader = "ROLE\tSOURCE\tATTRIBUTES\tMEMBER OF\tLIMIT\tACCESS\tLAST SEEN\tPASSWORD AGE"

func listRoles(ctx context.Context, s *session, args []string) error {
	return question[api.Roles]{
		ask: func(ctx context.Context, cluster string) (api.Roles, error) {
			out, err := s.api.Roles(ctx, cluster)
			out.Roles = slices.DeleteFunc(out.Roles, func(r api.RoleInfo) bool {
				return s.IsSet("user") && r.Name != s.String("user")
			})
			return out, err
		},
		header:  rolesHeader,
		rows:    printRoles,
		cluster: func(out api.Roles) string { return out.Cluster },
		footer:  func(w io.Writer, out api.Roles) { printUnexamined(w, out.Unexamined) },
	}.put(ctx, s, args)
}

func printRoles(w io.Writer, out api.Roles) {
	for _, r := range out.Roles {
		limit := "-"
		if r.ConnectionLimit != nil {
			limit = strconv.Itoa(*r.ConnectionLimit)
		}

		var access []string
		for _, a := range r.Access {
			access = append(access, a.Database+": "+a.Describe())
		}
		if r.ListsAccess() {
			access = append(access, unknownAccess(out.Unexamined)...)
		}

		seen := noClient(out.ClientsProblem)
		if r.LastClient != nil {
			seen = lastSeen(*r.LastClient)
		}
		rowf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", r.Name, r.Source, listCell(r.Attributes), listCell(r.MemberOf),
			limit, listCell(access), seen, formatDays(r.PasswordSince))
	}
}

func printUnexamined(w io.Writer, all []api.UnexaminedDatabase) {
	for _, d := range all {
		rowf(w, "Database %s could not be examined: %s\n", d.Name, d.Problem)
	}
}

// unknownAccess returns the items that end the ACCESS of a role.
func unknownAccess(unexamined []api.UnexaminedDatabase) (items []string) {
	const maxNamed = 3
	if len(unexamined) > maxNamed {
		return []string{fmt.Sprintf("%d databases: %s", len(unexamined), unknownCell)}
	}
	for _, d := range unexamined {
		items = append(items, d.Name+": "+unknownCell)
	}
	return items
}

// noClient returns the cell for a missing last client, given api.Roles.ClientsProblem.
func noClient(problem string) string {
	if problem != "" {
		return unknownCell
	}
	return "-"
}

func lastSeen(c api.Client) string {
	if c.Sessions > 0 {
		return "now"
	}
	return formatAge(time.Since(c.LastSeen).Milliseconds())
}
