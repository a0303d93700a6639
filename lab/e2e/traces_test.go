package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
)

// usage counts what pgctl has asked of an instance. Only pgctl uses database postgres here.
type usage struct{ roundTrips, logins int }

func usageOf(t *testing.T, conn *pgx.Conn) (u usage) {
	t.Helper()
	const sql = "select xact_commit + xact_rollback, sessions from pg_stat_database where datname = 'postgres'"
	if err := conn.QueryRow(t.Context(), sql).Scan(&u.roundTrips, &u.logins); err != nil {
		t.Fatal(err)
	}
	return u
}

// connectToApp opens a superuser's session in database app of an instance.
func connectToApp(t *testing.T, cluster, instance string) *pgx.Conn {
	t.Helper()
	agent := connectAsAgent(t, cluster, instance)
	config := agent.Config()
	config.Database = "app"
	config.RuntimeParams["pg_stat_statements.track"] = "none"
	config.RuntimeParams["log_duration"] = "off"
	config.RuntimeParams["work_mem"] = "1GB"
	_ = agent.Close(t.Context()) // it was only needed for its address

	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.Background()) }) // PostgreSQL may have stopped
	return conn
}

func textOf(t *testing.T, conn *pgx.Conn, sql string) (text string) {
	t.Helper()
	if err := conn.QueryRow(t.Context(), sql).Scan(&text); err != nil {
		t.Fatal(err)
	}
	return text
}

