package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// plannedStop is an operation that would stop the primary of a cluster.
type plannedStop struct {
	cluster string
	prepare func(s *backupStory) plannedScene
	// Patterns of the output for each kind of target. An operation that only waits for its target need not say anything.
	ifUnready, ifDead string
}

// plannedScene is a serving cluster, just before the operation.
type plannedScene struct {
	host    string // of the successor
	dataDir string // of the successor; empty if it has no data yet, and is made unready by taking its programs
	input   string
	command []string
}

const (
	wrongMode = "has mode 0777|could not start again" // the latter if the regular trial has come first
	noAnswer  = "the host does not answer"
	patience  = "--timeout=8s"
)

func TestRestartNeedsReadySuccessor(t *testing.T) {
	rareCase(t, "clusters")

	checkPlannedStops(t,
		plannedStop{"restart", beforeRestart, wrongMode, noAnswer},
		plannedStop{"standby", beforeRollingRestart, wrongMode, ""},
		plannedStop{"parameter", beforeParameterChange, wrongMode, ""},
		plannedStop{"release", beforeRelease, wrongMode, ""})
}

func TestRestoreNeedsReadySuccessor(t *testing.T) {
	rareCase(t, "backup")

	linkPrograms(t)
	checkPlannedStops(t,
		plannedStop{"revert", beforeRevert, wrongMode, noAnswer},
		plannedStop{"restore", beforeRestore, "is not ready to start", ""})
}

func TestUpgradeNeedsReadySuccessor(t *testing.T) {
	rareCase(t, "upgrade")

	installVersions(t, binOf(t, 18))
	checkPlannedStops(t,
		plannedStop{"upgrade", beforeUpgrade, wrongMode, ""},
		plannedStop{"rollback", beforeRollback, wrongMode, noAnswer},
		plannedStop{"cutover", beforeCutover, wrongMode, ""})
}

func TestSwitchoverNeedsReadySuccessor(t *testing.T) {
	rareCase(t, "ha")

	checkPlannedStops(t,
		plannedStop{"switchover", beforeSwitchover, wrongMode, ""},
		plannedStop{"move", beforeMove, "", ""},
		plannedStop{"drain", beforeDrain, "", ""})
}

// The host of the data to which a cluster has returned dies afterwards.
func TestStatusOffersWayBack(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "solo"}
	scene := beforeRevert(s)
	s.insertUpTo(dsn(t, s.name), 100)
	mustRun(t, scene.command...)
	killHost(t, scene.host)

	wayBack := []string{"restore", s.name, "--revert", "--again", "--old-primary-is-dead"}
	eventually(t, "the status offers the way back", func() (bool, string) {
		out, _ := runCLI("", "status", s.name)
		return strings.Contains(strings.Join(strings.Fields(out), " "), strings.Join(wayBack, " ")), out
	})
	mustRun(t, append(wayBack, "--confirm", s.name)...)
	waitForResult(t, dsn(t, s.name), countNumbers, "100 up to 100")
}

func checkPlannedStops(t *testing.T, operations ...plannedStop) {
	for _, op := range operations {
		t.Run(op.cluster+"/unready", func(t *testing.T) { op.check(t, op.cluster+"-unready", spoilTarget, op.ifUnready) })
		t.Run(op.cluster+"/dead", func(t *testing.T) { op.check(t, op.cluster+"-dead", killTarget, op.ifDead) })
	}
}

// check makes sure that the operation does not succeed, and that a client goes on writing to the same postmaster.
func (op plannedStop) check(t *testing.T, cluster string, fault func(*backupStory, plannedScene) func(), want string) {
	s := &backupStory{t: t, name: cluster}
	scene := op.prepare(s)
	target := dsn(t, cluster)
	started := s.query(target, "pg_postmaster_start_time()")
	w := startPatientWriter(t, target)

	defer purgeCluster(t, cluster)
	defer fault(s, scene)()
	out := mustFail(t, scene.input, scene.command...)
	t.Log(out)
	if !regexp.MustCompile(want).MatchString(out) {
		t.Errorf("the output does not match %q", want)
	}

	waitForWrites(t, w)
	if now := s.query(target, "pg_postmaster_start_time()"); now != started {
		t.Errorf("the primary was stopped; the present one has started at %s", now)
	}
	checkNoDataLoss(t, w)
}

