// Package drivers runs small applications that write through the real PostgreSQL drivers, configured as
// docs/guides/connecting.md recommends. scripts/install-test-deps installs the drivers.
//
// Each program in clients/ connects to $DSN with $PGPASSWORD and executes $STATEMENT in a loop, reconnecting after
// errors. It prints the returned ID of every acknowledged row to stdout, and errors to stderr. See [Behavior] for
// clients that only wait.
package drivers

import (
	"bufio"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// CreateTable creates the table that the clients write to.
const CreateTable = "CREATE TABLE IF NOT EXISTS driver_rows (id text PRIMARY KEY)"

const jdbcJar = "/usr/share/java/postgresql.jar"

//go:embed clients
var sources embed.FS

// CacheDir returns the directory in which scripts/install-test-deps puts what Debian does not package.
func CacheDir() string {
	if os.Getuid() == 0 {
		return "/var/cache/pgctl-drivers"
	}
	dir, _ := os.UserCacheDir() // an empty result makes the drivers count as not installed
	return filepath.Join(dir, "pgctl/drivers")
}

// Programs is a directory with the client programs.
type Programs string

// Build writes the client programs to the empty directory dir. It must run inside the source tree. It fails if dir
// already has these files, or with the compiler's output if the pgx client does not build; dir is not cleaned up.
func Build(ctx context.Context, dir string) (Programs, error) {
	files, err := fs.Sub(sources, "clients")
	if err != nil {
		return "", err
	}
	modules := filepath.Join(CacheDir(), "node_modules")
	if err := errors.Join(os.CopyFS(dir, files), os.Symlink(modules, filepath.Join(dir, "node_modules"))); err != nil {
		return "", err
	}

	for _, client := range []string{"pgx", "waiting/pgx"} {
		build := exec.CommandContext(ctx, "go", "build", "-o", filepath.Join(dir, client, "pgx"),
			"github.com/pgctl/pgctl/lab/drivers/clients/"+client)
		if out, err := build.CombinedOutput(); err != nil {
			return "", fmt.Errorf("building the %s client: %w: %s", client, err, out)
		}
	}
	return Programs(dir), nil
}

// command returns the command line of a driver's client, and a file that exists only if the driver is installed.
func (p Programs) command(driver api.Driver) (args []string, proof string) {
	dir := string(p) + "/"
	cache := CacheDir() + "/"
	switch driver {
	case api.DriverLibpq:
		return []string{"/usr/bin/python3", dir + "libpq.py"}, "/usr/lib/python3/dist-packages/psycopg2"
	case api.DriverJDBC:
		return []string{"java", "-XX:TieredStopAtLevel=1", "-cp", jdbcJar, dir + "Jdbc.java"}, jdbcJar
	case api.DriverPgx:
		return []string{dir + "pgx/pgx"}, dir + "pgx/pgx"
	case api.DriverAsyncpg:
		return []string{cache + "asyncpg/bin/python", dir + "async_pg.py"}, cache + "asyncpg/.whole"
	case api.DriverNodePostgres:
		return []string{"node", dir + "node-postgres.mjs"}, cache + "node_modules/pg"
	case api.DriverPostgresJS:
		return []string{"node", dir + "postgres-js.mjs"}, cache + "node_modules/postgres"
	}
	return nil, ""
}

// Installed reports whether the client of a driver can run.
func (p Programs) Installed(driver api.Driver) bool {
	_, proof := p.command(driver)
	_, err := os.Stat(proof)
	return err == nil
}

// Config configures a Client.
type Config struct {
	Driver        api.Driver
	Behavior      Behavior
	DSN, Password string
	// Duration is how long each statement runs on the server. With a long one, a fault almost certainly hits a
	// client that waits for a result and has no unacknowledged TCP data.
	Duration time.Duration
	// Command creates the process, for example in another network namespace. Nil runs it directly.
	Command func(ctx context.Context, args ...string) *exec.Cmd
}

// Client is a running application.
type Client struct {
	Config
	PID    int
	cancel context.CancelFunc
	done   chan struct{}

	mu        sync.Mutex
	ids       []string // acknowledged rows
	lastRow   time.Time
	gap       time.Duration
	lastError string
}

// Start starts a client. The caller must stop it. It fails only if the process cannot be started; a client that cannot
// connect shows that in its Report.
func (p Programs) Start(ctx context.Context, config Config) (*Client, error) {
	if config.Behavior == Waits {
		p += "/waiting"
	}
	args, _ := p.command(config.Driver)
	ctx, cancel := context.WithCancel(ctx)
	c := &Client{Config: config, cancel: cancel, done: make(chan struct{})}

	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	if config.Command != nil {
		cmd = config.Command(ctx, args...)
	}
	cmd.Env = append(cmd.Environ(), "DSN="+config.DSN, "PGPASSWORD="+config.Password, fmt.Sprintf(
		"STATEMENT=INSERT INTO driver_rows SELECT gen_random_uuid() FROM pg_sleep(%f) RETURNING id",
		config.Duration.Seconds()))
	cmd.Env = append(cmd.Env, "BEHAVIOR="+string(config.Behavior))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	stdout, err1 := cmd.StdoutPipe()
	stderr, err2 := cmd.StderrPipe()

	started := make(chan error)
	go func() {
		defer close(c.done)
		// Pdeathsig follows the thread that starts the client, and the lab ends a thread with every connection it opens.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := errors.Join(err1, err2, cmd.Start())
		started <- err
		if err != nil {
			return
		}

		var wg sync.WaitGroup
		wg.Go(func() { c.readLines(stdout, c.recordRow) })
		c.readLines(stderr, func(line string) { c.lastError = line })
		wg.Wait()
		_ = cmd.Wait() // the client runs until it is killed; an early exit shows as missing progress
	}()

	if err := <-started; err != nil {
		cancel()
		return nil, fmt.Errorf("starting the %s client: %w", config.Driver, err)
	}
	c.PID = cmd.Process.Pid
	return c, nil
}

// readLines calls handle for every line that is not empty, with c.mu held.
func (c *Client) readLines(r io.Reader, handle func(string)) {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if lines.Text() != "" {
			c.mu.Lock()
			handle(lines.Text())
			c.mu.Unlock()
		}
	}
}

