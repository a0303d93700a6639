package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

// BenchmarkRecoveryTime compares the time from a command until the first commit with that of the pgBackRest in PATH.
// Both encrypt, and back up the same cluster. Run it with -benchtime 1x.
func BenchmarkRecoveryTime(b *testing.B) {
	mustRun(b, "system", "setting", "set", "scrub.interval", "off")
	mustRun(b, "system", "setting", "set", "read_back.interval", "off")
	mustRun(b, "secret", "set", "keys", "--team", "acme", "AGE_SECRET_KEY="+newAgeKey(b),
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)

	megabytes := megabytesOr(b, 5000)
	for _, kind := range dataKinds {
		b.Run(kind.name, func(b *testing.B) {
			b.Run("day", func(b *testing.B) { measureDay(b, kind, megabytes) })
			b.Run("in-place", func(b *testing.B) { measureInPlace(b, kind, megabytes) })
			b.Run("s3", func(b *testing.B) { measureDistantS3(b, kind, megabytes) })
		})
	}
	b.Run("small-tables", measureSmallTables)
	b.Run("total-loss", func(b *testing.B) { measureTotalLoss(b, dataKinds[0], megabytes) })
}

func measureDay(b *testing.B, kind dataKind, megabytes int) {
	r := startRace(b, kind, megabytes)
	lsn := r.mark()
	empty := r.timeClone(lsn, "")
	r.report("empty", empty, r.peer.timeRestore(lsn))
	r.report("drill/empty", r.timed("drill", func() { r.run("backup", "verify", "bench") }), empty)
	r.report("undo/empty", r.timeUndo(), empty)

	r.rounds = 1 // the rest takes minutes
	nightly := readBackups(b, "bench").Backups[0]
	extrasCPU := watchBackupCPU()
	increments := 0
	const writtenSQL = "select div(pg_current_wal_lsn() - '%s', 1 << 20) >= %d"
	for r.sql(b, fmt.Sprintf(writtenSQL, nightly.End, megabytes)) != "t" {
		kind.work(b, r.backupTool, 1)
		r.settle(b)
		for ; increments < len(r.awaitIdle().Backups)-1; increments++ {
			r.peer.backUp("incr")
		}
	}
	var stored int64
	all := r.awaitIdle().Backups
	for _, extra := range all[1:] {
		stored += extra.Stored
	}
	lsn = r.mark()
	fmt.Printf("%d extra backups have stored %d MB in %.1f CPU s; the last began at %s of %s\n",
		len(all)-1, stored>>20, extrasCPU(), all[len(all)-1].Start, lsn)

	predicted := readStatus(b, "bench").RestoreTime.Seconds
	fmt.Printf("predicted: %.0f s\n", predicted)
	own := r.timeClone(lsn, "")
	peer := r.peer.timeRestore(lsn)
	ownWithAllWAL, peerWithAllWAL := own, peer
	if increments > 0 {
		ownWithAllWAL = r.timeClone(lsn, "backup: "+nightly.ID)
		peerWithAllWAL = r.peer.timeRestore(lsn, "--set="+r.peer.fullBackup())
	}
	r.report("day", own, peerWithAllWAL)
	r.report("day-with-equal-increments", own, peer)
	r.report("all-wal", ownWithAllWAL, peerWithAllWAL)
	b.ReportMetric(predicted/own, "predicted/day")
}

// measureInPlace goes back by a little work, after an increment.
func measureInPlace(b *testing.B, kind dataKind, megabytes int) {
	r := startRace(b, kind, megabytes)
	r.apply(3)
	waitHealthy(b, "bench", 2)
	kind.work(b, r.backupTool, 0.1)
	r.settle(b)
	r.run("backup", "create", "bench")
	r.peer.backUp("incr")
	kind.work(b, r.backupTool, 0.1)
	lsn := r.mark()
	kind.work(b, r.backupTool, 0.1)
	r.sql(b, "checkpoint")
	r.settle(b)

	r.rounds = 1 // as for pgctl, which must revert in between
	peer := r.peer.timeDelta(lsn)
	restore := func(flags ...string) float64 { return r.timeInPlace(append(flags, "--to-lsn", lsn)) }
	r.report("in-place", restore(), peer)

	r.run("restore", "bench", "--revert", "--confirm", "bench")
	replaced, _ := filepath.Glob(testbed.dir + "/*/data/instances/bench-*/*" + model.ReplacedSuffix + "/pgdata/base")
	waitHealthy(b, "bench", 2)
	benchRun(b, exec.Command("rm", append([]string{"-rf"}, replaced...)...))
	r.awaitIdle()
	r.report("use-standby", restore("--use-standby"), peer)
}

