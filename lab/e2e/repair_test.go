package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

const countBulk = "select count(*) from bulk"

// freezeBulk creates the table bulk with 1000 rows, and makes all instances write its pages for the last time.
func (s *backupStory) freezeBulk() {
	s.fillTable(dsn(s.t, s.name), 1)
	execAt(s.t, s.superuser(s.name), "vacuum freeze analyze bulk", "checkpoint")
	mustRun(s.t, "backup", "scrub", s.name)
}

// awaitRepairs waits until the cluster has n instances, none of them damaged, and then checks their disks and rows.
func (s *backupStory) awaitRepairs(n int) {
	s.t.Helper()
	eventually(s.t, "no instance is damaged", func() (bool, string) {
		instances := readDetail(s.t, s.name).Instances
		for _, i := range instances {
			if i.Damaged() {
				return false, toJSON(readStatus(s.t, s.name))
			}
		}
		return len(instances) == n, toJSON(instances)
	})

	waitHealthy(s.t, s.name, n-1)
	mustRun(s.t, "backup", "scrub", s.name)
	for _, i := range readDetail(s.t, s.name).Instances {
		waitForResult(s.t, instanceDSN(s.t, s.name, i.Host), countBulk, "1000")
	}
}

// The primary is damaged while the host of its standby is lost.
func TestRebuildAvoidsKnownDamage(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "worn", "15", "repository: "+archiveDir(t))
	s.freezeBulk()
	good := s.backUp()
	primary, _ := primaryOf(t, s.name)
	lost := standbysOf(t, s.name)[0]
	killHost(t, lost.Host)
	s.commitUpTo(10)
	s.damagePage(primary)
	mustRun(t, "backup", "scrub", s.name, "--wait=false")
	waitForOutput(t, []string{"backup", "list", s.name}, "bad: invalid checksum", "proven at ")
	wantOutput(t, mustFail(t, "", "instance", "reinit", lost.Name, "--yes"), "the last intact data")

	mustRun(t, "system", "setting", "set", "replace_instances_after", "10s")
	waitForEvent(t, s.name, "was built from backup "+good.ID)
	s.awaitRepairs(2)
	waitForResult(t, dsn(t, s.name), countNumbers, "10 up to 10")
}

// Without a repository, the replacement has the primary's damage. The lost standby stays, and takes over on its return.
func TestLastIntactInstanceIsKept(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "kept"}
	mustRun(t, "system", "setting", "set", "replace_instances_after", "10s")
	apply(t, manifest(s.name, 2))
	waitHealthy(t, s.name, 1)
	s.freezeBulk()
	primary, _ := primaryOf(t, s.name)
	lost := standbysOf(t, s.name)[0]
	s.damagePage(primary) // only the copy finds it
	killHost(t, lost.Host)
	waitForEvent(t, s.name, primary+" is damaged")
	waitForOutput(t, []string{"status", s.name}, lost.Name+" is kept on "+lost.Host, "the last intact data")

	mustRun(t, "dev", "start", lost.Host)
	s.awaitRepairs(2)
	if now, _ := primaryOf(t, s.name); now != lost.Name {
		t.Errorf("the primary is %s", now)
	}
}

// While failover is paused, the primary stays damaged. A clone avoids it, and the standby is not scaled away.
func TestIntactStandbyOfDamagedPrimary(t *testing.T) {
	rareCase(t, "backup")

	s := &backupStory{t: t, name: "spare"}
	apply(t, manifest(s.name, 2))
	waitHealthy(t, s.name, 1)
	s.freezeBulk()
	primary, _ := primaryOf(t, s.name)
	intact := standbysOf(t, s.name)[0]
	mustRun(t, "cluster", "pause", s.name)
	s.damagePage(primary)
	mustFail(t, "", "backup", "scrub", s.name)

	apply(t, manifest("copy", 1, "clone: {cluster: "+s.name+"}"))
	waitForResult(t, dsn(t, "copy"), countBulk, "1000")

	if out, err := runCLI(manifest(s.name, 1), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatal(out)
	}
	waitForOutput(t, []string{"status", s.name}, intact.Name+" is kept on "+intact.Host)
	mustRun(t, "cluster", "resume", s.name)
	s.awaitRepairs(1)
}

// The backup is two timelines old, and only the archive has the WAL after it.
func TestAllInstancesDamaged(t *testing.T) {
	rareCase(t, "backup")

	s := newBackupStory(t, "rotten", "15", "repository: "+archiveDir(t))
	s.freezeBulk()
	good := s.backUp()
	for n := range 2 {
		mustRun(t, "switchover", s.name, "--yes")
		waitHealthy(t, s.name, 1)
		s.commitUpTo(10 + n)
	}
	admin := s.superuser(s.name)
	eventually(t, "the primary has only WAL of its own timeline", func() (bool, string) {
		execAt(t, admin, "select pg_switch_wal()", "checkpoint")
		n := s.query(admin, "select count(distinct left(name, 8)) from pg_ls_waldir() where length(name) = 24")
		return n == "1", n
	})

	w := startWriter(t, s.name)
	s.damagePage(s.name + "-0")
	s.damagePage(s.name + "-1")
	mustRun(t, "backup", "scrub", s.name, "--wait=false")
	waitForEvent(t, s.name, "was built from backup "+good.ID)
	s.awaitRepairs(2)
	waitForResult(t, dsn(t, s.name), countNumbers, "11 up to 11")
	checkNoDataLoss(t, w)
}

