package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/proptest"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/lab/oracle"
	"github.com/pgctl/pgctl/model"
)

// roundsEnv overrides the number of rounds that make soak runs on each kind of repository, or those of a benchmark.
const roundsEnv = "ROUNDS"

// selection holds regular expressions for the names of the operations and faults that may be drawn. An empty one allows
// all. The operations that close a round always run.
type selection struct{ operations, faults string }

func selectedByEnv() selection { return selection{os.Getenv("OPERATIONS"), os.Getenv("FAULTS")} }

// operationTimeout is the flag that limits the wait for an operation.
var operationTimeout = "--timeout=" + (waitTimeout * 5 / 3).String()

// faultLimit is how long a fault may hold up an operation. It exceeds what an operation takes that ignores the fault.
const faultLimit = 12 * time.Second

// The randomized recovery test is described in docs/internals/verification.md. This seed is short, and covers two ways
// to lose rows: a repository that vanishes during a restore, and a target just before DROP DATABASE.
func TestRecoveryFixedSeed(t *testing.T) {
	rareCase(t, "backup")

	playRounds(t, newDirectorySite(t), selection{operations: "^(dump|drop a database)$"}, 12787, 1)
}

func TestRecoveryOnDirectory(t *testing.T) {
	longRun(t)

	site := newDirectorySite(t)
	site.faults = append(site.faults, site.unmount(t)) // in every site, it would change the schedule of the fixed seed
	playRounds(t, site, selectedByEnv(), proptest.Seed(), roundsOr(t, 10))
}

func TestRecoveryOnS3(t *testing.T) {
	longRun(t)

	playRounds(t, newS3Site(t), selectedByEnv(), proptest.Seed(), roundsOr(t, 10))
}

// Instances remove WAL themselves when a disk is short of space, which must cost no moment that was promised.
func TestRecoveryOnFullDisks(t *testing.T) {
	longRun(t)

	playRounds(t, newCrampedSite(t), selectedByEnv(), proptest.Seed(), roundsOr(t, 10))
}

// A recovery syncs its files only at its end, and a power loss drops all that is not synced.
func TestRecoveryOnVolatileDisks(t *testing.T) {
	longRun(t)

	playRounds(t, newVolatileSite(t), selectedByEnv(), proptest.Seed(), roundsOr(t, 10))
}

func roundsOr(t testing.TB, usual int) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(roundsEnv), strconv.Itoa(usual)))
	if err != nil {
		t.Fatalf("%s: %v", roundsEnv, err)
	}
	return n
}

// choices returns what can be drawn on a site.
func (s selection) choices(t *testing.T, site *backupSite) (operations, faults []oracle.Choice) {
	matches := func(pattern, name string) bool {
		ok, err := regexp.MatchString(pattern, name)
		if err != nil {
			t.Fatal(err)
		}
		return ok
	}

	for _, op := range recoveryOperations {
		choice := oracle.Choice{Name: op.name, Points: op.points, Lure: op.lure, Closes: op.closes}
		if matches(s.operations, op.name) && (!op.cramped || site.fill != nil) {
			choice.Weight = op.weight
		}
		operations = append(operations, choice)
	}
	if !slices.ContainsFunc(operations, func(c oracle.Choice) bool { return c.Weight > 0 }) {
		t.Skipf("no operation of this test matches %q", s.operations)
	}

	for _, f := range site.faults {
		if matches(s.faults, f.name) {
			faults = append(faults, oracle.Choice{Name: f.name, Weight: f.weight})
		}
	}
	return operations, faults
}

func drawRound(seed uint64, n int, operations, faults []oracle.Choice) oracle.Round {
	round := oracle.Draw(seed, n, operations, faults)
	round.Consumer = round.Consumer && !slices.ContainsFunc(round.Steps, isUpgrade) // which its slot would hold
	return round
}

func isUpgrade(s oracle.Step) bool { return strings.HasPrefix(s.Operation, upgradeOperation) }

