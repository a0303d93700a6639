package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pgctl/pgctl/packaging"
)

// poolerConfig is the pgbouncer.ini template. packaging/pgbouncer-leader writes the included file.
const poolerConfig = `%%include %[1]s/leader.ini

[pgbouncer]
listen_addr = 127.0.0.1
listen_port = 6432
unix_socket_dir =
auth_type = trust
auth_file = %[1]s/users.txt
pidfile = %[1]s/pid
logfile = %[1]s/log
server_tls_sslmode = require
server_login_retry = 1
server_connect_timeout = 2
tcp_user_timeout = 5000
`

// pgbouncer starts PgBouncer and the script that points it at the primary. Both run in the client network
// namespace until end is called.
func pgbouncer(ctx context.Context, r *run) (dsn string, end func(), err error) {
	dir, err := r.writePoolerFiles(ctx)
	if err != nil {
		return "", nil, err
	}
	running, cancel := context.WithCancel(ctx)
	var started []*exec.Cmd
	end = func() {
		cancel()
		for _, c := range started {
			_ = c.Wait() // killed by cancel
		}
	}
	start := func(setting string, command ...string) error {
		c := r.Lab.ClientCommand(running, command...)
		c.Env = append(os.Environ(), setting)
		err := c.Start()
		if err == nil {
			started = append(started, c)
		}
		return err
	}
	follower := []string{"sh", dir + "/pgbouncer-leader", r.cluster, database, dir + "/leader.ini"}
	for _, h := range r.servers() {
		follower = append(follower, h.Address.String()+":7436")
	}
	err = start("RELOAD=pkill -HUP -F "+dir+"/pid", follower...)
	if err == nil {
		err = r.poll(ctx, "leader.ini", func(context.Context) error {
			_, err := os.Stat(dir + "/leader.ini")
			return err
		})
	}
	if err == nil {
		err = start("LD_LIBRARY_PATH="+clientsDir+"/libs",
			clientsDir+"/usr/sbin/pgbouncer", "-u", "postgres", dir+"/pgbouncer.ini")
	}
	if err != nil {
		end()
		return "", nil, err
	}
	return fmt.Sprintf("postgres://%s@127.0.0.1:6432/%s?sslmode=disable", user, database), end, nil
}

// writePoolerFiles writes PgBouncer's configuration. The directory is world-writable because PgBouncer does
// not run as root.
func (r *run) writePoolerFiles(ctx context.Context) (dir string, err error) {
	dir = filepath.Join(r.dir, "pgbouncer")
	password, err1 := r.api.Password(ctx, r.cluster, user)
	follow, err2 := packaging.Files.ReadFile("pgbouncer-leader")
	err = errors.Join(err1, err2, os.Mkdir(dir, 0o777), os.Chmod(dir, 0o777))
	for name, text := range map[string]string{
		"pgbouncer-leader": string(follow), "pgbouncer.ini": fmt.Sprintf(poolerConfig, dir),
		"users.txt": fmt.Sprintf("%q %q\n", user, password.Password),
	} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	return dir, err
}