func spoilTarget(s *backupStory, scene plannedScene) (mend func()) {
	must := func(err error) {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	if scene.dataDir == "" {
		postgres := filepath.Join(linkedPrograms(), "postgres")
		must(os.Rename(postgres, postgres+".gone"))
		return func() { must(os.Rename(postgres+".gone", postgres)) }
	}
	must(os.Chmod(scene.dataDir, 0o777))
	return func() { must(os.Chmod(scene.dataDir, 0o700)) }
}

// killTarget spares PostgreSQL if the successor's host is that of the primary.
func killTarget(s *backupStory, scene plannedScene) (mend func()) {
	if _, host := primaryOf(s.t, s.name); host == scene.host {
		killDaemon(s.t, scene.host)
	} else {
		killHost(s.t, scene.host)
	}
	eventually(s.t, "the store has a leader", func() (bool, string) {
		out, err := runCLI("", "cluster", "pause", s.name, "--dry-run")
		return err == nil, out
	})
	return func() {
		mustRun(s.t, "dev", "start", scene.host)
		waitForHosts(s.t)
	}
}

func linkedPrograms() string { return filepath.Join(testbed.dir, "bin") }

// linkPrograms has the hosts run the system's PostgreSQL through links, which a test can take away.
func linkPrograms(t *testing.T) {
	if err := os.Mkdir(linkedPrograms(), 0o755); err != nil {
		t.Fatal(err)
	}
	programs, _ := filepath.Glob("/usr/lib/postgresql/15/bin/*")
	for _, program := range programs {
		if err := os.Symlink(program, filepath.Join(linkedPrograms(), filepath.Base(program))); err != nil {
			t.Fatal(err)
		}
	}
	installVersions(t, linkedPrograms())
}

// sceneOf returns a scene in which the primary of a cluster is the successor.
func sceneOf(t *testing.T, cluster string, command ...string) plannedScene {
	primary, host := primaryOf(t, cluster)
	return plannedScene{host: host, dataDir: dataDirOf(t, cluster, primary), command: command}
}

// sceneOfStandby is like sceneOf for the only standby, once that streams.
func sceneOfStandby(t *testing.T, cluster string, command ...string) plannedScene {
	eventually(t, "a standby streams", func() (bool, string) {
		standbys := standbysOf(t, cluster)
		return len(standbys) == 1 && standbys[0].Live != nil && standbys[0].Live.Streaming, toJSON(standbys)
	})
	standby := standbysOf(t, cluster)[0]
	return plannedScene{host: standby.Host, dataDir: dataDirOf(t, cluster, standby.Name), command: command}
}

func (s *backupStory) otherHost() string {
	_, own := primaryOf(s.t, s.name)
	hosts := getJSON[[]api.HostDetail](s.t, "host", "list")
	return hosts[slices.IndexFunc(hosts, func(h api.HostDetail) bool { return h.Name != own })].Name
}

func beforeRestart(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	return sceneOf(s.t, s.name, "restart", s.name, "--yes", patience)
}

// beforeRollingRestart has no successor of the primary, but a standby that would stay down.
func beforeRollingRestart(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 2))
	waitHealthy(s.t, s.name, 1)
	return sceneOfStandby(s.t, s.name, "restart", s.name, "--yes", patience)
}

func beforeParameterChange(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	scene := sceneOf(s.t, s.name, "apply", "-f", "-", "--yes", "--timeout=15s")
	scene.input = withParameters(manifest(s.name, 1), "max_connections: 77")
	return scene
}

func beforeRelease(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	return sceneOf(s.t, s.name, "release", s.name, "--yes", patience)
}

func beforeRestore(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1, "pgctl: {backup: {repository: "+archiveDir(s.t)+", schedule: "+distantSchedule+"}}"))
	s.waitIdle(s.name, 1)
	_, host := primaryOf(s.t, s.name)
	return plannedScene{host: host, command: []string{"restore", s.name, "--confirm", s.name, patience}}
}

// beforeRevert moves the restored instance away from the data that it has replaced.
func beforeRevert(s *backupStory) plannedScene {
	beforeRestore(s)
	scene := sceneOf(s.t, s.name, "restore", s.name, "--revert", "--confirm", s.name)
	s.mustRestoreInPlace()
	mustRun(s.t, "instance", "move", s.name+"-0", "--to-host", s.otherHost(), "--yes")
	scene.dataDir = filepath.Join(filepath.Dir(scene.dataDir)+model.ReplacedSuffix, "pgdata")
	return scene
}

// beforeUpgrade holds the upgrade after its rehearsal, for the loss of a slot.
func beforeUpgrade(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	s.exec(s.superuser(s.name), "select pg_create_physical_replication_slot('outsider')")
	raiseVersion(s.t, manifest(s.name, 1), 18)
	awaitUpgrade(s.t, s.name, model.UpgradeHeld)
	return sceneOf(s.t, s.name, "upgrade", "retry", s.name, "--accept-losses", "--yes", "--timeout=20s")
}

func beforeRollback(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	scene := sceneOf(s.t, s.name, "upgrade", "rollback", s.name, "--confirm", s.name)
	raiseVersion(s.t, manifest(s.name, 1), 18)
	awaitUpgrade(s.t, s.name, model.UpgradeCompleted)
	scene.dataDir = filepath.Join(filepath.Dir(scene.dataDir)+model.ReplacedSuffix, "pgdata")
	return scene
}

func beforeCutover(s *backupStory) plannedScene {
	text := manifest(s.name, 1, "pgctl: {upgrade: {method: logical}}")
	apply(s.t, text)
	raiseVersion(s.t, text, 18)
	awaitReady(s.t, s.name, "upgrade", "cutover")
	return sceneOf(s.t, model.FollowerOf(s.name), "upgrade", "cutover", s.name, "--yes", patience)
}

func beforeSwitchover(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 2))
	waitHealthy(s.t, s.name, 1)
	return sceneOfStandby(s.t, s.name, "switchover", s.name, "--yes")
}

func beforeMove(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	return s.holdBeforeSwitchover("instance", "move", s.name+"-0", "--to-host", s.otherHost(), "--yes")
}

func beforeDrain(s *backupStory) plannedScene {
	apply(s.t, manifest(s.name, 1))
	_, host := primaryOf(s.t, s.name)
	s.t.Cleanup(func() { mustRun(s.t, "host", "undrain", host) })
	return s.holdBeforeSwitchover("host", "drain", host, "--yes")
}

// holdBeforeSwitchover lets a command copy the only instance, while a closed maintenance window holds the switchover.
func (s *backupStory) holdBeforeSwitchover(command ...string) plannedScene {
	apply(s.t, manifest(s.name, 1, "maintenanceWindows: ['"+windowIn(6*time.Hour)+"']"))
	_, _ = runCLI("", append(command, "--wait=false")...) // it may report that it is pending
	return sceneOfStandby(s.t, s.name, append(command, "--now", patience)...)
}
