package provision

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// sshConfig is what `ssh -G` prints for one host: the values of each setting, by its name in lower case.
// The format is that of OpenSSH 9.2.
type sshConfig map[string][]string

// shellCharacters are refused in names of hosts and users, which ProxyCommand and `Match exec` hand to a shell.
const shellCharacters = "'`\"$;&<>|(){} \t\r\n"

// readSSHConfig lets ssh resolve its configuration for r. An empty file means the user's and the system's.
// It returns CodeInvalid if ssh rejects the configuration, or if there is a configuration but no ssh.
func readSSHConfig(ctx context.Context, file string, r Route) (sshConfig, error) {
	for _, name := range []string{r.Address, r.User} {
		if strings.ContainsAny(name, shellCharacters) {
			return nil, model.Errorf(model.CodeInvalid, "%q is not a valid name of an SSH host or user", name)
		}
	}

	args := []string{"-G", "-T"}
	if file != "" {
		args = append(args, "-F", file)
	}
	if r.User != "" {
		args = append(args, "-l", r.User)
	}
	if r.Port != 0 {
		args = append(args, "-p", strconv.Itoa(r.Port))
	}
	if r.Jump != "" {
		args = append(args, "-o", "ProxyJump=none")
	}

	var stderr bytes.Buffer
	command := exec.CommandContext(ctx, "ssh", append(args, "--", r.Address)...)
	command.Stderr = &stderr
	out, err := command.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return defaultSSHConfig(cmp.Or(file, expandHome("~/.ssh/config")), r)
	}
	if err != nil {
		return nil, cmp.Or[error](ctx.Err(), model.Errorf(model.CodeInvalid, "invalid SSH configuration for %s: %s",
			r.Address, cmp.Or(stderrTail(stderr.String()), err.Error())).
			WithHint("correct it until `ssh -G %s` works, or name another file with --ssh-config", r.Address))
	}

	config := sshConfig{}
	for line := range strings.Lines(string(out)) {
		name, value, _ := strings.Cut(strings.TrimRight(line, "\r\n"), " ")
		config[name] = append(config[name], value)
	}
	config["host"] = []string{r.Address} // ssh before 9.1 does not print the name as it was given
	return config, nil
}

// defaultSSHConfig returns OpenSSH's defaults, for a machine without ssh. It refuses to ignore an existing file.
func defaultSSHConfig(file string, r Route) (sshConfig, error) {
	if exists(file) {
		return nil, model.Errorf(model.CodeInvalid, "cannot read %s without the program ssh", file).
			WithHint("install the OpenSSH client")
	}
	return sshConfig{
		"host":                 {r.Address},
		"hostname":             {r.Address},
		"user":                 {cmp.Or(r.User, localUser().Username)},
		"port":                 {strconv.Itoa(cmp.Or(r.Port, 22))},
		"identityfile":         {"~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa"},
		"userknownhostsfile":   {"~/.ssh/known_hosts"},
		"globalknownhostsfile": {"/etc/ssh/ssh_known_hosts"},
	}, nil
}

// value returns a setting that has one value. It is empty if the setting is absent or "none".
func (c sshConfig) value(name string) string {
	if len(c[name]) == 0 || c[name][0] == "none" {
		return ""
	}
	return c[name][0]
}

var environmentReference = regexp.MustCompile(`\$\{\w+\}`)

// paths returns a setting that is printed once for each path, and as it was written.
func (c sshConfig) paths(name string) []string {
	var paths []string
	for _, path := range c[name] {
		path = c.expandTokens(expandHome(path))
		paths = append(paths, environmentReference.ReplaceAllStringFunc(path, os.ExpandEnv))
	}
	return paths
}

// pathList returns a setting whose paths are printed on one line. They are not quoted, so a word that does not begin
// a path continues the path before it.
func (c sshConfig) pathList(name string) []string {
	var paths []string
	for word := range strings.FieldsSeq(c.value(name)) {
		word = expandHome(word)
		if len(paths) == 0 || filepath.IsAbs(word) {
			paths = append(paths, word)
		} else {
			paths[len(paths)-1] += " " + word
		}
	}
	return paths
}

// expandTokens replaces the tokens of ssh_config(5), such as %h.
func (c sshConfig) expandTokens(text string) string {
	me := localUser()
	machine, _ := os.Hostname() // empty only where the tokens have no meaning
	shortMachine, _, _ := strings.Cut(machine, ".")
	return strings.NewReplacer(
		"%%", "%",
		"%d", me.HomeDir,
		"%h", c.value("hostname"),
		"%i", me.Uid,
		"%j", c.value("proxyjump"),
		"%k", cmp.Or(c.value("hostkeyalias"), c.value("host")),
		"%L", shortMachine,
		"%l", machine,
		"%n", c.value("host"),
		"%p", c.value("port"),
		"%r", c.value("user"),
		"%u", me.Username,
	).Replace(text)
}

// localUser returns the user's entry in the user database, or an empty entry.
func localUser() user.User {
	me, err := user.Current()
	if err != nil {
		return user.User{}
	}
	return *me
}

// expandHome expands a leading ~/ from the user database, ignoring $HOME as OpenSSH does.
func expandHome(path string) string {
	home := localUser().HomeDir
	if rest, ok := strings.CutPrefix(path, "~/"); ok && home != "" {
		return filepath.Join(home, rest)
	}
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