// A single instance stays on its host until the operator runs the command in the status.
func TestDamagedSingleInstance(t *testing.T) {
	rareCase(t, "backup")

	s, _ := newSingleStory(t, "alone")
	s.freezeBulk()
	good := s.backUp()
	primary, host := primaryOf(t, s.name)
	s.damagePage(primary)
	mustRun(t, "backup", "scrub", s.name, "--wait=false")
	waitForOutput(t, []string{"status", s.name}, "pgctl instance move "+primary+" --to-host")
	s.backUp() // has the damage

	other := "dev-2"
	if host == other {
		other = "dev-3"
	}
	mustRun(t, "instance", "move", primary, "--to-host", other, "--yes")
	waitForEvent(t, s.name, "was built from backup "+good.ID)
	s.awaitRepairs(1)
}

// awaitSoundBackups waits until the newest backup in each repository of a cluster is sound, and no other is running.
func awaitSoundBackups(t *testing.T, cluster string) (list api.Backups) {
	t.Helper()
	eventually(t, "the newest backups are sound", func() (bool, string) {
		list = readBackups(t, cluster)
		all := [][]model.BaseBackup{list.Backups}
		if list.SecondRepository != nil {
			all = append(all, list.SecondRepository.Backups)
		}
		endsSuspect := func(backups []model.BaseBackup) bool {
			return len(backups) > 0 && list.Suspects[backups[len(backups)-1].ID] != ""
		}
		return list.Operations == nil && !slices.ContainsFunc(all, endsSuspect), toJSON(list)
	})
	return list
}

// A standby loses a page unnoticed. A backup reads it, and one from the intact instance inherits it.
func TestRestoreAvoidsInheritedDamage(t *testing.T) {
	rareCase(t, "backup")

	repository := archiveDir(t)
	s := newBackupStory(t, "heir", "15", "maxDataLoss: 5s, repository: "+repository)
	s.freezeBulk()
	proven := s.backUp()
	mustRun(t, "backup", "verify", s.name)

	victim := standbysOf(t, s.name)[0].Name
	file := s.query(dsn(t, s.name), "pg_relation_filepath('bulk')")
	if err := zeroed.inflict(directoryFiles(dataDirOf(t, s.name, victim)), file, nil); err != nil {
		t.Fatal(err)
	}
	first := s.backUp("--full")
	mustRun(t, "switchover", s.name, "--yes")
	waitHealthy(t, s.name, 1)
	heir := s.backUp()
	if first.Instance != victim || heir.Instance == victim || heir.FullReadReason != "" {
		t.Fatalf("%+v does not inherit from %s by way of %+v", heir, victim, first)
	}
	moment := s.commitUpTo(10)

	mustRun(t, "backup", "scrub", s.name, "--wait=false")
	waitForEvent(t, s.name, victim+" is damaged", "is blank")
	s.awaitRepairs(2)
	awaitSoundBackups(t, s.name)
	suspicion := "suspect: it has blocks of " + victim
	wantOutput(t, mustRun(t, "backup", "list", s.name), suspicion)

	target := moment.Format(time.RFC3339Nano)
	out := mustRun(t, "undo", s.name, "--database", "app", "--table", "public.bulk", "--to-time", target)
	wantOutput(t, out, "backup "+proven.ID, "1000 rows")
	wantOutput(t, mustRun(t, "backup", "extract", repository, s.name, t.TempDir(), "--to-time", target),
		"extracted backup "+proven.ID)

	out = mustRun(t, "clone", s.name, "copy", "--backup", heir.ID)
	wantOutput(t, out, "which is "+suspicion, "backup "+heir.ID+" is "+suspicion)
	wantOutput(t, mustFail(t, "", "backup", "verify", s.name, heir.ID), "is blank")
}

func TestRebuildDuringPendingUpgrade(t *testing.T) {
	rareCase(t, "upgrade")

	const name = "stuck"
	installForUpgrade(t, binOf(t, 17))
	day := time.Now().UTC().AddDate(0, 0, 3).Format("Mon")
	text := manifest(name, 2, "maintenanceWindows: ['"+day+":01:00-02:00']")
	mustRun(t, "system", "setting", "set", "replace_instances_after", "10s")
	apply(t, atVersion(text, 16))
	if out, err := runCLI(atVersion(text, 17), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatal(out)
	}
	waitForEvent(t, name, "the rehearsal has passed")

	lost := standbysOf(t, name)[0]
	killHost(t, lost.Host)
	waitForEvent(t, name, lost.Name+" has been replaced")
	mustRun(t, "operation", "start", name, "--yes", "--wait=false")
	waitForOperation(t, name, model.OpUpgrade, model.OpSucceeded, "PostgreSQL 17")
}
