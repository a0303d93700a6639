package e2e

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// scenes are the situations that a page can ask for, because a shell command could not set them up or clean up after
// them. A page is skipped on a machine that lacks what its scene needs.
var scenes = map[string]func(pageRun){
	"repositories":  pageRun.nameRepositories,
	"total loss":    pageRun.loseInstallation,
	"full disk":     pageRun.fillShop,
	"PostgreSQL 18": pageRun.offerUpgrade,
	"source":        pageRun.startSource,
	"BIND":          pageRun.startBIND,

	"pausing application": pageRun.useScratch,
	"halted rollout":      func(r pageRun) { waitForRollout(r.T, "bronze", 6*time.Minute, inPhase(model.FleetHalted)) },
}

func (r pageRun) setScene(name string) {
	scene, exists := scenes[name]
	if !exists {
		r.Fatalf("%s: unknown scene %q", r.path, name)
	}
	scene(r)
}

// nameRepositories gives the playground's repository, and an empty one, the paths that they might have on real hosts.
func (r pageRun) nameRepositories() {
	requireAgeAndZstd(r.T)
	r.aliases["/mnt/backups/pgctl"] = filepath.Join(testbed.dir, "backups")
	r.aliases["/mnt/offsite/pgctl"] = archiveDir(r.T)
}

// useScratch returns once the history of that cluster has a whole minute of an application.
func (r pageRun) useScratch() {
	startPausingApplication(r.T, strings.Replace(dsn(r, "scratch"), "/app?", "/notes?", 1))
	time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(2 * time.Minute)))
}

// loseInstallation destroys all hosts once shop is in a snapshot with the page's snapshot.key, and starts empty ones.
func (r pageRun) loseInstallation() {
	mustRun(r, "backup", "create", "shop") // has the rows archived
	password := mustRun(r, "role", "password", "shop", "shop_owner")
	awaitSnapshot(r.T, filepath.Join(testbed.dir, "backups"), filepath.Join(r.dir, "snapshot.key"), password)

	for _, host := range playgroundHosts {
		mustRun(r, "dev", "kill", host)
		r.must(os.RemoveAll(filepath.Join(testbed.dir, host, "data")))
	}
	usePlayground(r.T, "new", "--no-backups", "--hosts", "3")
	r.must(os.Remove(filepath.Join(r.dir, ".variables"))) // they name the lost playground
}

// fillShop creates shop with one instance on a small disk of dev-3, and fills that with the table old_events.
func (r pageRun) fillShop() {
	dir, _ := mountTmpfs(r.T, "dev-3", "data", 720)
	r.aliases["/srv/pgctl"] = dir
	mustRun(r, "dev", "start", "dev-3")
	waitForHosts(r)
	text := manifest("shop", 1, "pgctl: {placement: {dataCenters: [c]}}")
	r.must(os.WriteFile(filepath.Join(r.dir, "shop.yaml"), []byte(text), 0o644))
	apply(r, text)
	s := &backupStory{t: r.T, name: "shop"}
	s.waitIdle(s.name, 1)

	// The table is unlogged, because writes would resume whenever its WAL has been removed.
	shop := dsn(r.T, s.name)
	s.exec(shop, `create table orders as select generate_series(1, 5000) as id;
		create unlogged table old_events (payload text);
		create function add_events() returns int language sql
			as $$ insert into old_events select repeat('x', 1900) from generate_series(1, 4000) returning 1 $$`)
	eventually(r, "the status reports the full disk and its uses", func() (bool, string) {
		if _, err := queryText(r.T, shop, "add_events()"); !strings.Contains(fmt.Sprint(err), "read-only transaction") {
			return false, fmt.Sprint(err)
		}
		status, _ := runCLI("", "status", s.name, "-o", "json") // its exit status says that shop is down
		return containsAll(status, []string{"primary-disk-full", "drop or truncate tables"}), status
	})
}

// offerUpgrade gives the hosts PostgreSQL 18 beside the version of shop.
func (r pageRun) offerUpgrade() {
	if _, err := os.Stat(debianBin); err != nil {
		r.Skip("requires Debian's PostgreSQL 15")
	}
	installVersions(r, binOf(r, 18))
	waitHealthy(r, "shop", 2)
}

// startSource starts a server to import as old-db:5432. It is shut down once a cutover has fenced it.
func (r pageRun) startSource() {
	source := startDebianServer(r)
	source.exec("alter system set wal_level = logical")
	source.stop("fast")
	source.start()
	execAt(r, appAt(source.address()), "create table orders (id serial primary key)",
		"insert into orders select from generate_series(1, 5000)", "create table visits as select now() as at")

	r.aliases["old-db:5432"] = source.address()
	testbed.env = append(testbed.env, "PGPASSWORD="+sourcePassword)

	var operator sync.WaitGroup
	operator.Go(func() { stopWhenFenced(r.Context(), source) })
	r.Cleanup(operator.Wait)
}

func stopWhenFenced(ctx context.Context, source *outsideServer) {
	for clock.Sleep(ctx, 200*time.Millisecond) == nil {
		auto, _ := os.ReadFile(source.data + "/postgresql.auto.conf") // the next round reads it again
		if strings.Contains(string(auto), "hba_file") {
			_ = source.command(debianBin+"pg_ctl", "stop", "-D", source.data, "-m", "fast").Run() // or the page fails
			return
		}
	}
}

const (
	namedOptions = `options {
	pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no;
	listen-on port %d { 127.0.0.1; }; listen-on-v6 { none; };
};
controls { };
`
	exampleZone = `$TTL 300
@ SOA ns hostmaster 1 3600 600 86400 3600
@ NS ns
ns A 127.0.0.1
`
)

// startBIND runs named as 10.0.0.53, with the page's named.conf.local and a new key in pgctl.key.
func (r pageRun) startBIND() {
	program, err := harness.NetworkTool("named")
	if err != nil {
		r.Skip(err)
	}
	port := testport.Reserve(r.T)
	r.aliases["10.0.0.53"] = fmt.Sprint("127.0.0.1:", port)

	local, err := os.ReadFile(filepath.Join(r.dir, "named.conf.local"))
	r.must(err)
	secret := base64.StdEncoding.EncodeToString([]byte(rand.Text()))
	for name, text := range map[string]string{
		"named.conf":       fmt.Sprintf(namedOptions, port) + strings.ReplaceAll(string(local), "/etc/bind", r.dir),
		"pgctl.key":        fmt.Sprintf(`key "pgctl" { algorithm hmac-sha256; secret %q; };`, secret),
		"example.org.zone": exampleZone,
	} {
		r.must(os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
	}

	log, err := os.Create(filepath.Join(r.dir, "named.log"))
	r.must(err)
	defer log.Close()

	named := exec.CommandContext(r.Context(), program, "-g", "-n", "1", "-c", "named.conf")
	named.Dir = r.dir
	named.Stderr = log
	r.must(named.Start())
	r.Cleanup(func() { _ = named.Wait() }) // the end of the test has killed it

	eventually(r, "named has loaded the zone", func() (bool, string) {
		text, _ := os.ReadFile(log.Name()) // it was created above
		return strings.Contains(string(text), "all zones loaded"), string(text)
	})
}
