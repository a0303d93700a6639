package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/plain"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// standbysTimeout is how long Patroni stays paused for a standby that does not stream.
const standbysTimeout = 45 * time.Second

// checkReturn makes sure, while the cluster still serves, that the member can go back to Patroni.
func (j *job) checkReturn(ctx context.Context) error {
	if j.record.Patroni == nil {
		return fmt.Errorf("the record of the adoption, %s, is missing; use --plain", j.RecordFile)
	}
	j.record.PGData = j.PGData
	j.record.WALDir = j.WALDir
	j.record.Before = &Before{Baseline: j.Baseline}
	for _, m := range j.moves() {
		if err := j.checkRename(m); err != nil {
			return err
		}
	}
	if err := systemctl(ctx, "cat", j.self.Unit); err != nil {
		return err
	}
	if len(activeUnits(ctx, []string{j.self.Unit})) > 0 {
		return fmt.Errorf("%s is running; stop it first", j.self.Unit)
	}

	if _, err := j.isPaused(ctx); err != nil {
		return err
	}
	if j.isPrimary {
		change := catchUpPatch(j.record.Parameters, &j.Cluster)
		change["pause"] = true // in case somebody has resumed it
		if err := j.editConfig(ctx, change); err != nil {
			return err
		}
		if err := j.awaitLeaderKey(ctx); err != nil { // now, rather than while clients wait
			return err
		}
	}
	return j.save()
}

// moves returns the renames that put the data and its WAL at their former paths.
func (j *job) moves() []plain.Move {
	all := []plain.Move{{From: j.record.PGData, To: j.self.DataDir}}
	if j.record.WALDir != "" && j.self.WALDir != "" {
		all = append(all, plain.Move{From: j.record.WALDir, To: j.self.WALDir})
	}
	return all
}

// checkRename fails unless a rename can put a directory at its former path. That replaces only an empty one.
func (j *job) checkRename(m plain.Move) error {
	if err := userfs.PinRealPath(m.To, func(string) error { return nil }); err != nil {
		return fmt.Errorf("%w; restore that directory, or use --plain", err)
	}

	entries, err := j.files().ReadDir(m.To)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("as OS user %s: %w; move it away, or use --plain", j.User, err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s is in use again; move it away", m.To)
	}

	from, fromErr := userfs.Own.Device(m.From)
	to, toErr := j.files().Device(filepath.Dir(m.To))
	if err := errors.Join(fromErr, toErr); err != nil {
		return err
	}
	if from != to {
		return fmt.Errorf("%s is no longer on the file system of %s; use --plain", m.From, m.To)
	}
	return nil
}

// moveOut returns the data directory to its former path and configuration.
func (j *job) moveOut(context.Context) error {
	if j.record.MovedOut {
		return nil
	}
	if j.record.PGData == "" {
		return fmt.Errorf("%s is missing", j.RecordFile)
	}

	if _, _, _, running := processes.Find(j.record.PGData); running {
		return fmt.Errorf("PostgreSQL is still running in %s", j.record.PGData)
	}
	for _, m := range j.moves() {
		if err := j.moveBack(m); err != nil {
			return err
		}
	}
	if len(j.moves()) > 1 {
		if err := control.LinkWAL(j.files(), j.self.DataDir, j.self.WALDir); err != nil {
			return err
		}
	}

	if err := control.Disown(j.files(), j.self.DataDir); err != nil {
		return err
	}
	if err := j.restoreConfiguration(); err != nil {
		return err
	}
	if err := errors.Join(j.redirectDataLink(), j.retireIncarnation()); err != nil {
		return err
	}
	j.record.MovedOut = true
	return j.save()
}

// moveBack also succeeds if the directory has never left its former path.
func (j *job) moveBack(m plain.Move) error {
	if userfs.Own.Exists(m.From) {
		//nolint:forbidigo // only root can move it out, and userfs refuses to replace an empty directory
		rename := func(to string) error { return syscall.Rename(m.From, to) }
		if err := userfs.PinRealPath(m.To, rename); err != nil {
			return fmt.Errorf("rename %s to %s: %w", m.From, m.To, err)
		}
	}

	sync := func(to string) error { return userfs.Own.SyncDirs(filepath.Dir(to)) }
	if err := userfs.PinRealPath(m.To, sync); err != nil {
		return err
	}
	return j.User.CheckOwns(m.To)
}

// redirectDataLink keeps a backup tool archiving that has been given the link as the data directory.
func (j *job) redirectDataLink() error {
	if j.DataLink == "" || !userfs.Own.Exists(filepath.Dir(j.DataLink)) {
		return nil
	}

	_ = userfs.Own.Remove(j.DataLink) // if it remains, Symlink fails
	return errors.Join(userfs.Own.Symlink(j.self.DataDir, j.DataLink), userfs.Own.SyncDirs(filepath.Dir(j.DataLink)))
}