// playRounds runs a subtest for each round, named by its number. Each has a cluster of its own, so it can run alone.
func playRounds(t *testing.T, site *backupSite, only selection, seed uint64, rounds int) {
	for _, kind := range model.OperationKinds() {
		if !slices.ContainsFunc(recoveryOperations, func(op recoveryOperation) bool { return op.kind == kind }) {
			t.Errorf("recoveryOperations has no operation of the kind %s", kind)
		}
	}
	operations, faults := only.choices(t, site)
	site.second = archiveDir(t)
	for n := 1; n <= rounds; n++ {
		if harness.TimeIsUp() {
			t.Skip(harness.TimeIsUpReason)
		}
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			r := &recoveryRound{t: t, site: site, name: fmt.Sprintf("r%d-db", n)}
			r.Round = drawRound(seed, n, operations, faults)
			t.Logf("seed %d, round %d: %s", seed, n, r.Round)
			r.play()
		})
	}
}

// recoveryRound is the state of one round.
type recoveryRound struct {
	oracle.Round
	t      *testing.T
	site   *backupSite
	name   string // of the cluster, and the start of the names of its copies
	ledger ledger
	feed   feed

	// These describe the cluster as it has been requested.
	version, repository int
	keys                []string // newest first
	stopped, deleted    bool
	online              bool // the method of upgrades is logical
	expiring            bool // it keeps only fewBackups
	rolledBack          bool // an upgrade, while the manifest still asks for it

	databases, tablespaces []string  // that the current data has, and that may be dropped
	damages                int       // files of instances that it has damaged
	undoable               bool      // the current data comes from a restore in place or its undoing
	upgraded               time.Time // when; earlier moments cannot be restored in place
	names                  int       // counts those that were given out

	// These describe the cluster while it is plain PostgreSQL.
	released         model.Member
	releasedManifest string

	harmed []string // the instances and the IDs of the backups that the test has damaged

	steps    []oracle.Period // when those ran that have ended
	promised []oracle.Period // all that pgctl has called restorable
	kind     model.OperationKind
	target   oracle.Moment

	disturbed bool       // there has been a fault, whose effects may last
	disarm    func()     // ends the wait for a fault within the step
	faulting  sync.Mutex // guards undo
	undo      func()     // ends the current fault; nil without one
}

func (r *recoveryRound) logf(format string, args ...any) {
	r.t.Helper()
	r.t.Logf("%s %s", oracle.At(time.Now()), fmt.Sprintf(format, args...))
}

func (r *recoveryRound) play() {
	r.version = 15
	r.disarm = func() {}
	if slices.ContainsFunc(r.Steps, isUpgrade) {
		installForUpgrade(r.t, binOf(r.t, 18))
	}
	defer r.purge()
	if r.Encrypted {
		r.changeKey()
	}
	r.create()
	r.awaitBackups(1)
	if r.Busy {
		defer r.ledger.keepWriting()()
	}
	for i, s := range r.Steps {
		r.logf("step %d: %s", i+1, s)
		r.step(s)
	}
	r.logf("checking the cluster itself")
	r.calm()
	r.start()
	r.checkFeed()
	r.checkTidy()
	now := oracle.At(time.Now())
	facts := r.observe(r.name)
	r.check(r.name, oracle.Period{From: now.From, To: time.Now()}, facts)
	r.checkStandbys()
	r.checkVerdicts()
}

func (r *recoveryRound) step(s oracle.Step) {
	op := recoveryOperations[slices.IndexFunc(recoveryOperations, func(op recoveryOperation) bool {
		return op.name == s.Operation
	})]
	lasting := s.Fault != "" && s.Point == ""
	if !lasting {
		r.heal()
	}
	r.kind = ""
	r.target = s.Target
	if op.needs != nil {
		r.patiently(op.needs)
	}
	if !r.stopped && !r.deleted {
		if s.Backlog {
			r.patiently((*recoveryRound).writeBacklog)
		}
		if err := r.ledger.insist(3 * time.Second); err != nil {
			r.logf("no row was written: %v", err)
		}
	}
	if lasting {
		r.inject(s.Fault, r.primaryHost())
	} else if s.Fault != "" {
		r.arm(s.Fault, s.Point)
	}
	r.kind = op.kind
	r.disturbed = r.disturbed || (s.Fault != "" && s.Fault != brokenDownloads)
	begun := time.Now()
	r.patiently(op.run)
	r.steps = append(r.steps, oracle.Period{From: begun, To: time.Now()})
	r.disarm()
	if op.shrinks {
		r.promised = nil
	}
	if lasting {
		_, _ = r.windows() // what is promised during a fault counts too
	} else {
		r.checkPromises()
		r.checkVerdicts()
		r.checkFeed()
	}
}