func (c *Client) recordRow(id string) {
	now := time.Now()
	if len(c.ids) > 0 {
		c.gap = max(c.gap, now.Sub(c.lastRow)-c.Duration)
	}
	c.ids = append(c.ids, id)
	c.lastRow = now
}

// Stop kills the client and waits for it.
func (c *Client) Stop() {
	c.cancel()
	<-c.done
}

// Report describes what a client has achieved so far.
type Report struct {
	IDs        []string      // acknowledged rows
	LongestGap time.Duration // between two acknowledgements, less Config.Duration
	LastError  string        // the last line on stderr
}

// Report returns the client's results so far.
func (c *Client) Report() Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Report{IDs: slices.Clip(c.ids), LongestGap: c.gap, LastError: c.lastError}
}

// Progress returns a check for harness.Poll that passes once every client has written a few more rows.
func Progress(clients []*Client) func(context.Context) error {
	const rows = 3 // the first may have been acknowledged before the call
	from := make([]int, len(clients))
	for i, c := range clients {
		from[i] = len(c.Report().IDs)
	}

	return func(context.Context) error {
		var errs []error
		for i, c := range clients {
			if r := c.Report(); len(r.IDs) < from[i]+rows {
				errs = append(errs, fmt.Errorf("%s does not write to %s: %s", c.Driver, c.DSN, r.LastError))
			}
		}
		return errors.Join(errs...)
	}
}

// Verify returns an error if a row that was acknowledged to one of the clients is missing in conn's database.
func Verify(ctx context.Context, conn *pgx.Conn, clients []*Client) error {
	for _, c := range clients {
		ids := c.Report().IDs
		found := 0
		if err := conn.QueryRow(ctx, "SELECT count(*) FROM driver_rows WHERE id = ANY($1)", ids).Scan(&found); err != nil {
			return err
		}
		if found != len(ids) {
			return fmt.Errorf("%d of %d rows acknowledged to %s are missing", len(ids)-found, len(ids), c.Driver)
		}
	}
	return nil
}