// retireIncarnation keeps the logs and state files where no later instance of that name takes them for its own. It
// removes the keys and passwords.
func (j *job) retireIncarnation() error {
	dir := filepath.Dir(j.record.PGData)
	for _, pattern := range []string{"tls", "passfile", "repository*"} {
		paths, _ := userfs.Own.Glob(filepath.Join(dir, pattern)) // the pattern is valid
		for _, path := range paths {
			if err := userfs.Own.RemoveAll(path); err != nil {
				return err
			}
		}
	}

	if err := userfs.Own.Rename(dir, dir+control.ReleasedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := userfs.Own.SyncDirs(filepath.Dir(dir)); !errors.Is(err, fs.ErrNotExist) { // it may never have been opened
		return err
	}
	return nil
}

func (j *job) restoreConfiguration() error {
	files := j.files()
	for path, text := range j.record.Files {
		current, _ := files.ReadFile(path) // it may be missing
		isAuto := filepath.Base(path) == "postgresql.auto.conf"
		if isAuto { // it would override what Patroni is told
			text = withoutParameters(text, model.ChangedParameters(j.record.Parameters, j.Cluster.Spec.Parameters))
		}

		switch {
		case path == j.self.ConfigFile && j.change.Scope != "":
			text = append(slices.Clone(text), j.overrides()...)
		case bytes.HasPrefix(current, text) && current != nil:
			continue
		case isAuto: // pgctl has removed what the manifest declares
			text = slices.Concat(text, current)
		}

		options := durable.Options{}
		if info, err := files.Stat(path); err == nil {
			options.Mode = info.Mode().Perm()
		}
		if err := files.WriteFile(path, text, options); err != nil {
			return err
		}
	}
	return nil
}

// withoutParameters removes from a file of ALTER SYSTEM the lines that set the named parameters.
func withoutParameters(text []byte, names []string) (kept []byte) {
	for line := range bytes.Lines(text) {
		name, _, _ := strings.Cut(string(line), "=")
		if !slices.Contains(names, strings.ToLower(strings.TrimSpace(name))) {
			kept = append(kept, line...)
		}
	}
	return kept
}

// overrides returns the lines that fit the saved postgresql.conf to today's role and limits, until Patroni writes it.
func (j *job) overrides() string {
	values := changedParameters(j.record.Parameters, j.Cluster.Spec.Parameters)
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	values["primary_conninfo"] = ""
	values["synchronous_standby_names"] = ""
	if j.isPrimary && j.Cluster.Spec.Acks() > 0 {
		values["synchronous_standby_names"] = "*"
	}

	text := "\n# Added by pgctl release.\n"
	for _, name := range slices.Sorted(maps.Keys(values)) {
		text += config.Line(name, values[name])
	}
	return text
}

// startUnderPatroni starts PostgreSQL, and then Patroni. Paused, that starts nothing, and gives the leader key to the
// primary that it finds. Otherwise it would elect one by what it knew before the adoption.
func (j *job) startUnderPatroni(ctx context.Context) error {
	if err := j.moveOut(ctx); err != nil {
		return err
	}
	if err := j.startIfOurs(ctx); err != nil {
		return err
	}
	if err := j.startUnits(ctx); err != nil || !j.isPrimary {
		return err
	}

	return await(ctx, "Patroni to have a leader", func() error {
		if leader, err := j.leader(ctx); err != nil || leader != "" {
			return err
		}
		return errNotYet
	})
}

// startIfOurs starts PostgreSQL, unless Patroni has made decisions while this host was down.
func (j *job) startIfOurs(ctx context.Context) error {
	if !j.isRunning() {
		if mayStart, err := j.mayStart(ctx); err != nil || !mayStart {
			return err
		}
		if err := j.startPostmaster(ctx, []string{"--config-file=" + j.self.ConfigFile}); err != nil {
			return err
		}
	}

	return await(ctx, "PostgreSQL to accept connections (see its log, and journalctl -t postgres)", func() error {
		return j.withSession(ctx, func(conn *pgx.Conn) error { return j.createMemberSlots(ctx, conn) })
	})
}

func (j *job) mayStart(ctx context.Context) (bool, error) {
	paused, err := j.isPaused(ctx)
	if err != nil || !paused || !j.isPrimary {
		return paused, err
	}

	err = j.awaitLeaderKey(ctx)
	return err == nil, err
}

// awaitLeaderKey waits until no other member holds it. A stopped Patroni leaves its key behind for a while. One that
// does not expire has a new owner.
func (j *job) awaitLeaderKey(ctx context.Context) error {
	return await(ctx, "the leader key to be free", func() error {
		leader, err := j.leader(ctx)
		if err == nil && leader != "" && leader != j.self.Name {
			return fmt.Errorf("%s holds it; if that is the primary now, run patronictl resume", leader)
		}
		return err
	})
}

// createMemberSlots spares the standbys the wait until the primary's Patroni has noticed them.
func (j *job) createMemberSlots(ctx context.Context, conn *pgx.Conn) error {
	var names []string
	for _, m := range j.change.Members {
		if m.Host != j.Host {
			names = append(names, m.Slot())
		}
	}

	_, err := conn.Exec(ctx, `select pg_create_physical_replication_slot(name, true) from unnest($1::text[]) name
		where not pg_is_in_recovery() and name not in (select slot_name from pg_replication_slots)`, names)
	return err
}

// resumeReleased has the primary's host resume Patroni, once that has seen the standbys stream. A host that was down
// gets here without the earlier steps.
func (j *job) resumeReleased(ctx context.Context) error {
	if err := j.startUnderPatroni(ctx); err != nil {
		return err
	}

	var err error
	switch {
	case j.isPrimary:
		err = j.resumeAsPrimary(ctx)
	case j.change.PrimaryIsGone() && j.change.Withdrawn: // Patroni still knows which standby has all commits
		err = j.setPaused(ctx, false)
	case j.change.PrimaryIsGone() && j.checkPaused(ctx, false) != nil:
		err = errors.New("the primary is gone, and Patroni does not know which standby has all commits; " +
			"run patronictl failover with the one that has the most WAL, and then patronictl resume")
	}
	if err != nil {
		return err
	}
	return await(ctx, "Patroni to resume", func() error { return j.checkPaused(ctx, false) })
}

func (j *job) resumeAsPrimary(ctx context.Context) error {
	j.awaitStandbys(ctx)
	if err := j.setPaused(ctx, false); err != nil {
		return err
	}
	return j.withSession(ctx, func(conn *pgx.Conn) error { return j.dropRoles(ctx, conn) })
}

// awaitStandbys gives up after standbysTimeout, since only a resumed Patroni repairs a standby.
func (j *job) awaitStandbys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, standbysTimeout)
	defer cancel()

	var direct []string
	for _, m := range j.change.Members[1:] {
		if j.Cluster.Spec.Tags[m.Instance].From == "" && !slices.Contains(j.change.Gone, m.Host) {
			direct = append(direct, m.Name)
		}
	}
	const sql = `select count(*) = $2 and (not $3 or current_setting('synchronous_standby_names') not in ('', '*'))
		from pg_stat_replication where state = 'streaming' and application_name = any ($1)`
	_ = j.withSession(ctx, func(conn *pgx.Conn) error {
		return awaitTrue(ctx, conn, "the standbys", sql, direct, len(direct), j.Cluster.Spec.Acks() > 0)
	})
}