func measureDistantS3(b *testing.B, kind dataKind, megabytes int) {
	const increments, delay = 20, 20 * time.Millisecond
	s3 := startFaultyS3(b)
	r := newRace(b)
	kind.load(b, r.backupTool, megabytes)
	r.repository = fmt.Sprintf("'s3://%s/pg', endpoint: '%s', region: us-east-1, credentialsSecret: keys",
		s3test.Bucket, s3.url)
	r.startBackups()
	for range increments {
		kind.work(b, r.backupTool, 0.2)
		r.run("backup", "create", "bench")
	}

	lsn := r.mark()
	near := r.timeClone(lsn, "")
	s3.inject("", "", func(w http.ResponseWriter, request *http.Request) {
		time.Sleep(delay)
		s3.service.ServeHTTP(w, request)
	})
	r.report("distant", r.timeClone(lsn, ""), near)

	s3.inject("", "", s3.service.ServeHTTP)
	r.run("backup", "create", "bench", "--full")
	r.report("chain/full", near, r.timeClone(r.mark(), ""))
}

func measureSmallTables(b *testing.B) {
	r := newRace(b)
	r.sql(b, "set synchronous_commit = off", `do $$ begin for n in 1..50000 loop
		execute format('create table t%s as select generate_series(1, 100) id', n);
		if n % 500 = 0 then commit; end if;
	end loop; end $$`, "vacuum freeze")
	r.repository = archiveDirOf(b, "repository")
	r.startBackups()
	r.run("backup", "create", "bench")

	all := readBackups(b, "bench").Backups
	r.report("read", float64(all[len(all)-1].Read), float64(all[0].Read))
	r.timeClone(r.mark(), "")
}

// measureTotalLoss compares pgctl system recover with a clone of the same backup. It must run last.
func measureTotalLoss(b *testing.B, kind dataKind, megabytes int) {
	b.ReportMetric(0, "ns/op")
	shared := testbed
	mustRun(b, "dev", "down") // the playgrounds have the same addresses
	use := func(name string, flags ...string) {
		p := usePlayground(b, name, flags...)
		b.Cleanup(func() {
			testbed = shared
			if _, err := p.remove(); err != nil {
				b.Error(err)
			}
		})
	}
	use("lost")
	mustRun(b, "secret", "set", "keys", "--team", "acme", "AGE_SECRET_KEY="+newAgeKey(b))
	r := &race{b: b, rounds: 1, backupTool: backupTool{name: "bench", repository: "none"}}
	r.apply(1)
	r.pgdata, r.conninfo = locateFirstInstance(b, "bench")
	kind.load(b, r.backupTool, megabytes)
	r.repository = archiveDirOf(b, "repository")
	r.startBackups()
	r.mark()
	command := writeKit(b)
	loseAllHosts(b)

	use("new", "--no-backups")
	seconds := r.timed("pgctl system recover", func() {
		r.run(command...)
		r.pgdata, r.conninfo = locateFirstInstance(b, "bench")
		commit(b, r.conninfo, "create table recovered ()")
	})
	r.awaitIdle()
	r.report("recover/clone", seconds, r.timeClone(r.mark(), ""))
}

// dataKind is a database and its work.
type dataKind struct {
	name string
	load func(b *testing.B, t backupTool, megabytes int)
	// work follows a checkpoint with some seconds of writes, times amount.
	work func(b *testing.B, t backupTool, amount float64)
}

