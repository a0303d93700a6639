package control

import (
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/node/model"
)

// missingTablespace is what a startup process ends with, and what its postmaster says of that. Further lines of a client's
// message begin with a tab.
var missingTablespace = regexp.MustCompile(`FATAL: .*directory "(/.*)" does not exist\n(?:[^\t\n].*)?HINT:  Create this directory for the tablespace` +
	`(?s:.*?)LOG:  (?:00000: )?startup process \(PID \d+\) exited with exit code 1\n`)

// MakeTablespace makes the folder of a tablespace for whose lack a standby has ended, and returns it; "" when that is not why
// it did. Clients can put words into a server's log: so it is to be called only for one that has ended by itself, makes one
// folder with the rights of the server's user, and none among the files of instances. CodeRefused where that is not enough.
func (i *Instance) MakeTablespace(ctx context.Context) (string, error) {
	tail, _ := i.logTail() // there is none before the first start
	found := missingTablespace.FindAllStringSubmatch(tail, -1)
	if found == nil {
		return "", nil
	}
	dir := filepath.Clean(found[len(found)-1][1])
	if exists(dir) {
		return "", nil
	}
	refused := func(reason string) error {
		return model.Errorf(model.CodeRefused, "%s cannot replay CREATE TABLESPACE: %s", i.Name, reason).
			WithHint("make the folder %s on its host, for the user %s", dir, i.owner())
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(dir))
	if err != nil {
		return "", refused(err.Error())
	}
	if sockets, _ := filepath.EvalSymlinks(i.SocketDir); parent == sockets || strings.Contains(parent+"/", "/instances/") { // of any pool
		return "", refused("its folder would lie among those of pgctl")
	}
	mkdir := exec.CommandContext(ctx, "mkdir", "-m", "700", filepath.Join(parent, filepath.Base(dir)))
	mkdir.Env, mkdir.SysProcAttr = i.environment(), &syscall.SysProcAttr{Credential: i.credential}
	if out, err := mkdir.CombinedOutput(); err != nil {
		return "", refused(strings.TrimSpace(string(out)))
	}
	return dir, nil
}
