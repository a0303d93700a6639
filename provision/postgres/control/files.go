package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

const (
	confName  = "postgresql.conf"
	hbaName   = "pg_hba.conf"
	identName = "pg_ident.conf"
	autoName  = "postgresql.auto.conf"
)

// WriteFiles has the configuration read by the server's own parser, puts it in place durably, and
// strips guarded settings from postgresql.auto.conf. True when something changed: a running server
// is then to be told by Reload. When a line is refused, nothing is changed, and the error
// (CodeInvalid) says which.
func (i *Instance) WriteFiles(ctx context.Context, f config.Files) (bool, error) {
	if ok, err := i.Exists(""); err != nil || !ok {
		return false, errors.Join(err, i.errIfAbsent(ok))
	}
	stripped, err := i.stripAuto()
	if err != nil || i.hasFiles(f) {
		return stripped, err
	}
	i.loadedConf.Store(nil)
	i.reportEdits(f)
	if err := i.checkOnce(ctx, f.Conf); err != nil {
		return stripped, err
	}
	if err := i.writeHBA(ctx, f); err != nil {
		return stripped, err
	}
	_, err = i.write(i.file(confName), []byte(f.Conf))
	return true, err
}

func (i *Instance) file(name string) string { return filepath.Join(i.PGData(), name) }

func (i *Instance) errIfAbsent(present bool) error {
	if present {
		return nil
	}
	return model.Errorf(model.CodeNotFound, "%s has no data directory", i.Name)
}

func (i *Instance) hasFiles(f config.Files) bool {
	for name, want := range map[string]string{confName: f.Conf, hbaName: f.HBA, identName: f.Ident} {
		if text, err := ReadPlain(i.file(name)); err != nil || string(text) != want {
			return false
		}
	}
	return true
}

// generatedSettings are settings whose values only this product makes. A file that differs from one that was
// checked in these alone is not checked again: a failover changes them several times, and every start
// of the server program would cost it tens of milliseconds.
var generatedSettings = regexp.MustCompile(`(?m)^(synchronous_standby_names|primary_conninfo|primary_slot_name|restore_command|archive_command|` +
	`sync_replication_slots|synchronized_standby_slots|max_standby_\w+_delay|wal_init_zero|wal_keep_size|wal_retrieve_retry_interval|pgctl\.\w+) .*\n|^hot_standby_feedback = 'on'\n`)

func (i *Instance) checkOnce(ctx context.Context, conf string) error {
	rest := generatedSettings.ReplaceAllString(conf, "")
	if checked := i.validConf.Load(); checked != nil && *checked == rest {
		return nil
	}
	err := i.checkConf(ctx, conf)
	if err == nil {
		i.validConf.Store(&rest)
	}
	return err
}

// checkConf lets the server program read a postgresql.conf.
func (i *Instance) checkConf(ctx context.Context, conf string) error {
	dir := filepath.Join(i.Dir(), "check")
	if err := i.mkdirOwned(dir); err != nil {
		return err
	}
	err := i.tryConf(ctx, dir, conf)
	var failed *toolError
	if errors.As(err, &failed) && ctx.Err() == nil {
		return model.Errorf(model.CodeInvalid, "the server refuses the configuration: %s", failed.message())
	}
	return err
}

// tryConf does it in a folder without any other.
func (i *Instance) tryConf(ctx context.Context, dir, conf string) error {
	path := filepath.Join(dir, confName)
	if _, err := i.write(path, []byte(conf)); err != nil {
		return err
	}
	_, err := i.runTool(ctx, dir, nil, "postgres", "-C", "port", "-D", dir)
	return err
}

var messagePattern = regexp.MustCompile(`(?:LOG|ERROR|FATAL|HINT|DETAIL|WARNING): +([^;]*)`)

// message is what the server said, without dates, and without what always stands there.
func (e *toolError) message() string {
	var parts []string
	for _, m := range messagePattern.FindAllStringSubmatch(e.output, -1) {
		if !strings.HasPrefix(m[1], "skipping missing") && !strings.HasPrefix(m[1], "configuration file") {
			parts = append(parts, m[1])
		}
	}
	if len(parts) == 0 {
		return e.output
	}
	return strings.Join(parts, ": ")
}