var dataKinds = []dataKind{
	{
		name: "orders",
		load: func(b *testing.B, t backupTool, megabytes int) { t.copyOrders(b, megabytes/10*10*ordersPerMB) },
		work: func(b *testing.B, t backupTool, amount float64) {
			t.sql(b, "checkpoint", fmt.Sprintf(`update orders set customer = 0 where ctid = any (array(
				select format('(%%s,%%s)', (random() * pages)::int, (1 + random() * 20)::int)::tid
				from div(pg_relation_size('orders'), 8192) pages, generate_series(1, (pages * %f / 20)::int)))`, amount),
				"insert into orders "+fmt.Sprintf(ordersQuery, int(amount*300_000)))
		},
	},
	{
		name: "pgbench",
		load: func(b *testing.B, t backupTool, megabytes int) {
			const megabytesPerScale = 15
			benchRun(b, exec.Command(benchBin+"pgbench", "-iq", "-s", strconv.Itoa(megabytes/megabytesPerScale), t.conninfo))
		},
		work: func(b *testing.B, t backupTool, amount float64) {
			t.sql(b, "checkpoint")
			benchRun(b, exec.Command(benchBin+"pgbench", "-n", "-M", "prepared", "-c", "4",
				"-t", strconv.Itoa(int(amount*6000)), t.conninfo+" options=-csynchronous_commit=off"))
		},
	},
}

// raceParameters are those of the cluster, and of every copy.
const raceParameters = `autovacuum: "off", shared_buffers: 1GB, max_wal_size: 2GB`

// racePatience is how long a backup or a purge of gigabytes may take on a slow machine.
const racePatience = 10 * time.Minute

// race is a cluster named bench, with the tools that back it up.
type race struct {
	backupTool
	b      *testing.B
	peer   *racePeer // nil unless pgBackRest takes part
	copies int
	rounds int // of each measurement, unless ROUNDS is set
}

// newRace creates the cluster without backups, so that its load need not be archived.
func newRace(b *testing.B) *race {
	b.ReportMetric(0, "ns/op")

	r := &race{b: b, rounds: benchRounds, backupTool: backupTool{name: "bench", repository: "none"}}
	r.apply(1)
	r.pgdata, r.conninfo = locateFirstInstance(b, "bench")
	b.Cleanup(func() { r.purge("bench") })
	return r
}

// startRace returns a cluster with data, of which both tools have a full backup.
func startRace(b *testing.B, kind dataKind, megabytes int) *race {
	r := newRace(b)
	kind.load(b, r.backupTool, megabytes)
	r.repository = archiveDirOf(b, "repository")
	r.peer = newRacePeer(r)
	r.startBackups()
	r.peer.backUp("full")
	return r
}

// archiveDirOf returns a directory that goes with the benchmark.
func archiveDirOf(b *testing.B, name string) string {
	dir := benchDir(b, fmt.Sprint(name, time.Now().Unix()))
	b.Cleanup(func() { _ = os.RemoveAll(dir) }) // so does the playground
	return dir
}

func (r *race) run(args ...string) {
	if out := benchRun(r.b, testbed.command(args...)); testing.Verbose() {
		fmt.Println(out)
	}
}

func (r *race) create(name string, instances int, fields ...string) {
	text := strings.Replace(manifest(name, instances, fields...), `"15"`, `"15", parameters: {`+raceParameters+`}`, 1)
	apply := testbed.command("apply", "-f", "-", "--yes", "--timeout", "10m") // runCLI would end a slow recovery
	apply.Stdin = strings.NewReader(text)
	benchRun(r.b, apply)
}

func (r *race) apply(instances int) {
	own := "backup: {repository: none}"
	if r.repository != "none" {
		own = "backup: {repository: " + r.repository + ", encryptionSecret: keys, keep: 100, schedule: " +
			distantSchedule + "}"
	}
	if r.peer != nil {
		own += fmt.Sprintf(", archiveCommand: %q", strings.Join(r.peer.command("archive-push", "%p"), " "))
	}
	r.create("bench", instances, "pgctl: {"+own+"}", "patroni: {initdb: {wal-segsize: '16', data-checksums: 'true'}, "+
		"pg_hba: [local all postgres peer, hostssl all all all scram-sha-256]}")
}

func (r *race) startBackups() {
	r.sql(r.b, "checkpoint")
	r.apply(1)
	if r.peer != nil {
		r.peer.call("stanza-create")
		r.drainWAL(r.b)
	}
	eventuallyWithin(r.b, racePatience, "the first backup is complete", func() (bool, string) {
		list := readBackups(r.b, "bench")
		return len(list.Backups) > 0, toJSON(list)
	})
}