// The budget of calm instances, whose application commits two rows a second and keeps sessions with long queries. A
// feature that needs more must not ask for it on a timer; see ha.Need.
func TestCalmClusterIsCheapAndLeavesNoTraces(t *testing.T) {
	mainPath(t, "monitoring")
	const (
		name          = "calm"
		window        = time.Minute // in which each audit runs once
		maxRoundTrips = 90          // of each instance
		maxLogins     = 8
		maxRaftWrites = 3
		loggedQuery   = `LOG: +(duration|temporary file|received repl).*`
		parameters    = `log_duration: "on", log_replication_commands: "on", log_temp_files: "0", work_mem: 160kB, ` +
			`track_activity_query_size: 16kB, log_line_prefix: "%m <%a> "`
	)

	apply(t, withParameters(manifest(name, 3, "pgctl: {backup: {repository: none}}"), parameters))
	waitHealthy(t, name, 2)
	address := dsn(t, name)
	for range 30 {
		conn := openApplication(t, address, "orm", 1)
		textOf(t, conn, "select '"+strings.Repeat("x", 10<<10)+"'")
	}
	w, err := writer.Start(t.Context(), writer.Config{DSN: address, Connections: 1, Interval: 500 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()

	instances := map[string]*pgx.Conn{}
	for _, i := range readDetail(t, name).Instances {
		instances[i.Name] = connectToApp(t, name, i.Name)
	}
	primary, _ := primaryOf(t, name)
	statements := connectAsAgent(t, name, primary)
	time.Sleep(15 * time.Second) // the audits that follow the creation

	// A standby probes a primary that it does not hear from, as a role that may not turn the log off.
	probeQuery := regexp.MustCompile(`(?m)^.*<pgctl-probe> ` + loggedQuery)
	countProbes := func() int { return len(probeQuery.FindAllString(wholeLogs(t), -1)) }

	// A busy machine makes agents suspicious, so any one window within the budget will do.
	eventuallyWithin(t, 4*window, "the cluster stays within its budget", func() (bool, string) {
		textOf(t, statements, "select count(*)::text from pg_stat_statements_reset()")
		index := readDetail(t, name).Index
		earlierProbes := countProbes()
		before := map[string]usage{}
		for instance, conn := range instances {
			before[instance] = usageOf(t, conn)
		}
		time.Sleep(window)

		ok := true
		var used []string
		for instance, conn := range instances {
			u := usageOf(t, conn)
			u = usage{u.roundTrips - before[instance].roundTrips, u.logins - before[instance].logins}
			ok = ok && u.roundTrips > 0 && u.roundTrips <= maxRoundTrips && u.logins <= maxLogins
			used = append(used, fmt.Sprintf("%s: %+v", instance, u))
		}
		writes := readDetail(t, name).Index - index
		probes := countProbes() - earlierProbes
		t.Logf("%v, %d Raft writes, %d queries of probes", used, writes, probes)
		return ok && writes <= maxRaftWrites && probes == 0, "see above"
	})

	checkOwnStatements(t, statements)
	checkReplicationRows(t, name, instances)
	ownQuery := regexp.MustCompile(`(?m)^.*<pgctl-(agent|monitor)> ` + loggedQuery)
	if found := ownQuery.FindString(wholeLogs(t)); found != "" {
		t.Errorf("the log has a query of pgctl: %s", found)
	}
	eventually(t, "the rate of commits is the application's", func() (bool, string) {
		p := getJSON[pgview.Sample](t, "top", name).Postgres
		return p != nil && p.Commits != nil && *p.Commits >= 1 && *p.Commits <= 3, toJSON(p)
	})
}

// A pooler and a publication need checks of their own, in the application's database too.
func TestFeaturesOfCalmClusterLeaveFewTraces(t *testing.T) {
	rareCase(t, "monitoring")
	const (
		name      = "featured"
		window    = 30 * time.Second
		maxLogins = 14 // to database postgres of the primary
	)

	applyWith := func(publications string) {
		apply(t, withParameters(manifest(name, 2, "enableConnectionPooler: true",
			"pgctl: {backup: {repository: none}, publications: {"+publications+"}}"), "wal_level: logical"))
		waitHealthy(t, name, 1)
	}
	applyWith("")
	if _, err := openApplication(t, dsn(t, name), "setup", 1).Exec(t.Context(),
		"create table published (id int primary key)"); err != nil {
		t.Fatal(err)
	}
	applyWith("declared: {database: app, tables: [published]}")

	config := writer.Config{DSN: dsn(t, name), Connections: 1, Interval: 500 * time.Millisecond}
	w, err := writer.Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()

	primary, _ := primaryOf(t, name)
	conn := connectToApp(t, name, primary)
	statements := connectAsAgent(t, name, primary)
	eventuallyWithin(t, 8*window, "the primary stays within its budget", func() (bool, string) {
		textOf(t, statements, "select count(*)::text from pg_stat_statements_reset()")
		before := usageOf(t, conn)
		time.Sleep(window)
		logins := usageOf(t, conn).logins - before.logins
		t.Logf("%d logins", logins)
		return logins <= maxLogins, "see above"
	})

	checkOwnStatements(t, statements)
	eventually(t, "the rate of commits is the application's", func() (bool, string) {
		p := getJSON[pgview.Sample](t, "top", name).Postgres
		return p != nil && p.Commits != nil && *p.Commits >= 1 && *p.Commits <= 3, toJSON(p)
	})
}

func checkReplicationRows(t *testing.T, cluster string, instances map[string]*pgx.Conn) {
	t.Helper()
	const sql = `select coalesce(string_agg(split_part(application_name, '.', 2) || ' ' || state, ', '
		order by application_name), '') from pg_stat_replication`

	want := map[string][]string{}
	primary, _ := primaryOf(t, cluster)
	for _, standby := range standbysOf(t, cluster) {
		want[primary] = append(want[primary], standby.Name+" streaming")
	}
	for instance, conn := range instances {
		if got := textOf(t, conn, sql); got != strings.Join(want[instance], ", ") {
			t.Errorf("pg_stat_replication of %s has %q, want %q", instance, got, want[instance])
		}
	}
}

func checkOwnStatements(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	const own = `select coalesce(string_agg(query, '; '), '') from pg_stat_statements
		where userid::regrole::text ~ '^(pgctl|pooler)' and query not like '%pg_stat_statements%'`
	if got := textOf(t, conn, own); got != "" {
		t.Errorf("pg_stat_statements has statements of pgctl: %s", got)
	}
	if textOf(t, conn, "select exists (select from pg_stat_statements where userid = 'app'::regrole)::text") != "true" {
		t.Error("pg_stat_statements has no statement of the application")
	}
}

// With the packaged rules, postgres_exporter has one series for each standby, under its name, across a switchover.
func TestPostgresExporterRecipe(t *testing.T) {
	rareCase(t, "monitoring")
	const (
		name     = "exported"
		exporter = "127.0.0.1:19187"
	)
	program, err := harness.PostgresExporter()
	if err != nil {
		t.Skip("requires postgres_exporter; run scripts/install-prometheus")
	}

	apply(t, manifest(name, 3))
	waitHealthy(t, name, 2)
	primary, _ := primaryOf(t, name)
	standbys := standbysOf(t, name)
	config := connectAsAgent(t, name, primary).Config()

	c := exec.Command(program, "--web.listen-address="+exporter, "--log.level=error")
	c.Env = append(os.Environ(), "DATA_SOURCE_NAME=host="+config.Host+" port="+strconv.Itoa(int(config.Port))+
		" user=pgctl dbname=app sslmode=disable")
	c.Stderr = os.Stderr
	startCommand(t, c)

	recipe, err := os.ReadFile(filepath.Join("..", "..", "packaging", "prometheus-postgres-exporter.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	job := strings.Replace(string(recipe), "10.0.0.11:9187", exporter, 1)
	p := runPrometheus(t, "global: {scrape_interval: 1s}\n"+job)
	if p == nil {
		return
	}

	const lag = "pg_stat_replication_pg_wal_lsn_diff"
	awaitStandbys := func(standbys []api.InstanceDetail) {
		for _, s := range standbys {
			p.await(fmt.Sprintf(`%s{application_name=%q, state="streaming"} < 1e6`, lag, s.Name))
		}
		p.await("count(" + lag + ") == 2")
	}
	awaitStandbys(standbys)

	mustRun(t, "switchover", name, "--to", standbys[0].Name, "--yes")
	waitHealthy(t, name, 2)
	mustRun(t, "switchover", name, "--to", primary, "--yes")
	awaitStandbys(standbys)
	p.await(fmt.Sprintf(`count(last_over_time(%s{application_name=~"%s-.", state="streaming"}[10m])) == 2`, lag, name))
}
