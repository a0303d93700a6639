package plain

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/system/userfs"
	"github.com/pgctl/pgctl/system/volume"
)

const unitDir = "/etc/systemd/system"

// serviceFormat has the type exec, since not every build of PostgreSQL can notify systemd.
const serviceFormat = header + `[Unit]
Description=PostgreSQL %s
Wants=network-online.target
After=network-online.target
RequiresMountsFor=%s
StartLimitIntervalSec=0

[Service]
Type=exec
User=%s
NoNewPrivileges=yes
%s
ExecReload=sh -c "kill -HUP $$MAINPID"
KillMode=mixed
KillSignal=SIGINT
TimeoutStopSec=1h
Restart=on-failure
RestartSec=2
LimitNOFILE=65536
TasksMax=20000
OOMScoreAdjust=-900
OOMPolicy=continue
Environment=PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj PG_OOM_ADJUST_VALUE=0

[Install]
WantedBy=multi-user.target
`

const mountFormat = header + `[Mount]
What=%s
Where=%s
Type=xfs
Options=%s
`

// service returns the server's unit file. A plus sign makes systemd run a command as root.
func (r Request) service(dirs []string) string {
	lines := notes{"Environment=" + words(r.environment()...)}
	lines.addIf(r.Resources.MemoryLimit > 0, "MemoryMax=%d", r.Resources.MemoryLimit)
	lines.addIf(r.Resources.CPULimit > 0, "CPUQuota=%d%%", (r.Resources.CPULimit+9)/10)

	for _, dir := range r.SocketDirs {
		lines.addIf(filepath.IsAbs(dir), "ExecStartPre=%s", r.createSocketDir(dir))
	}
	for _, a := range r.Addresses {
		add := []string{"ip", "address", "replace", a.IP, "dev", a.Interface}
		prefix := a.IP + "/32"
		if strings.Contains(a.IP, ":") { // usable at once, and never the source of the host's own connections
			add = append(add, "nodad", "preferred_lft", "0")
			prefix = a.IP + "/128"
		}
		lines = append(lines, "ExecStartPre=+"+command(add...),
			"ExecStopPost=-+"+command("ip", "address", "delete", prefix, "dev", a.Interface))
	}

	lines = append(lines, "ExecStart="+command(r.postgres(), "-D", r.pgdata()))
	return fmt.Sprintf(serviceFormat, r.Instance, words(dirs...), r.User, strings.Join(lines, "\n"))
}

// createSocketDir returns the command that creates dir. Root runs it only where no other user can redirect the path,
// and without the unit's PATH, whose first directory may be the server's own.
func (r Request) createSocketDir(dir string) string {
	if !userfs.OnlyRootControls(filepath.Dir(dir)) {
		return command("mkdir", "-p", dir)
	}

	const script = `PATH=/usr/bin:/bin; test -d "$1" || install -d -o "$2" "$1"`
	return "+" + command("sh", "-c", script, "sh", dir, r.User)
}

func escapeSpecifiers(text string) string { return strings.ReplaceAll(text, "%", "%%") }

// words returns a list as systemd.syntax(7) has it. No element can end the line.
func words(all ...string) string {
	var list []string
	for _, word := range all {
		if quoted := strconv.Quote(word); strings.ContainsAny(quoted, ` '\;`) {
			word = quoted
		}
		list = append(list, word)
	}
	return escapeSpecifiers(strings.Join(list, " "))
}

func command(args ...string) string { return strings.ReplaceAll(words(args...), "$", "$$") }

func writeUnit(name, text string) error {
	return userfs.Own.WriteFile(filepath.Join(unitDir, name), []byte(text), durable.Options{Mode: 0o644})
}

// startService installs, enables and starts the server's unit.
func (r Request) startService(ctx context.Context) error {
	dirs, err := tablespaces(r.files(), r.pgdata())
	if err != nil {
		return err
	}
	if wal, _ := r.files().Readlink(filepath.Join(r.pgdata(), "pg_wal")); filepath.IsAbs(wal) {
		dirs = append(dirs, wal)
	}

	if err := writeUnit(r.Unit, r.service(append(dirs, r.Dir.To))); err != nil {
		return err
	}
	if _, err := run(ctx, "systemctl", "enable", "--now", r.Unit); err != nil {
		return err
	}
	return userfs.Own.SyncDirs(filepath.Join(unitDir, "multi-user.target.wants"))
}

// takeOver has systemd mount a volume in its present place. The daemon touches no volume of which it has no record.
func (r Request) takeOver(ctx context.Context, m Mount) error {
	unit, err := run(ctx, "systemd-escape", "--path", "--suffix=mount", m.Dir)
	if err != nil {
		return err
	}
	if err := writeUnit(unit, escapeSpecifiers(fmt.Sprintf(mountFormat, m.Device, m.Dir, m.Options))); err != nil {
		return err
	}

	store := volume.Store{DataDir: r.DataDir}
	for _, path := range []string{store.Record(m.Volume), r.disks().Link(m.Volume)} {
		err := errors.Join(ignoreMissing(userfs.Own.Remove(path)), userfs.Own.SyncDirs(filepath.Dir(path)))
		if err != nil {
			return err
		}
	}

	if _, err := run(ctx, "systemctl", "daemon-reload"); err != nil {
		return err
	}
	return m.mount(ctx)
}

// mount does nothing unless the host has rebooted.
func (m Mount) mount(ctx context.Context) error {
	_, err := run(ctx, "systemctl", "start", m.Dir)
	return err
}