func (r *race) awaitIdle() (list api.Backups) {
	eventuallyWithin(r.b, racePatience, "no backup runs", func() (bool, string) {
		list = readBackups(r.b, "bench")
		return len(list.Operations) == 0, toJSON(list)
	})
	return list
}

func (r *race) purge(name string) {
	mustRun(r.b, "delete", name, "--confirm", name, "--keep", "0", "--discard-wal")
	eventuallyWithin(r.b, racePatience, name+" has left the disk", func() (bool, string) {
		left, _ := filepath.Glob(testbed.dir + "/*/data/instances/" + name + "-?/*/pgdata*")
		return left == nil, fmt.Sprint(left)
	})
}

// mark returns the LSN of the present, which is archived.
func (r *race) mark() string {
	lsn := r.sql(r.b, "select pg_current_xact_id() > '0'", "select pg_current_wal_insert_lsn()")
	r.settle(r.b)
	return lsn[strings.LastIndex(lsn, "\n")+1:]
}

// timed prints and returns the seconds of some work.
func (r *race) timed(what string, work func()) float64 {
	c := measureCost(r.b, work)
	fmt.Printf("%s: %.2f s, %.1f CPU s\n", what, c[elapsed], c[cpuTime])
	return c[elapsed]
}

func (r *race) report(name string, own, other float64) { r.b.ReportMetric(own/other, name) }

// timeClone returns the median of some rounds. more has further fields of spec.clone.
func (r *race) timeClone(lsn, more string) float64 {
	return r.medianOf(func() float64 {
		r.copies++
		name := fmt.Sprint("copy", r.copies)
		defer r.purge(name)
		return r.timed("pgctl clone "+more, func() {
			r.create(name, 1, "clone: {cluster: bench, lsn: "+lsn+", "+more+"}")
			_, conninfo := locateFirstInstance(r.b, name)
			commit(r.b, conninfo, "create table written ()")
		})
	})
}

// timeUndo brings back a small table that shares its database with the data.
func (r *race) timeUndo() float64 {
	r.sql(r.b, "create table small as select generate_series(1, 1000) n")
	before := r.mark()
	r.sql(r.b, "drop table small")
	return r.timed("undo", func() {
		r.run("undo", "bench", "--database", "postgres", "--table", "small", "--to-lsn", before)
	})
}

// timeInPlace begins with the data of the standbys in the page cache, as the peer's copy is.
func (r *race) timeInPlace(flags []string) float64 {
	for _, standby := range []string{"bench-2", "bench-1"} {
		benchRun(r.b, exec.Command("sh", "-c", "cat $0/base/*/* >/dev/null", dataDirOf(r.b, "bench", standby)))
	}
	target := dsn(r.b, "bench")
	const startSQL = "select pg_postmaster_start_time()::text"
	old, _ := queryText(r.b, target, startSQL) // without it, the commit fails at the stop

	seconds := r.timed(fmt.Sprint("pgctl restore ", flags), func() {
		r.run(append([]string{"restore", "bench", "--confirm", "bench", "--wait=false"}, flags...)...)
		for {
			if started, err := queryText(r.b, target, startSQL); err == nil && started != old {
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		commit(r.b, target, "create table written ()")
	})
	r.awaitIdle()
	return seconds
}

func (r *race) medianOf(measure func() float64) float64 {
	var all []float64
	for range roundsOr(r.b, r.rounds) {
		all = append(all, measure())
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

// watchBackupCPU returns a function that gives the CPU seconds of the backups that pgctl has taken since.
func watchBackupCPU() (stop func() float64) {
	seconds := map[int]float64{} // by PID
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			all, _ := procfs.AllProcs() // it is tried again
			for _, p := range all {
				args, _ := p.CmdLine()
				if stat, err := p.Stat(); err == nil && len(args) > 2 && args[1] == "job" && args[2] == "create" {
					seconds[p.PID] = stat.CPUTime()
				}
			}
			select {
			case <-done:
				return
			case <-time.After(2 * harness.PollInterval):
			}
		}
	})

	return func() (total float64) {
		close(done)
		wg.Wait()
		for _, s := range seconds {
			total += s
		}
		return total
	}
}