// writeHBA puts pg_hba.conf and pg_ident.conf in place; if the server runs and cannot read them, it
// puts the old ones back.
func (i *Instance) writeHBA(ctx context.Context, f config.Files) error {
	old, changed := map[string][]byte{}, false
	for name, text := range map[string]string{hbaName: f.HBA, identName: f.Ident} {
		before, err := ReadPlain(i.file(name)) // it may be put back
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ELOOP) && model.CodeOf(err) != model.CodeRefused {
			return err
		}
		old[name] = before
		wrote, err := i.write(i.file(name), []byte(text))
		if err != nil {
			return err
		}
		changed = changed || wrote
	}
	if _, _, _, running := i.Processes.Find(i.PGData()); !running || !changed {
		return nil // the lines were checked when they were rendered
	}
	var problem string
	err := i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select coalesce(string_agg(p, '; '), '') from (
			select format('pg_hba.conf line %s: %s', line_number, error) p from pg_hba_file_rules where error is not null
			union all
			select format('pg_ident.conf line %s: %s', line_number, error) from pg_ident_file_mappings
			where error is not null) x`).Scan(&problem)
	})
	if err != nil || problem == "" {
		return nil // a server that cannot be asked reads the files itself, and keeps the old ones if they are bad
	}
	for name, text := range old {
		if _, err := i.write(i.file(name), text); err != nil {
			return err
		}
	}
	return model.Errorf(model.CodeInvalid, "the server refuses the configuration: %s", problem).At("hba")
}

// autoLine is a line that the server can read: blank, a comment, or a name with one value.
var autoLine = regexp.MustCompile(`^\s*(?:([A-Za-z_][A-Za-z0-9_.$]*)\s*(?:=\s*|\s)(?:'(?:[^'\\]|''|\\.)*'|[^'\s#]+)\s*)?(?:#.*)?$`)