// dropRoles drops pgctl's roles on a primary, and gives their objects to the superuser. One that has objects in a
// database that admits no connection stays, without its login.
func (j *job) dropRoles(ctx context.Context, conn *pgx.Conn) error {
	if j.record.HadRoles && j.change.Withdrawn { // its standbys and its admins may log in with them
		return nil
	}

	const sql = `select rolname, array(select datname from pg_database d
			where datname = current_database() or d.oid in (select dbid from pg_shdepend where refobjid = r.oid))
		from pg_roles r where rolname = any ($1) and not pg_is_in_recovery()`
	rows, _ := conn.Query(ctx, sql, []string{config.ReplicationRole, config.RescueRole, config.AgentRole})
	own, err := pgx.CollectRows(rows, pgx.RowToStructByPos[ownRole])

	for _, role := range own {
		if j.dropRole(ctx, conn, role) != nil {
			_, alterErr := conn.Exec(ctx, "alter role "+role.Name+" nologin password null")
			err = errors.Join(err, alterErr)
		}
	}
	return err
}

// ownRole is a role of pgctl, with the databases in which it may have objects or privileges.
type ownRole struct {
	Name      string
	Databases []string
}

func (j *job) dropRole(ctx context.Context, conn *pgx.Conn, role ownRole) error {
	disown := fmt.Sprintf("set lock_timeout = '1s'; reassign owned by %s to current_user; drop owned by %[1]s", role.Name)
	for _, database := range role.Databases {
		err := j.withSessionIn(ctx, database, func(conn *pgx.Conn) error {
			_, err := conn.Exec(ctx, disown)
			return err
		})
		if err != nil {
			return err
		}
	}

	_, err := conn.Exec(ctx, "drop role "+role.Name)
	return err
}

func (j *job) checkPlain(ctx context.Context) error {
	if err := plain.Check(ctx, *j.Plain); err != nil {
		return err
	}
	j.record.Plain = j.Plain
	j.record.Before = &Before{Baseline: j.Baseline}
	return j.save()
}

func (j *job) moveOutPlain(ctx context.Context) error {
	if j.record.Plain == nil {
		return fmt.Errorf("%s is missing", j.RecordFile)
	}
	if j.record.MovedOut {
		return nil
	}

	if err := plain.MoveOut(ctx, *j.record.Plain); err != nil {
		return err
	}
	j.record.MovedOut = true
	return j.save()
}

func (j *job) startPlain(ctx context.Context) error {
	if err := j.moveOutPlain(ctx); err != nil {
		return err
	}

	err := plain.Start(ctx, *j.record.Plain)
	if j.change.PrimaryIsGone() && model.CodeOf(err) == model.CodeUnavailable { // it has nobody to stream from
		return nil
	}
	return err
}