// patiently ends the current fault if f takes long. Waiting for its end is a correct response to a fault.
func (r *recoveryRound) patiently(f func(*recoveryRound)) {
	defer time.AfterFunc(faultLimit, r.heal).Stop()
	f(r)
}

// do runs a pgctl command. If it fails because of a fault, the fault ends. Then the step's operation must succeed by
// itself, or else the command when it is repeated.
func (r *recoveryRound) do(input string, args ...string) (out string) {
	r.t.Helper()
	out, err := r.try(input, args...)
	if err != nil {
		r.t.Fatalf("pgctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (r *recoveryRound) try(input string, args ...string) (string, error) {
	r.t.Helper()
	run := func() (string, error) {
		out, err := runCLI(input, args...)
		if r.online && awaitsCutover(out, err) {
			return out, nil
		}
		return out, err
	}

	begun := time.Now()
	out, err := run()
	succeeded := func(op model.Operation) bool {
		return op.Kind == r.kind && op.Created.After(begun) && op.TookEffect()
	}
	for pause := time.Second; err != nil && r.disturbed && pause < 10*time.Second; pause *= 2 {
		r.logf("pgctl %s has failed after a fault: %s", args[0], lastLines(strings.TrimSpace(out), 2))
		r.calm()
		if slices.ContainsFunc(getJSON[[]model.Operation](r.t, "operation", "list"), succeeded) {
			return out, nil
		}
		time.Sleep(pause) // what has failed backs off, without showing in the status
		out, err = run()
	}
	return out, err
}

// calm ends all faults, and waits until the round's clusters have no operations and follow their manifests.
func (r *recoveryRound) calm() {
	r.t.Helper()
	r.disarm()
	r.heal()
	waitForHosts(r.t)
	eventually(r.t, "nothing is stuck", func() (bool, string) {
		for _, c := range getJSON[api.Statuses](r.t, "status").Clusters {
			unsettled := slices.ContainsFunc(c.Problems, func(p api.Problem) bool {
				return p.Concern != api.ConcernOther && (!r.rolledBack || p.Code != "upgrade-failed")
			})
			busy := c.Operations != nil || c.Activity != nil
			if strings.HasPrefix(c.Name, r.name) && (busy || (unsettled && c.Health != api.LevelStopped)) {
				return false, toJSON(c)
			}
		}
		return true, ""
	})
}

// openEnded is how pgctl described the recovery window before it knew its end.
var openEnded = regexp.MustCompile(`restorable from (\S+) on,`)

// windows returns what pgctl calls restorable, and remembers it.
func (r *recoveryRound) windows() (all []oracle.Period, err error) {
	now := time.Now()
	list, err := tryJSON[api.Backups]("backup", "list", r.name)
	if r.expiring {
		r.promised = oracle.Since(r.promised, retainedFrom(list))
	}
	if list.SecondRepository != nil {
		list.Windows = append(list.SecondRepository.Windows, list.Windows...)
	}
	for _, series := range list.Earlier {
		list.Windows = append(slices.Clone(series.Windows), list.Windows...)
	}
	for _, w := range list.Windows {
		all = append(all, oracle.Period{From: w.Start.Time, To: w.End.Time})
	}
	if err == nil && all == nil {
		var status api.StatusResponse
		status, err = tryJSON[api.StatusResponse]("status", r.name)
		if m := openEnded.FindStringSubmatch(status.Backups); m != nil {
			if from, _ := time.Parse(time.RFC3339, m[1]); from.Before(now) {
				all = []oracle.Period{{From: from, To: now}}
			}
		}
	}
	r.promised = append(oracle.Uncovered(r.promised, all), all...)
	return all, err
}

// checkPromises checks that every moment is restorable that ever was.
func (r *recoveryRound) checkPromises() {
	err := harness.Poll(r.t.Context(), waitTimeout/3, "earlier windows", func(context.Context) error {
		windows, err := r.windows()
		if lost := oracle.Uncovered(r.promised, windows); err == nil && lost != nil {
			err = fmt.Errorf("%v was restorable, and now only %v is", lost, windows)
		}
		return err
	})
	if err != nil {
		r.t.Errorf("the recovery window has shrunk: %v", err)
		r.promised = nil
	}
}

// lastPromised returns the latest time that pgctl has called restorable.
func (r *recoveryRound) lastPromised() (last time.Time) {
	for _, p := range r.promised {
		if p.To.After(last) {
			last = p.To
		}
	}
	return last
}

// moment returns the target of the step among the restorable moments, from earliest on.
func (r *recoveryRound) moment(earliest time.Time) time.Time {
	if r.expiring && !r.stopped && !r.deleted { // a backup that is due would expire the target
		r.awaitBackups(1)
		r.idleBackups()
	}

	var windows []oracle.Period
	eventually(r.t, "something is restorable", func() (bool, string) {
		all, err := r.windows()
		windows = slices.DeleteFunc(all, func(w oracle.Period) bool { return w.From.Before(earliest) })
		return len(windows) > 0, fmt.Sprint(err)
	})
	at := r.target.In(windows, r.steps)
	r.logf("the target is %s, in %v", oracle.At(at), windows)
	return at
}

func (r *recoveryRound) check(cluster string, p oracle.Period, facts []string) {
	r.t.Helper()
	r.ledger.with(func(h *oracle.History) {
		if err := h.Check(p, facts); err != nil {
			r.t.Errorf("WRONG DATA in %s: %v", cluster, err)
		}
	})
}

// checkStandbys checks that each standby gets all that has been acknowledged, and that it can be read.
func (r *recoveryRound) checkStandbys() {
	r.t.Helper()
	begun := time.Now()
	for _, standby := range standbysOf(r.t, r.name) {
		sockets, port := socketOf(r.t, r.name, standby.Name)
		err := harness.Poll(r.t.Context(), waitTimeout/2, "its data", func(ctx context.Context) error {
			facts, err := r.factsAt(ctx, "host="+sockets+" port="+port+" user=pgctl dbname=")
			if err == nil {
				r.ledger.with(func(h *oracle.History) { err = h.Check(oracle.Period{From: begun, To: time.Now()}, facts) })
			}
			return err
		})
		if err != nil {
			r.t.Fatalf("WRONG DATA in the standby %s: %v", standby.Name, err)
		}
	}
}

// checkTidy checks that the running cluster becomes healthy, and that no work has left anything behind.
func (r *recoveryRound) checkTidy() {
	if err := r.ledger.insist(waitTimeout); err != nil {
		r.t.Error(err)
	}
	eventually(r.t, "nothing is stuck or left over", func() (bool, string) {
		status := readStatus(r.t, r.name)
		left := scratchProcesses()
		for _, name := range []string{"scratch", "object", "rehearsal", "pgdata.new"} {
			left = append(left, r.glob("/????????/"+name)...)
		}
		slots, err := queryText(r.t, r.ledger.target(), "select count(*) from pg_replication_slots where slot_name <> 'feed'")
		return status.Settled() && status.Operations == nil && left == nil &&
			slots == strconv.Itoa(r.Instances-1), fmt.Sprintf("%s; left: %q; slots: %s %v", toJSON(status), left, slots, err)
	})
	r.checkPromises()
}

// glob returns the matches of a pattern in the directories of the instances of the cluster and its copies.
func (r *recoveryRound) glob(pattern string) []string {
	found, _ := filepath.Glob(testbed.dir + "/dev-?/data/instances/" + r.name + "-*" + pattern) // well formed
	return found
}

// purge deletes the round's clusters, and checks that their processes and data go with them.
func (r *recoveryRound) purge() {
	r.disarm()
	r.heal()
	r.ledger.connectTo("", true)
	waitForHosts(r.t)
	if r.t.Failed() {
		for _, command := range []string{"status", "operation list", "backup list " + r.name, "events " + r.name} {
			out, _ := runCLI("", strings.Fields(command)...) // an error is output too
			r.t.Logf("pgctl %s\n%s", command, lastLines(out, 50))
		}
	}
	eventually(r.t, "the clusters are purged", func() (bool, string) {
		left := r.glob("/*/pgdata*")
		for _, c := range getJSON[api.Statuses](r.t, "status").Clusters {
			if strings.HasPrefix(c.Name, r.name) {
				out, _ := runCLI("", "delete", c.Name, "--confirm", c.Name, "--keep", "0", "--discard-wal") // or again
				left = append(left, c.Name+": "+out)
			}
		}
		links, _ := filepath.Glob("/proc/[1-9]*/cwd")
		for _, link := range links {
			if dir, _ := os.Readlink(link); strings.HasPrefix(dir, testbed.dir) && strings.Contains(dir, "/"+r.name) {
				left = append(left, link+": "+dir)
			}
		}
		return left == nil, fmt.Sprint(left)
	})
}
