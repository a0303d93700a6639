package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/postgres/session"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
)

// initdb creates a data directory with the checksums and WAL segment size of the old one, whatever the defaults of the
// new version. pg_upgrade carries over the locales and encodings.
func (j *job) initdb(ctx context.Context, dir string) error {
	old, err := control.ReadControlData(ctx, j.OldBin, j.OldData)
	if err != nil {
		return fmt.Errorf("read the control file of %s: %w", j.OldData, err)
	}

	args := []string{
		"-D", dir, "--username=" + j.Superuser, "--auth-local=trust", "--auth-host=reject", "--no-instructions",
		"--encoding=UTF8", "--locale=C", "--wal-segsize=" + fmt.Sprint(old.SegmentSize>>20),
	}
	help, _ := j.run(ctx, j.NewBin, "initdb", "--help") // a missing program is reported below
	if old.ChecksumVersion != 0 {
		args = append(args, "--data-checksums")
	} else if strings.Contains(help, "--no-data-checksums") {
		args = append(args, "--no-data-checksums")
	}

	if output, err := j.run(ctx, j.NewBin, "initdb", args...); err != nil {
		return fmt.Errorf("initdb: %w: %s", err, errorLines(output))
	}
	return nil
}

// pgUpgrade durably upgrades OldData into the result of initdb in newData, and returns what is left to do by hand.
func (j *job) pgUpgrade(ctx context.Context, newData string) (notes []string, err error) {
	oldMajor, oldErr := control.MajorOf(j.OldData)
	newMajor, err := control.MajorOf(newData)
	if err := errors.Join(oldErr, err); err != nil {
		return nil, err
	}

	sockets, hba, err := newSocketDir()
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(sockets) }() // holds nothing of value

	// The new server gets the declared parameters, such as the libraries that extensions need, but not their memory: in
	// a rehearsal, the instance is running beside it.
	err = errors.Join(appendSettings(newData, j.Parameters),
		appendSettings(newData, config.Sandbox{Major: newMajor, Parameters: j.Parameters}.Settings()),
		appendSettings(newData, map[string]string{
			"shared_buffers":  config.DefaultSharedBuffers,
			"huge_pages":      "off",
			"lc_messages":     "C",
			"log_destination": "stderr",
		}))
	if err != nil {
		return nil, err
	}

	args := []string{
		"--old-bindir", j.OldBin, "--new-bindir", j.NewBin, "--old-datadir", j.OldData, "--new-datadir", newData,
		"--username=" + j.Superuser, "--socketdir", sockets, "--jobs", strconv.Itoa(min(runtime.NumCPU(), 8)),
		"--old-options", serverOptions(oldMajor, hba),
	}
	if j.Link {
		args = append(args, "--link")
	}
	if output, err := j.run(ctx, j.NewBin, "pg_upgrade", args...); err != nil {
		return nil, fmt.Errorf("pg_upgrade failed (%w): %s", err, explainFailure(output, os.ReadFile))
	}
	// After its own sync, pg_upgrade runs the new server once more, with fsync=off. Nor does it sync the renaming of the
	// old pg_control, which keeps a linked instance from starting.
	if err := durable.SyncFileSystems(append(tablespaceLinks(newData), newData, j.OldData)...); err != nil {
		return nil, err
	}

	updates, _ := os.ReadFile(filepath.Join(j.dir, "update_extensions.sql")) // exists only if there are any
	if names := updatePattern.FindAllString(string(updates), -1); len(names) > 0 {
		slices.Sort(names)
		notes = append(notes, fmt.Sprintf("extensions keep their versions until you run: %.500s",
			strings.Join(slices.Compact(names), " ")))
	}
	return notes, errors.Join(os.RemoveAll(filepath.Join(j.dir, "update_extensions.sql")),
		os.RemoveAll(filepath.Join(j.dir, "delete_old_cluster.sh")))
}

