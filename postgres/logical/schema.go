package logical

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// schemaCopy copies the schema of one database with PostgreSQL's tools. Those of the newer side can read both.
type schemaCopy struct {
	InitialSyncOptions
	pair
}

func (s schemaCopy) path(name string) string { return filepath.Join(s.Dir, name) }

// run runs a tool, which connects like c unless that is nil. It returns the errors after which that has continued.
func (s schemaCopy) run(ctx context.Context, c *client, tool string, args ...string) ([]string, error) {
	major := max(s.from.major(), s.to.major())
	installed, ok := (&model.Host{Postgres: s.Installed}).Installation(major)
	if !ok {
		return nil, refused("the tools of PostgreSQL %d are not installed", major)
	}

	cmd := exec.CommandContext(ctx, filepath.Join(installed.Bin, tool), args...)
	if c != nil {
		var caFile string
		if ca := c.server.Login.CA; len(ca) > 0 {
			caFile = s.path("ca.crt")
			//nolint:forbidigo // in a job of the cluster's OS user
			if err := os.WriteFile(caFile, ca, 0o600); err != nil {
				return nil, err
			}
		}

		options := "-c role=none -c default_transaction_read_only=off -c synchronous_commit=off"
		if c.superuser { // event triggers must not fire, indexes may be large, and user mappings hold passwords
			options += " -c session_replication_role=replica -c temp_file_limit=-1" +
				" -c log_statement=none -c log_min_error_statement=panic -c log_min_duration_statement=-1"
		}
		conninfo := c.server.conninfo(c.database, caFile, map[string]string{"options": options})
		cmd.Args = append(cmd.Args, "--dbname", conninfo)
		cmd.Env = append(os.Environ(), "PGPASSWORD="+c.server.Login.Password)
	}

	var messages bytes.Buffer
	cmd.Stderr = &messages
	err := cmd.Run()
	reasons := errorLine.FindAllString(messages.String(), -1)
	if err != nil {
		return nil, fmt.Errorf("%s failed for database %s: %s", tool, s.from.database, append(reasons, err.Error())[0])
	}
	return reasons, nil
}

// errorLine leaves out the further lines of a message, which may quote rows.
var errorLine = regexp.MustCompile(`(?:ERROR|FATAL|error): .*`)

// part is a selection of the entries of a dump, and the name of the file that lists them.
type part string

const (
	objects       part = "objects"
	privileges    part = "privileges"
	eventTriggers part = "event-triggers"
)

// partOf returns the part of a line of pg_restore --list, or "" if it is left out.
func (s schemaCopy) partOf(line string) part {
	words := strings.Fields(line)
	entry := strings.TrimPrefix(strings.Join(words[min(3, len(words)):], " "), "COMMENT - ")
	is := func(kind string) bool { return strings.HasPrefix(entry, kind+" ") }
	switch {
	case is("PUBLICATION") && strings.Contains(entry, " "+model.LinkPrefix),
		is("EXTENSION") && slices.Contains(s.SkipExtensions, strings.Trim(words[len(words)-1], `"`)):
		return ""
	case is("ACL"), is("DEFAULT ACL"):
		return privileges
	case is("EVENT TRIGGER"):
		return eventTriggers
	}
	return objects
}

