package preflight

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/system/userfs"
)

// unitOf returns the service whose main process is pid. Being in its cgroup is not enough: that of a server which was
// started by hand may be cron's or sshd's.
func unitOf(ctx context.Context, pid int) unit {
	for part := range strings.FieldsSeq(strings.ReplaceAll(readText(fmt.Sprintf("/proc/%d/cgroup", pid)), "/", " ")) {
		isRecovery := strings.Contains(part, "@"+recoveryPrefix) // it ends with the server, and never starts again
		if strings.HasSuffix(part, ".service") && !isRecovery && property(ctx, part, "MainPID") == strconv.Itoa(pid) {
			return unit{Name: part, KillMode: property(ctx, part, "KillMode")}
		}
	}
	return unit{}
}

// property returns "" without systemd.
func property(ctx context.Context, unit, name string) string {
	value, _ := exec.CommandContext(ctx, "systemctl", "show", "--value", "--property="+name, "--", unit).Output()
	return strings.TrimSpace(string(value))
}

// readText returns a file of the kernel, or "" if there is none.
func readText(path string) string {
	text, _ := userfs.Own.ReadFile(path)
	return strings.TrimSpace(string(text))
}

// hasStuckWatchdog reports whether a process has opened a watchdog that resets the host even after it is closed.
func hasStuckWatchdog(pid int) bool {
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}

	open, _ := proc.FileDescriptorTargets() // it may have exited
	for _, path := range open {
		if number, ok := strings.CutPrefix(path, "/dev/watchdog"); ok {
			dir := "/sys/class/watchdog/watchdog" + cmp.Or(number, "0")
			options, err := strconv.ParseUint(readText(dir+"/options"), 0, 32)
			return readText(dir+"/nowayout") == "1" || (err == nil && options&unix.WDIOF_MAGICCLOSE == 0)
		}
	}
	return false
}

// usualVariable matches what systemd, a shell, Python or pg_ctl puts into an environment.
var usualVariable = lazyregexp.New(`^(_|HOME|LOGNAME|MAIL|(OLD)?PWD|PATH|SHELL|SHLVL|TERM|USER|LANG.*|LC_.*|PYTHON.*|` +
	`INVOCATION_ID|JOURNAL_STREAM|NOTIFY_SOCKET|(SYSTEMD|MEMORY_PRESSURE|XDG|PG)_.*|PG(DATA|LOCALEDIR|SYSCONFDIR))$`)

// ownVariables returns the names of the other variables of a process.
func ownVariables(pid int) (names []string) {
	for variable := range strings.SplitSeq(readText(fmt.Sprintf("/proc/%d/environ", pid)), "\x00") {
		if name, _, isVariable := strings.Cut(variable, "="); isVariable && !usualVariable.MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

var companionPrograms = []string{"vip-manager", "confd"}

// companionsOf returns the vip-managers and confds that follow the cluster of p, and run as its user or as root.
func companionsOf(ctx context.Context, p *foreign.Patroni) (all []companion) {
	processes, _ := p.User.Processes(companionPrograms...) // /proc could be listed to find p
	if own := (foreign.User{}); own.ID() != p.User.ID() {
		ofRoot, _ := own.Processes(companionPrograms...)
		processes = append(processes, ofRoot...)
	}

	for _, process := range processes {
		c := companion{Program: filepath.Base(process.Args[0])}
		if c.Program == "vip-manager" {
			c.VirtualIP = virtualIPOf(process, p)
		}
		if c.VirtualIP != "" || (c.Program == "confd" && watchesScope(process, p.Scope)) {
			c.Unit = unitOf(ctx, process.PID).Name
			all = append(all, c)
		}
	}
	return all
}

// virtualIPOf returns the address of a vip-manager, or "" if it follows another cluster than that of p.
func virtualIPOf(manager foreign.Process, p *foreign.Patroni) string {
	var file foreign.Config
	get := func(name string) string {
		variable := "VIP_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		return cmp.Or(flagValue(manager.Args, name), manager.Getenv(variable), file.Get(name))
	}
	if text, err := manager.ReadFile(get("config")); err == nil {
		_ = file.Add(text) // it would not run with a malformed one
	}

	follows := strings.HasSuffix(cmp.Or(get("trigger-key"), get("key")), "/"+p.Scope+"/leader")
	if get("dcs-type") == "patroni" {
		_, port := p.API.Endpoint()
		endpoint := cmp.Or(get("dcs-endpoints"), ":8008")
		follows = strings.Contains(endpoint, fmt.Sprint(":", port)) &&
			slices.Contains([]string{"", "/leader", "/primary", "/master"}, get("trigger-key"))
	}
	if !follows {
		return ""
	}
	return get("ip")
}

// watchesScope reports whether a template resource of confd names the keys of a cluster.
func watchesScope(confd foreign.Process, scope string) bool {
	dir := foreign.Resolve(confd.Dir, cmp.Or(flagValue(confd.Args, "confdir"), "/etc/confd"))
	paths, _ := confd.User.Files().Glob(filepath.Join(dir, "conf.d", "*.toml")) // there are few
	for _, path := range append(paths, filepath.Join(dir, "confd.toml")) {
		text, _ := confd.ReadFile(path) // neither could confd
		if strings.Contains(string(text), "/"+scope+"/") || strings.Contains(string(text), "/"+scope+`"`) {
			return true
		}
	}
	return false
}

// flagValue returns the value of -name or --name, or "".
func flagValue(args []string, name string) string {
	for n, arg := range args {
		flag, value, joined := strings.Cut(arg, "=")
		switch {
		case flag != "-"+name && flag != "--"+name:
		case joined:
			return strings.Trim(value, `"`)
		case n+1 < len(args):
			return args[n+1]
		}
	}
	return ""
}
