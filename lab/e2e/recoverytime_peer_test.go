package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// racePeer is pgBackRest in a race.
type racePeer struct {
	*race
	binary, dir string
	processes   string // the option that has restored fastest; empty until that is known
}

// Level 1 is what pgctl uses, and faster than the default.
const racePeerConfig = `[global]
repo1-path=DIR/repository
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=benchmark
repo1-retention-full=100
repo1-bundle=y
repo1-block=y
lock-path=DIR
spool-path=DIR
log-path=DIR
log-level-file=off
compress-type=zst
compress-level=1
process-max=2
archive-async=y
archive-get-queue-max=1GiB
start-fast=y
[bench]
pg1-path=PGDATA
pg1-socket-path=SOCKETS
pg1-port=PORT
pg1-user=postgres
`

func newRacePeer(r *race) *racePeer {
	binary, err := exec.LookPath("pgbackrest")
	if err != nil {
		r.b.Skip(err)
	}
	p := &racePeer{race: r, binary: binary, dir: archiveDirOf(r.b, "pgbackrest")}

	source, err := pgx.ParseConfig(r.conninfo)
	if err != nil {
		r.b.Fatal(err)
	}
	link := filepath.Join(source.Host, "../data/pgdata/bench") // as PostgreSQL knows its directory
	config := strings.NewReplacer("DIR", p.dir, "PGDATA", link, "SOCKETS", source.Host, "PORT", fmt.Sprint(source.Port))
	if err := os.WriteFile(p.dir+"/conf", []byte(config.Replace(racePeerConfig)), 0o644); err != nil {
		r.b.Fatal(err)
	}
	fmt.Println(benchRun(r.b, exec.Command(binary, "version")))
	return p
}

func (p *racePeer) command(args ...string) []string {
	return append([]string{p.binary, "--config=" + p.dir + "/conf", "--stanza=bench"}, args...)
}

func (p *racePeer) call(args ...string) string {
	return benchRun(p.b, asPostgres(p.command(args...)...))
}

func (p *racePeer) backUp(kind string) { p.call("backup", "--type="+kind) }

// fullBackup returns the label of the first backup.
func (p *racePeer) fullBackup() string {
	var stanzas []struct{ Backup []struct{ Label string } }
	if err := json.Unmarshal([]byte(p.call("info", "--output=json")), &stanzas); err != nil {
		p.b.Fatal(err)
	}
	return stanzas[0].Backup[0].Label
}

// timeRestore returns the median seconds of restores to an empty directory.
func (p *racePeer) timeRestore(lsn string, options ...string) float64 {
	return p.fastest(func(processes string) float64 { return p.restore(lsn, append(options, processes)...) })
}

// timeDelta is like timeRestore for a directory that has the files of the primary.
func (p *racePeer) timeDelta(lsn string) float64 {
	return p.fastest(func(processes string) float64 {
		benchRun(p.b, asPostgres("sh", "-ec", "mkdir -m 700 $1; cd $0; cp -a PG_VERSION base global pg_xact $1",
			p.pgdata, p.dir+"/copy"))
		return p.restore(lsn, "--delta", processes)
	})
}

// fastest tries the numbers of processes in its first call, and keeps the best.
func (p *racePeer) fastest(measure func(processes string) float64) float64 {
	if p.processes != "" {
		return p.medianOf(func() float64 { return measure(p.processes) })
	}

	options := []string{"--process-max=2", "--process-max=4"}
	var times []float64
	for _, option := range options {
		times = append(times, p.medianOf(func() float64 { return measure(option) }))
	}
	p.processes = options[slices.Index(times, slices.Min(times))]
	return slices.Min(times)
}

// restore returns the seconds until the copy has committed, and removes it.
func (p *racePeer) restore(lsn string, options ...string) float64 {
	pgdata := p.dir + "/copy"
	pgCtl := []string{benchBin + "pg_ctl", "-D", pgdata, "-l", p.dir + "/log"}
	settings := strings.NewReplacer(", ", "\n", ": ", "=", `"`, "").Replace(raceParameters) +
		"\nhot_standby=off\nlisten_addresses=''\nunix_socket_directories='" + p.dir + "'\n"
	defer func() {
		benchRun(p.b, asPostgres(append(pgCtl, "stop", "-m", "immediate")...))
		benchRun(p.b, exec.Command("rm", "-rf", pgdata, filepath.Join(p.dir, "archive/bench/in")))
	}()

	return p.timed(fmt.Sprint("pgBackRest ", options), func() {
		target := []string{"--type=lsn", "--target=" + lsn, "--target-action=promote"}
		p.call(slices.Concat([]string{"restore", "--pg1-path=" + pgdata}, target, options)...)
		benchRun(p.b, asPostgres("sh", "-ec", `echo "$1" >$0/postgresql.conf; echo local all all trust >$0/pg_hba.conf`,
			pgdata, settings))
		benchRun(p.b, asPostgres(append(pgCtl, "start", "-t", "600")...))

		conninfo := "host=" + p.dir + " port=5432 user=postgres dbname=postgres"
		for {
			if _, err := queryText(p.b, conninfo, "select 'open'"); err == nil {
				break
			}
			if _, err := os.Stat(pgdata + "/postmaster.pid"); err != nil {
				p.b.Fatal(benchRun(p.b, exec.Command("tail", p.dir+"/log")))
			}
			time.Sleep(50 * time.Millisecond)
		}
		commit(p.b, conninfo, "create table written ()")
	})
}