// newSocketDir creates a private directory whose path is short enough for a socket, with a pg_hba.conf that admits all.
func newSocketDir() (dir, hba string, err error) {
	dir, err = os.MkdirTemp("/tmp", "pgctl-upgrade-")
	if err != nil {
		return "", "", err
	}

	hba = filepath.Join(dir, "pg_hba.conf")
	if err := os.WriteFile(hba, []byte("local all all trust\n"), 0o600); err != nil {
		return "", "", errors.Join(err, os.RemoveAll(dir))
	}
	return dir, hba, nil
}

// serverOptions returns the command line of a temporary server. Its configuration stays as it is, for a rollback.
//
// pg_upgrade reads the next transaction ID before it starts the old server, so anything that this one wrote would be
// corrupt in the new one. archive_mode remains on, so that no WAL is removed.
func serverOptions(major int, hba string) string {
	settings := config.NoWriters(major)
	maps.Copy(settings, map[string]string{
		"hba_file":                  hba,
		"ssl":                       "off",
		"archive_command":           "",
		"synchronous_standby_names": "",
		"logging_collector":         "off",
		"log_destination":           "stderr",
		"lc_messages":               "C",
	})

	var options []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		options = append(options, "-c", name+"="+settings[name])
	}
	return strings.Join(options, " ")
}

var updatePattern = regexp.MustCompile(`(?m)^ALTER EXTENSION .* UPDATE;$`)

// run runs one of PostgreSQL's programs and returns its combined output.
func (j *job) run(ctx context.Context, bin, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(bin, name), args...)
	// The defaults of roles and databases would apply to pg_upgrade's sessions.
	cmd.Env = append(os.Environ(), "PGOPTIONS="+session.ToolOptions)
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// appendSettings overrides settings in the postgresql.conf of a data directory.
func appendSettings(dir string, settings map[string]string) error {
	f, err := os.OpenFile(filepath.Join(dir, "postgresql.conf"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if _, err := f.WriteString(config.Line(name, settings[name])); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return f.Close()
}

var (
	lastOKPattern = regexp.MustCompile(`(?s)^.*\sok\n`)
	filePattern   = regexp.MustCompile(`"?(/\S*pg_upgrade_output\.d/\S+\.(txt|log))"?`)
	errorPattern  = regexp.MustCompile(`(?:ERROR|FATAL|PANIC|error): +(.*)`)
	noisePattern  = regexp.MustCompile(`(?m)^(?:-+|Failure, exiting|"?/\S*/pg_ctl"? .*)$|\*failure\*|\bfatal\n|` +
		`Consult the last few lines of\s+\S+(?:\s+or\s+\S+)?\s+for\s+the probable cause of the failure\.`)
)

// explainFailure condenses the output of a failed pg_upgrade, and adds what the files that it refers to say. They are
// deleted with the attempt. Of logs it takes only error messages, because statements may contain passwords.
func explainFailure(output string, readFile func(string) ([]byte, error)) string {
	output = lastOKPattern.ReplaceAllString(output, "")
	var details []string
	for _, m := range filePattern.FindAllStringSubmatch(output, -1) {
		text, _ := readFile(m[1]) // pg_upgrade also names files that it has not written
		detail := strings.Join(strings.Fields(string(text)), " ")
		if m[2] == "log" {
			detail = errorLines(string(text))
		}
		if detail != "" && !slices.Contains(details, detail) {
			details = append(details, detail)
		}
	}

	output = filePattern.ReplaceAllString(noisePattern.ReplaceAllString(output, ""), "")
	output = strings.Join(strings.Fields(output), " ")
	if len(details) == 0 { // the reason comes last
		return strings.ToValidUTF8(output[max(0, len(output)-1000):], "")
	}
	return fmt.Sprintf("%.500s: %.500s", strings.TrimSuffix(output, ":"), strings.Join(details, "; "))
}

// errorLines returns the first error messages in a log.
func errorLines(log string) string {
	var messages []string
	for _, m := range errorPattern.FindAllStringSubmatch(log, 3) {
		messages = append(messages, redact.Text(m[1]))
	}
	return strings.Join(slices.Compact(messages), "; ")
}
