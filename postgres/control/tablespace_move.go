package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/session"
	"github.com/pgctl/pgctl/system/userfs"
)

// PostgreSQL keeps a tablespace in LOCATION/PG_MAJOR_CATALOG, and links to LOCATION from pg_tblspc. Only one data
// directory per host can have that place. Any other keeps its files in its private directory,
// LOCATION/pgctl-INCARNATION: a base backup until its first start, and a replaced incarnation for good. That is on the
// same file system even if LOCATION is a mount point, so moving a tablespace is a rename.
//
// The PostgreSQL OS user can redirect all these paths, so every change is made as that user.

const privatePrefix = "pgctl-"

// PrivateDir returns the directory inside a tablespace's location in which an incarnation keeps its files.
func PrivateDir(location string, incarnation model.Incarnation) string {
	return filepath.Join(location, privatePrefix+string(incarnation))
}

func (h *Handle) privateDir(location string) string { return PrivateDir(location, h.Incarnation) }

// DeclaredLocation returns the location that CREATE TABLESPACE named, given the target of a link in pg_tblspc.
func DeclaredLocation(target string) string {
	if name, ok := strings.CutPrefix(filepath.Base(target), privatePrefix); ok && model.Incarnation(name).Valid() {
		return filepath.Dir(target)
	}
	return target
}

// tablespace is a link in pg_tblspc.
type tablespace struct {
	access               userfs.Files
	pgdata, link, target string
	prefix               string // of the name of the directory with the files
}

// tablespacesOf returns the tablespaces outside a data directory.
func (h *Handle) tablespacesOf(dataDir string) ([]tablespace, error) {
	links, err := pgdata.Links(h.Files(), dataDir)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(links) == 0) {
		return nil, nil
	}
	major, versionErr := h.Files().ReadFile(filepath.Join(dataDir, "PG_VERSION"))
	if err := errors.Join(err, versionErr); err != nil {
		return nil, err
	}

	var all []tablespace
	prefix := pgdata.VersionPrefix(string(major))
	for _, link := range links {
		all = append(all, tablespace{h.Files(), dataDir, link.Path, filepath.Clean(link.Target), prefix})
	}
	return all, nil
}

// filesIn returns the directory in location that has the name of t's, or "".
func (t tablespace) filesIn(location string) string {
	entries, _ := t.access.ReadDir(location) // it may be missing
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), t.prefix) {
			return filepath.Join(location, entry.Name())
		}
	}
	return ""
}

// isShared reports whether another data directory in this storage root, or any running PostgreSQL, links to the files
// of t. That happens if a standby replays CREATE TABLESPACE for a location in use, as in a playground.
//
// The other may belong to any user, so this looks with the permissions of the daemon. It only compares.
func (h *Handle) isShared(t tablespace) bool {
	files := t.filesIn(t.target)
	stopped, _ := userfs.Own.Glob(filepath.Join(h.Data, "instances/*/*/pgdata", pgdata.TablespaceDir, "*")) // well formed
	running, _ := userfs.Own.Glob(filepath.Join("/proc/[0-9]*/cwd", pgdata.TablespaceDir, "*"))
	return slices.ContainsFunc(append(stopped, running...), func(link string) bool {
		other := filepath.Dir(filepath.Dir(link))
		major, err := userfs.Own.ReadFile(filepath.Join(other, "PG_VERSION"))
		// pg_upgrade puts two versions into one location.
		return (err != nil || pgdata.VersionPrefix(string(major)) == t.prefix) &&
			sameFile(filepath.Join(link, filepath.Base(files)), files) && !sameFile(other, t.pgdata)
	})
}

func sameFile(a, b string) bool {
	x, errA := userfs.Own.Stat(a)
	y, errB := userfs.Own.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// runAsOwner runs commands as the PostgreSQL OS user, up to the first that fails.
func (h *Handle) runAsOwner(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = "/"
		cmd.Env = h.environment()
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: h.credential}
		if out, err := untrusted.CombinedOutput(cmd); err != nil {
			return fmt.Errorf("%s: %w", summarizeOutput(string(out)), err)
		}
	}
	return nil
}

// move durably renames the files of t into the directory to and links there, unless to is occupied. It completes a
// move that was interrupted. PostgreSQL must be stopped.
func (i *Instance) move(ctx context.Context, t tablespace, to string) (moved bool, err error) {
	var commands [][]string
	switch files, there := t.filesIn(t.target), t.filesIn(to); {
	case files != "" && there == "":
		commands = [][]string{
			{"mkdir", "-p", "-m", "700", to},
			{"mv", "-T", files, filepath.Join(to, filepath.Base(files))},
			{"sync", t.target, to},
		}
	case files != "" || there == "":
		return false, nil
	}

	commands = append(commands, []string{"ln", "-sfn", to, t.link}, []string{"sync", filepath.Dir(t.link)})
	if err := i.runAsOwner(ctx, commands...); err != nil {
		return false, fmt.Errorf("move tablespace %s to %s: %w", t.target, to, err)
	}
	return true, nil
}

