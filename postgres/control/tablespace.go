package control

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// missingTablespace matches the startup process's fatal error and the postmaster's report of its exit.
// Continuation lines of a message forged by a client start with a tab.
var missingTablespace = regexp.MustCompile(`FATAL: .*directory "(/.*)" does not exist\n` +
	`(?:[^\t\n].*)?HINT:  Create this directory for the tablespace` +
	`(?s:.*?)LOG:  (?:00000: )?startup process \(PID \d+\) exited with exit code 1\n`)

// CreateTablespaceDir creates the tablespace directory whose absence made a standby exit, and returns its
// path. It returns "" if the log shows no such failure.
//
// Clients can inject text into the log, so call it only after PostgreSQL has exited on its own. For the same
// reason it creates a single directory, as the PostgreSQL OS user and outside pgctl's directories, and
// otherwise returns model.CodeRefused.
func (i *Instance) CreateTablespaceDir(ctx context.Context) (string, error) {
	tail, _ := i.logTail(startupLogTail) // no log exists before the first start
	found := missingTablespace.FindAllStringSubmatch(tail, -1)
	if found == nil {
		return "", nil
	}
	dir := filepath.Clean(found[len(found)-1][1])
	if i.Files().Exists(dir) {
		return "", nil
	}

	refused := func(reason string) error {
		return model.Errorf(model.CodeRefused, "%s cannot replay CREATE TABLESPACE: %s", i.Name, reason).
			WithHint("create directory %s on the instance's host, owned by user %s", dir, i.owner())
	}
	if _, err := i.Files().Stat(filepath.Dir(dir)); err != nil {
		return "", refused(err.Error())
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(dir)) //nolint:forbidigo // only the user acts on the result
	if err != nil {
		return "", refused(err.Error())
	}
	sockets, _ := filepath.EvalSymlinks(i.Sockets())                      //nolint:forbidigo // the daemon's path
	if parent == sockets || strings.Contains(parent+"/", "/instances/") { // in any storage pool
		return "", refused("the location is inside a directory managed by pgctl")
	}

	if err := i.runAsOwner(ctx, []string{"mkdir", "-m", "700", filepath.Join(parent, filepath.Base(dir))}); err != nil {
		return "", refused(err.Error())
	}
	return dir, nil
}
