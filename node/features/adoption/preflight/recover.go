package preflight

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/systemd"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// recoveryPrefix begins the name of the unit. No instance has an underscore in its name.
	recoveryPrefix = "recovery_"
	recoveryLog    = "pgctl-recovery.log"
	recoveryPoll   = 100 * time.Millisecond
)

type recoverRequest struct {
	Cluster   string
	Directory directory
	Port      int // 0 for that of its configuration
}

// Recover starts the server of a stopped or freshly restored directory, and waits until it is a primary. The server
// goes on if ctx ends, and a further call waits for it again. It fails like Plan, and with model.CodeRefused if the
// plan has refusals or the server exits.
func (s *Examiner) Recover(ctx context.Context, request api.AdoptionRequest) error {
	m, err := s.examineNamed(ctx, s.env.Store.State(), request)
	if err != nil {
		return err
	}
	j := judgement{request: request, members: []*member{m}}
	result := j.result()
	if refusals := result.Plan.Refusals; len(refusals) > 0 {
		return model.Errorf(model.CodeRefused, "%s", strings.Join(refusals, "; "))
	}
	if !result.NeedsRecovery {
		return nil
	}

	r := recoverRequest{Cluster: request.Name, Directory: m.Directory, Port: result.Cluster.Spec.Port}
	return s.env.Peers.Call(ctx, m.host.API, methodRecover, r, nil)
}

func (s *Examiner) recoverHere(ctx context.Context, _ string, r recoverRequest) (none struct{}, err error) {
	credential, err := s.env.Postgres.Credential(0)
	if err != nil {
		return none, err
	}

	user := foreign.User{Credential: credential}
	dir := r.Directory.Path
	if err := user.CheckOwns(dir); err != nil {
		return none, model.Errorf(model.CodeRefused, "%w", err)
	}

	var local process.Local
	pid, started, _, running := user.Postmaster(dir)
	if !running {
		pid, err = s.start(ctx, r, credential)
		if err != nil {
			return none, err
		}
		started = process.StartTime(pid)
	}

	for local.Alive(pid, started) {
		if _, _, status, _ := user.Postmaster(dir); status == "ready" && !isRestored(user.Files(), dir) {
			return none, nil
		}
		select {
		case <-ctx.Done():
			return none, ctx.Err()
		case <-time.After(recoveryPoll):
		}
	}
	return none, model.Errorf(model.CodeRefused, "PostgreSQL failed to start in %s", dir).
		WithHint("see %s; if its port is in use, choose another in a manifest", filepath.Join(dir, recoveryLog))
}

// start runs PostgreSQL so that it outlives the daemon.
func (s *Examiner) start(ctx context.Context, r recoverRequest, credential *syscall.Credential) (pid int, err error) {
	d := r.Directory
	version, installed := (&model.Host{Postgres: s.env.Postgres.Versions()}).Installation(d.Major)
	if !installed {
		return 0, model.Errorf(model.CodeRefused, "PostgreSQL %d is not installed", d.Major)
	}
	if d.ConfigFile == "" {
		if err := writeMinimalConfig(userfs.As(credential), d.Path); err != nil {
			return 0, err
		}
	}

	c := systemd.Command{
		Path: filepath.Join(version.Bin, "postgres"), Args: r.arguments(), Dir: d.Path, Credential: credential,
		Env: []string{"PATH=/usr/local/bin:/usr/bin:/bin"}, // for restore_command
	}
	log := filepath.Join(d.Path, recoveryLog)
	if !s.env.Postgres.Units {
		err = process.WithoutNewPrivileges(func() (err error) {
			pid, _, err = process.Local{}.Start(ctx, c.Path, c.Args, c.Env, c.Dir, log, credential)
			return err
		})
		return pid, err
	}

	c.Output, err = process.OpenLog(log, credential)
	if err != nil {
		return 0, err
	}
	defer c.Output.Close()
	return systemd.Start(ctx, recoveryPrefix+r.Cluster, c, model.Resources{})
}

// arguments returns those of the postmaster. The files of a restored directory may name the paths of the original.
func (r recoverRequest) arguments() []string {
	d := r.Directory
	inside := filepath.Join(d.Path, "postgresql.conf")
	configFile := cmp.Or(d.ConfigFile, inside)
	args := []string{"-D", d.Path, "--data_directory=" + d.Path, "--config_file=" + configFile, "--logging_collector=off"}
	if r.Port != 0 {
		args = append(args, "--port="+strconv.Itoa(r.Port))
	}
	if !d.Restored {
		return args
	}

	if d.OfPatroni && configFile == inside {
		args = append(args, "--hba_file="+d.Path+"/pg_hba.conf", "--ident_file="+d.Path+"/pg_ident.conf")
	}
	// A new timeline in the archive would mislead the restores and standbys of the original. Without hot_standby, the
	// server is ready only once it is a primary, and does not need the limits of the original.
	return append(args, "--archive_mode=off", "--hot_standby=off", "--recovery_target_action=promote")
}

// writeMinimalConfig adds what the backup of a server lacks if its configuration was in /etc.
func writeMinimalConfig(files userfs.Files, dir string) error {
	data, err := files.ReadFile(filepath.Join(dir, pgdata.ControlFile))
	if err != nil {
		return err
	}
	control, err := wal.ParseControlData(data)
	if err != nil {
		return err
	}

	var conf string
	for _, name := range config.HotStandbyLimits {
		conf += config.Line(name, strconv.Itoa(control.PrimaryLimits[name]))
	}
	if megabytes := control.SegmentSize >> 20; megabytes > 16 { // the defaults would be less than two segments
		conf += fmt.Sprintf("min_wal_size = %dMB\nmax_wal_size = %dMB\n", 5*megabytes, 64*megabytes)
	}

	for _, file := range []struct{ name, text string }{
		{"pg_hba.conf", "local all all peer\nhost all all samehost md5\n"},
		{"pg_ident.conf", ""},
		{"postgresql.conf", conf}, // last, so that an interrupted call is repeated
	} {
		if path := filepath.Join(dir, file.name); !files.Exists(path) {
			if err := files.WriteFile(path, []byte(file.text), durable.Options{}); err != nil {
				return err
			}
		}
	}
	return nil
}
