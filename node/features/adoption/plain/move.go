package plain

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// agentFiles are patterns for the state and the repositories' credentials in the directory of an incarnation.
var agentFiles = []string{
	"*.json", "changes-cache", "check", "closed", "config-check", "origin*", "probe", "repository*",
	"start-check-*",
}

// Check returns model.CodeRefused if MoveOut or Start would fail for a reason that it can foresee. It changes nothing.
func Check(_ context.Context, r Request) error {
	if err := errors.Join(r.checkHost(), r.checkAccess()); err != nil {
		return model.Errorf(model.CodeRefused, "%s cannot become a plain server: %w", r.Instance, err)
	}
	return nil
}

func (r Request) checkHost() error {
	for _, path := range []string{r.Dir.To, r.WAL.To} {
		if path != "" && userfs.Own.Exists(path) {
			return fmt.Errorf("%s exists already", path)
		}
	}
	if len(r.Mounts) > 0 && r.Unit == "" {
		return errors.New("its volumes need systemd to mount them")
	}

	if _, err := exec.LookPath("ip"); err != nil && len(r.Addresses) > 0 {
		return errors.New("its virtual IP needs the program ip; install iproute2")
	}
	_, err := userfs.Own.Stat(r.postgres())
	return err
}

// checkAccess verifies that the server's user can reach what MoveOut does not give to it.
func (r Request) checkAccess() error {
	locations, err := tablespaces(r.formerFiles(), filepath.Join(r.Dir.From, "pgdata"))
	for _, location := range locations {
		_, statErr := r.files().Stat(location)
		err = errors.Join(err, statErr)
	}
	if err != nil {
		return fmt.Errorf("as OS user %s: %w", r.User, err)
	}
	return nil
}

// tablespaces returns the locations of the tablespaces outside a data directory.
func tablespaces(files userfs.Files, dataDir string) (locations []string, err error) {
	links, err := pgdata.Links(files, dataDir)
	for _, link := range links {
		locations = append(locations, control.DeclaredLocation(link.Target))
	}
	return locations, err
}

// MoveOut takes the directories and volumes of a stopped instance away from pgctl, and installs the server's files. It
// copies no data, and continues after an interruption at any point. It returns model.CodeConflict if the instance still
// runs, or has another role than at NewRequest.
func MoveOut(ctx context.Context, r Request) error {
	for _, m := range r.Mounts {
		if err := r.takeOver(ctx, m); err != nil {
			return err
		}
	}
	if err := r.checkStopped(); err != nil {
		return err
	}

	if err := errors.Join(r.Dir.do(), r.WAL.do()); err != nil {
		return err
	}
	r.disks().RemoveIfEmpty(filepath.Dir(r.Dir.From))

	if err := r.changeOwner(); err != nil {
		return err
	}
	if err := errors.Join(r.linkWAL(), r.writeFiles()); err != nil {
		return err
	}
	return r.removeAgentFiles()
}

func (r Request) disks() instance.Disks { return instance.NewDisks(config.Daemon{DataDir: r.DataDir}) }

// checkStopped never corrects the role: after a failover, that would discard commits.
func (r Request) checkStopped() error {
	pgdata := filepath.Join(r.Dir.From, "pgdata")
	if !userfs.Own.Exists(pgdata) {
		_, err := userfs.Own.Stat(r.pgdata())
		return err
	}

	if _, _, _, running := (process.Local{}).Find(pgdata); running {
		return model.Errorf(model.CodeConflict, "%s is still running", r.Instance)
	}
	if r.formerFiles().Exists(filepath.Join(pgdata, "standby.signal")) != r.Role.isStandby() {
		return model.Errorf(model.CodeConflict, "%s has changed its role since the release began", r.Instance)
	}
	return nil
}

// do renames the directory unless that has happened, and makes it durable.
func (m Move) do() error {
	if m == (Move{}) {
		return nil
	}

	parent := filepath.Dir(m.To)
	if !userfs.Own.Exists(m.To) {
		if err := userfs.Own.Mkdir(parent); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := os.Chmod(parent, 0o755); err != nil { //nolint:forbidigo // directly in a storage root
			return err
		}
		if err := userfs.Own.Rename(m.From, m.To); err != nil {
			return err
		}
	}
	return errors.Join(userfs.Own.SyncDirs(parent, filepath.Dir(parent)),
		ignoreMissing(userfs.Own.SyncDirs(filepath.Dir(m.From))))
}

// changeOwner gives the files of FormerUser to User, and changes those of nobody else.
func (r Request) changeOwner() error {
	if r.FormerUser == 0 {
		return nil
	}
	from := int(r.FormerUser)
	to := durable.Owner{UID: int(r.Credential.Uid), GID: int(r.Credential.Gid)}

	if err := os.Lchown(r.Dir.To, -1, to.GID); err != nil { //nolint:forbidigo // root's directory
		return err
	}
	if err := userfs.Own.Give(r.Dir.To, from, to); err != nil {
		return err
	}

	links, err := pgdata.Links(r.files(), r.pgdata())
	for _, link := range links { // which the cluster's superusers have chosen
		location := control.DeclaredLocation(link.Target)
		err = errors.Join(err, r.files().Give(location, from, to))
		if link.Target != location { // a shared location is not entered
			err = errors.Join(err, ignoreMissing(r.files().Give(link.Target, from, to)))
		}
	}
	if r.WAL.To != "" {
		err = errors.Join(err, userfs.Own.Give(r.WAL.To, from, to))
	}
	return err
}

func (r Request) linkWAL() error {
	if r.WAL.To == "" {
		return nil
	}
	return control.LinkWAL(r.files(), r.pgdata(), r.WAL.To)
}

func (r Request) writeFiles() error {
	err := ignoreMissing(r.files().Remove(filepath.Join(r.pgdata(), control.MarkerName)))
	for name, text := range r.Files {
		path := filepath.Join(r.Dir.To, name)
		err = errors.Join(err, r.files().WriteFile(path, []byte(text), durable.Options{TempSuffix: ".tmp"}))
	}
	return err
}

func (r Request) removeAgentFiles() error {
	entries, err := userfs.Own.ReadDir(r.Dir.To)
	for _, e := range entries {
		for _, pattern := range agentFiles {
			if matches, _ := filepath.Match(pattern, e.Name()); matches {
				err = errors.Join(err, userfs.Own.RemoveAll(filepath.Join(r.Dir.To, e.Name())))
			}
		}
	}
	return errors.Join(err, userfs.Own.SyncDirs(r.Dir.To))
}

func run(ctx context.Context, program string, args ...string) (string, error) {
	out, err := untrusted.CombinedOutput(exec.CommandContext(ctx, program, args...))
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %.300s", program, strings.Join(args, " "), err, text)
	}
	return text, nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
