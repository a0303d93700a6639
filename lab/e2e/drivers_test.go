package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
)

// Every real driver accepts its connection string and verifies the server's certificate. With a string from before
// a switchover, which lists a standby first, those that support host lists write to the new primary.
func TestDrivers(t *testing.T) {
	rareCase(t, "clients")

	programs, err := drivers.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	apply(t, manifest("drivers", 2))
	defer purgeCluster(t, "drivers")
	waitHealthy(t, "drivers", 1)
	mustRun(t, "psql", "drivers", "--", "-c", drivers.CreateTable)
	password := strings.TrimSpace(mustRun(t, "role", "password", "drivers", "app"))
	ca := filepath.Join(testbed.dir, "ca.pem")

	var all, following []*drivers.Client
	for _, driver := range api.Drivers {
		t.Run(string(driver), func(sub *testing.T) {
			if !programs.Installed(driver) {
				sub.Skip("not installed; see scripts/install-test-deps")
			}
			out, err := testbed.command("dsn", "drivers", "--driver", string(driver), "--sslrootcert", ca).Output()
			if err != nil {
				sub.Fatal(err)
			}
			c, err := programs.Start(t.Context(), drivers.Config{
				Driver: driver, DSN: strings.TrimSpace(string(out)), Password: password, Duration: 20 * time.Millisecond,
			})
			if err != nil {
				sub.Fatal(err)
			}
			t.Cleanup(c.Stop)
			all = append(all, c)
			if driver != api.DriverNodePostgres { // takes only one host
				following = append(following, c)
			}
		})
	}
	if err := harness.Poll(t.Context(), waitTimeout, "all drivers to write", drivers.Progress(all)); err != nil {
		t.Fatal(err)
	}
	services := filepath.Join(t.TempDir(), "pg_service.conf")
	if err := os.WriteFile(services, []byte(mustRun(t, "dsn", "--format", "service", "drivers")), 0o600); err != nil {
		t.Fatal(err)
	}

	mustRun(t, "switchover", "drivers", "--yes")
	waitHealthy(t, "drivers", 1)
	if err := harness.Poll(t.Context(), waitTimeout, "writes to resume", drivers.Progress(following)); err != nil {
		t.Fatal(err)
	}
	conn, err := pgx.Connect(t.Context(), dsn(t, "drivers"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if err := drivers.Verify(t.Context(), conn, all); err != nil {
		t.Error(err)
	}

	// A primary whose transactions are read-only by default is still the primary.
	if _, err := conn.Exec(t.Context(), "ALTER DATABASE app SET default_transaction_read_only = on"); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "psql", "drivers", "--", "-c", "SELECT 1")
	for service, want := range map[string]string{"drivers": "f\n", "drivers-repl": "t\n"} {
		psql := exec.Command("psql", "-XAtc", "SELECT pg_is_in_recovery()", "service="+service)
		psql.Env = append(os.Environ(), "PGSERVICEFILE="+services, "PGPASSWORD="+password)
		if out, err := psql.CombinedOutput(); string(out) != want {
			t.Errorf("service %s: pg_is_in_recovery() = %q, want %q: %v", service, out, want, err)
		}
	}
}