// stripAuto removes from what ALTER SYSTEM wrote what pgctl cannot work with; true when there was any of that.
func (i *Instance) stripAuto() (bool, error) {
	text, err := ReadPlain(i.file(autoName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	kept, stripped := stripGuarded(string(text))
	if len(stripped) == 0 {
		return false, nil
	}
	i.reportRepair("removed from " + autoName + ", which ALTER SYSTEM writes: " + strings.Join(stripped, ", "))
	_, err = i.write(i.file(autoName), []byte(kept))
	return true, err
}

// stripGuarded leaves out guarded settings and lines that no server could read, and names them.
func stripGuarded(text string) (kept string, stripped []string) {
	for line := range strings.Lines(text) {
		m := autoLine.FindStringSubmatch(strings.TrimSpace(line))
		switch {
		case m == nil:
			stripped = append(stripped, "a line that no server can read") // not shown: it may be a secret
		case m[1] != "" && (config.OnlyOurs(strings.ToLower(m[1])) || forbiddenLine(strings.ToLower(m[1]), line)):
			stripped = append(stripped, m[1])
		default:
			kept += line
		}
	}
	return kept, stripped
}

// forbiddenLine says whether a line has a value that no server of pgctl may have.
func forbiddenLine(name, line string) bool {
	_, value, _ := strings.Cut(line, "=")
	return config.Unfit(name, strings.Trim(strings.TrimSpace(value), "'"))
}

// reportEdits says which of our files somebody else changed: their checksum is not that of their contents.
func (i *Instance) reportEdits(f config.Files) {
	var text [3]string
	var changed []string
	for n, file := range []struct{ name, want string }{{confName, f.Conf}, {hbaName, f.HBA}, {identName, f.Ident}} {
		found, _ := ReadPlain(i.file(file.name)) // one that is gone was changed, too
		if text[n] = string(found); text[n] != file.want {
			changed = append(changed, file.name)
		}
	}
	present := config.Files{Conf: text[0], HBA: text[1], Ident: text[2]}
	_, _, _, running := i.Processes.Find(i.PGData())
	if rendered := strings.HasPrefix(present.Conf, config.Header); rendered && present.Intact() || !rendered && !running {
		return // one that was just made, or copied, has no files of ours yet
	}
	i.reportRepair("written anew, because they were changed by hand or broken: " + strings.Join(changed, ", "))
}

// ReadPlain reads a file in a folder that belongs to the user of PostgreSQL.
func ReadPlain(path string) ([]byte, error) {
	file, err := openRegularFile(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(file)
}

// openRegularFile opens one to be read: no link, through which that user would see what only root may read, and no pipe.
func openRegularFile(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(err, file.Close(), model.Errorf(model.CodeRefused, "%s is no plain file", path))
	}
	return file, nil
}

func (i *Instance) reportRepair(what string) {
	i.Log.Warn("the configuration was put right", "instance", i.Name, "what", what)
	if i.Repaired != nil {
		i.Repaired(what)
	}
}

// CheckParameters has the server program read each parameter of a user, units and values of
// enumerations included; a *model.Error for each that it refuses.
func (i *Instance) CheckParameters(ctx context.Context, params map[string]string) []error {
	if len(params) == 0 {
		return nil
	}
	dir, err := os.MkdirTemp("", "pgctl-parameters-") // files: whoever sees the processes sees their arguments
	if err == nil {
		defer os.RemoveAll(dir)
		err = i.mkdirOwned(dir)
	}
	if err != nil {
		return []error{err}
	}
	var all strings.Builder
	for name, value := range params {
		all.WriteString(config.Line(name, value))
	}
	if i.tryConf(ctx, dir, all.String()) == nil {
		return nil
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(params)) {
		err := i.tryConf(ctx, dir, config.Line(name, params[name]))
		var failed *toolError
		if errors.As(err, &failed) && ctx.Err() == nil {
			err = model.Errorf(model.CodeInvalid, "%s", failed.message()).At("parameters." + name)
		}
		if err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// Reload tells the postmaster to read its files again.
func (i *Instance) Reload(_ context.Context) error { return i.signal(sigReload) }

// AwaitRead returns when the postmaster goes by the configuration that is in place: a session that begins
// then shows its checksum, and every later one is let in or refused by its pg_hba.conf.
func (i *Instance) AwaitRead(ctx context.Context) error {
	conf, err := ReadPlain(i.file(confName))
	if err != nil {
		return err
	}
	wanted := config.Files{Conf: string(conf)}.Recorded()
	pid, _, _, _ := i.Processes.Find(i.PGData())
	seen := fmt.Sprint(pid, " ", wanted)
	if known := i.loadedConf.Load(); known != nil && *known == seen {
		return nil // and no others were put in place since
	}
	err = i.wait(ctx, func() (bool, error) {
		shown, err := i.Show(ctx, "pgctl.config")
		return shown == wanted, err
	})
	if err != nil {
		return fmt.Errorf("%s has not read its configuration: %w", i.Name, err)
	}
	i.loadedConf.Store(&seen)
	return nil
}

// HasRead says whether the server has read its settings since they were put in place.
func (i *Instance) HasRead(ctx context.Context) (bool, error) {
	info, err := os.Stat(i.file(confName))
	if err != nil {
		return false, err
	}
	var read bool
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select pg_conf_load_time() >= $1`, info.ModTime()).Scan(&read)
	})
	return read, err
}

// PendingLower says whether one of config.NotLower waits for a restart with a lower value than it has:
// on a leader only a restart in place lowers it, since its standbys keep what it had. One that is not in the file any more counts
// as lower.
func (i *Instance) PendingLower(ctx context.Context) (lower bool, err error) {
	err = i.session(ctx, func(ctx context.Context, c *pgx.Conn) error {
		return c.QueryRow(ctx, `select exists (select from pg_settings s
			left join lateral (select setting from pg_file_settings f where f.name = s.name order by seqno desc limit 1) f on true
			where s.pending_restart and s.name = any ($1)
			and case when f.setting ~ '^[0-9]+$' then f.setting::bigint < s.setting::bigint else f.setting is null end)`, config.NotLower).Scan(&lower)
	})
	return lower, err
}

// PendingRestart are the settings whose new values wait for a restart. Not those for which the file says that the server is to
// find a value: it puts that in the place of the file's, and would wait for ever.
func (i *Instance) PendingRestart(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, `select name from pg_settings s where pending_restart and not (source = 'override' and exists (
		select from pg_file_settings f where f.name = s.name and f.setting in ('0', '-1'))) order by 1`)
}

// AuditSettings says what deviates from our files or weakens them: lines that the server could not
// apply, guarded settings from elsewhere, and unsafe ones.
func (i *Instance) AuditSettings(ctx context.Context) ([]string, error) {
	return i.queryStrings(ctx, fmt.Sprintf(`
		select format('%%s line %%s is not applied: %%s', sourcefile, sourceline, error)
			from pg_file_settings where error is not null and coalesce(name, '') not in
				(select name from pg_settings where context = 'postmaster')
		union all
		select format('%%s = %%s comes from %%s', name, setting, sourcefile) from pg_settings
			where sourcefile is not null and sourcefile <> current_setting('config_file') and name in (%s)
		union all
		select format('%%s is off', name) from pg_settings
			where name in ('fsync', 'full_page_writes') and setting = 'off'
		order by 1`, managedNamesSQL()))
}

func managedNamesSQL() string {
	var names []string
	for _, name := range config.AllOurs() {
		names = append(names, "'"+name+"'")
	}
	return strings.Join(names, ", ")
}