// dump reads the schema as of an exported snapshot, and lists its parts.
func (s schemaCopy) dump(ctx context.Context, snapshot string) error {
	_, err := s.run(ctx, s.from, "pg_dump", "--format=custom", "--section=pre-data", "--section=post-data", "-B",
		"--no-subscriptions", "--lock-wait-timeout=60000", "--snapshot", snapshot, "--file", s.path("schema"))
	if err != nil {
		return err
	}
	if _, err := s.run(ctx, nil, "pg_restore", "--list", "--file", s.path("list"), s.path("schema")); err != nil {
		return err
	}

	for _, p := range []part{objects, privileges, eventTriggers} {
		err := editLines(s.path("list"), s.path(string(p)), func(line string) string {
			if s.partOf(line) != p {
				return ""
			}
			return line
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// beforeData creates all but indexes, constraints and triggers. It returns the privileges that concern objects which
// the version of To lacks.
func (s schemaCopy) beforeData(ctx context.Context, snapshot string) (notes []string, err error) {
	if err := s.dump(ctx, snapshot); err != nil {
		return nil, err
	}
	if _, err := s.load(ctx, objects, "--section=pre-data"); err != nil {
		return nil, err
	}

	failures, err := s.load(ctx, privileges)
	for _, text := range slices.Compact(failures) {
		text = "database " + s.to.database + ": a privilege was not copied: " + text
		if !strings.HasSuffix(text, "not exist") {
			return nil, errors.New(text)
		}
		notes = append(notes, text)
	}
	return notes, err
}

// afterData creates the rest.
func (s schemaCopy) afterData(ctx context.Context) (err error) {
	if s.to.major() < s.from.major() {
		_, err = s.load(ctx, objects, "--section=post-data")
	} else {
		_, err = s.run(ctx, s.to, "pg_restore",
			s.restoreArgs(objects, "--section=post-data", "--exit-on-error", "--jobs", strconv.Itoa(s.Jobs))...)
	}
	if err != nil {
		return err
	}

	// Only a managed service lets another role than a superuser own an event trigger.
	_, err = s.load(ctx, eventTriggers, "--no-owner")
	return err
}

// restoreArgs enables row security, under which the owner of a materialized view refreshes it.
func (s schemaCopy) restoreArgs(p part, more ...string) []string {
	return append(more, "--no-tablespaces", "--enable-row-security", "--use-list", s.path(string(p)), s.path("schema"))
}

// load restores a part as a script, which it adapts to the version of To. Only privileges continue after an error.
func (s schemaCopy) load(ctx context.Context, p part, args ...string) (failures []string, err error) {
	args = s.restoreArgs(p, append(args, "--file", s.path("original"))...)
	if _, err := s.run(ctx, nil, "pg_restore", args...); err != nil {
		return nil, err
	}

	err = editLines(s.path("original"), s.path("script"), func(line string) string {
		if p == privileges && s.to.major() < 17 {
			line = maintainPrivilege.ReplaceAllString(line, "")
		}
		return portable(line)
	})
	if err != nil {
		return nil, err
	}

	return s.run(ctx, s.to, "psql", "--no-psqlrc", "--quiet", fmt.Sprint("--set=ON_ERROR_STOP=", p != privileges),
		"--file", s.path("script"))
}

var maintainPrivilege = regexp.MustCompile(`^.*(GRANT|REVOKE) MAINTAIN ON .*|,MAINTAIN\b|\bMAINTAIN,`)

var columnOptions = regexp.MustCompile(`^(ALTER (?:FOREIGN )?TABLE ONLY .* SET \()(.*pg_attver=.*)\);\n$`)

// portable removes from a line of a dump what other releases reject: a setting that is new in 17, and the option
// pg_attver, which 15.20 gives to columns and which the pg_dump of earlier releases does not know to omit.
func portable(line string) string {
	if line == "SET transaction_timeout = 0;\n" {
		return ""
	}

	m := columnOptions.FindStringSubmatch(line)
	if m == nil {
		return line
	}

	options := slices.DeleteFunc(strings.Split(m[2], ", "),
		func(o string) bool { return strings.HasPrefix(o, "pg_attver=") })
	if len(options) == 0 {
		return ""
	}
	return m[1] + strings.Join(options, ", ") + ");\n"
}

// editLines copies a file, and replaces each line including its newline.
//
//nolint:forbidigo // in a job of the cluster's OS user
func editLines(from, to string, edit func(string) string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	out, err := os.Create(to)
	if err != nil {
		return err
	}

	r := bufio.NewReader(in)
	w := bufio.NewWriter(out)
	for err == nil {
		var line string
		line, err = r.ReadString('\n')
		_, _ = w.WriteString(edit(line)) // Flush returns the error
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errors.Join(err, w.Flush(), out.Close())
}