// SetTablespacesAside moves the tablespaces of a stopped incarnation into its private directories, to make room for
// its successor. The data directory remains usable. It returns where the tablespaces are afterwards. It attempts all of
// them and joins the errors; a later call completes a move that was interrupted.
func (i *Instance) SetTablespacesAside(ctx context.Context) (locations []string, err error) {
	all, err := i.tablespacesOf(i.PGData())
	for _, t := range all {
		if private := i.privateDir(DeclaredLocation(t.target)); t.target != private && !i.isShared(t) {
			moved, moveErr := i.move(ctx, t, private)
			err = errors.Join(err, moveErr)
			if moved {
				t.target = private
			}
		}
		locations = append(locations, t.target)
	}
	return locations, err
}

// placeTablespaces moves tablespaces from the private directories to their declared locations where those are free.
func (i *Instance) placeTablespaces(ctx context.Context) error {
	all, err := i.tablespacesOf(i.PGData())
	if err != nil {
		return err
	}

	for _, t := range all {
		location := DeclaredLocation(t.target)
		if t.target != i.privateDir(location) {
			continue
		}

		moved, err := i.move(ctx, t, location)
		if err != nil {
			return err
		}
		if moved {
			_ = i.runAsOwner(ctx, []string{"rmdir", t.target}) // an empty directory does no harm
		}
	}
	return nil
}

// RemoveTablespaces deletes the tablespaces of the stopped data directory pgdata, except those that another one
// shares. It leaves their locations and everything else in them. It attempts all of them and joins the errors.
func (h *Handle) RemoveTablespaces(ctx context.Context, pgdata string) error {
	all, err := h.tablespacesOf(pgdata)
	for _, t := range all {
		if files := t.filesIn(t.target); files != "" && !h.isShared(t) {
			err = errors.Join(err, h.runAsOwner(ctx, []string{"rm", "-rf", files}))
		}
		if DeclaredLocation(t.target) != t.target {
			_ = h.runAsOwner(ctx, []string{"rmdir", t.target}) // it may be gone, or hold other files
		}
	}
	return err
}

// stagedTablespacesFile lists the private directories of the base backup in progress, each followed by a zero byte.
func (h *Handle) stagedTablespacesFile() string { return h.stagingDir() + ".tablespaces" }

// stageTablespaces creates a private directory for each tablespace of a base backup's source, and returns the
// arguments that make pg_basebackup use them. It requires an empty directory, which the location often is not.
func (i *Instance) stageTablespaces(ctx context.Context, from config.Upstream) (args []string, err error) {
	targets, err := sourceTablespaces(ctx, from)
	if err != nil { // the source may have no free connection; pg_basebackup overwrites nothing in any case
		i.Log.Warn("failed to list the tablespaces of the base backup source", "error", err)
	}
	if len(targets) == 0 {
		return nil, nil
	}

	escape := strings.NewReplacer("=", `\=`).Replace
	list := ""
	mkdir := []string{"mkdir", "-p", "-m", "700"}
	for _, target := range targets {
		private := i.privateDir(DeclaredLocation(target))
		list += private + "\x00"
		mkdir = append(mkdir, private)
		args = append(args, "--tablespace-mapping="+escape(target)+"="+escape(private))
	}

	if err := WriteDurable(i.stagedTablespacesFile(), []byte(list)); err != nil {
		return nil, err
	}
	if err := i.runAsOwner(ctx, mkdir); err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot prepare a tablespace: %w", err).
			WithHint("create the tablespace's directory on this host, owned by user %s", i.owner())
	}
	return args, nil
}

// sourceTablespaces returns the targets of the links in the pg_tblspc of another member.
func sourceTablespaces(ctx context.Context, from config.Upstream) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*queryTimeout)
	defer cancel()
	conn, err := dialUpstream(ctx, from, session.Member().InWALSender()) // like the backup, it needs no regular connection
	if err != nil {
		return nil, err
	}

	rows, _ := conn.Query(ctx, `select l from pg_catalog.pg_tablespace, pg_catalog.pg_tablespace_location(oid) l
		where l like '/%'`)
	targets, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return targets, errors.Join(err, closeConn(conn))
}

// stagedTablespaces returns the directories that stageTablespaces has created, or os.ErrNotExist if there are none.
func (h *Handle) stagedTablespaces() ([]string, error) {
	list, err := userfs.Own.ReadFile(h.stagedTablespacesFile())
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 }), err
}

// removeStagedTablespaces deletes the private directories of a base backup that did not complete.
func (h *Handle) removeStagedTablespaces(ctx context.Context) error {
	dirs, err := h.stagedTablespaces()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if _, err := userfs.Own.Lstat(h.PGData()); errors.Is(err, fs.ErrNotExist) {
		dirs = slices.DeleteFunc(dirs, func(dir string) bool { return dir != h.privateDir(filepath.Dir(dir)) })
		err = h.runAsOwner(context.WithoutCancel(ctx), append([]string{"rm", "-rf"}, dirs...)) // may take minutes
		if err != nil {
			return err
		}
	}
	return remove(userfs.Own, h.stagedTablespacesFile())
}
