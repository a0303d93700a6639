package features_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/service"
)

// packageTests names a test that runs each controller without a daemon: a directory below node, and a function.
var packageTests = map[string]string{
	"backup-schedule":       "features TestFleetInVirtualTime",
	"backup-verdicts":       "features TestFindingOfARestoreReachesItsBackup",
	"backups":               "features/backups TestBackupIsFollowedByTheCurrentRetention", // only its deletions
	"class-catch-up":        "features TestUndeletedMemberCatchesUp",
	"clone-expiry":          "features/clones TestCloneExpires",
	"dns-updates":           "discovery/dns TestUpdatesWithBIND",
	"earlier-backups":       "features/backups TestEarlierBackupsExpire",
	"git-sync":              "features/gitsync TestSettingsAndDrift",
	"handover":              "handover TestRecordsFollowTheInstances",
	"log-export":            "features/logs TestExportResumes",
	"major-upgrades":        "features TestUpgradeWaitsForItsWindow",
	"refresh":               "features/refresh TestScheduleTriesOnceANight",
	"refresh-schedule":      "features/refresh TestScheduleTriesOnceANight",
	"operations":            "features TestFleetInVirtualTime",
	"owner-changes":         "features TestAdoptionIsGivenUpWithALostHost",
	"password-rotation":     "secrets TestPasswordIsReplacedOnSchedule",
	"problem-events":        "features TestProblemIsAnnouncedOnceAcrossLeaders",
	"prune-timelines":       "features TestPruningKeepsWhatIsNeeded",
	"purged-backups":        "features/backups TestEarlierBackupsExpire",
	"rebalance-primaries":   "features/healing TestPrimariesAreSpreadInTheirWindow",
	"recovery-kit":          "features TestKitLacksAHostThatHasJoined",
	"replace-instances":     "features/healing TestReplacementWaits",
	"repository-identities": "features/repositories TestOnlyUnusedIdentitiesAreForgotten",
	"repository-markers":    "features/repositories TestReplacementCountsOnlyOnceItIsAccepted",
	"repository-access":     "features/repositories TestOnlyTheHostOfAPrimaryMarksANewRepository",
	"restore-in-place":      "features TestRestoreDoesNotStopAPrimaryThatCannotArchive",
	"retire-instances":      "features/healing TestReplacedDataExpires",
	"scrub-schedule":        "features TestFleetInVirtualTime",
	"waves":                 "features TestHarmfulChangeHaltsInTheFirstWave",
	"snapshots":             "features TestFailingSnapshotsAreReportedOnceAndBackOff",
	"teams-api":             "features/teams TestPoll",
	"thin-clones":           "features/clones TestThinCloneGivesWayEvenInARevertedStore",
	"tickle-acks":           "discovery/vip TestNetwork",
	"virtual-ip-allocation": "discovery/vip TestNetwork",
	"virtual-ip-assignment": "features TestReplicaAddressFollowsTheStandbys",
	"virtual-ips":           "discovery/vip TestNetwork",
	"volumes":               "features/volumes TestGrowth",
	"wal-drain":             "features/backups TestOutboxIsDroppedWithTheArchive",
	"webhooks":              "features/webhooks TestBacklogSurvivesFailuresAndLeaders",
}

// endToEndOnly says, for each other controller, what it needs that only lab/e2e or lab/scenario has.
var endToEndOnly = map[string]string{
	"autovacuum":            "the statistics that PostgreSQL loses in a promotion",
	"bucket-rules":          "a primary that archives to S3",
	"clients":               "the sessions of a running instance",
	"disk-files":            "the files of running instances",
	"disk-reports":          "the measurements of disk-space",
	"disk-space":            "running instances on disks that fill",
	"hot-blocks":            "PostgreSQL's shared buffers",
	"log-rotation":          "a PostgreSQL that writes its log",
	"metadata-service":      "nftables and the users of clusters",
	"migrations":            "logical replication",
	"owner-change-steps":    "Patroni, and servers that others have set up",
	"patroni-api":           "the node's view of its running instances",
	"prewarm":               "PostgreSQL's shared buffers",
	"read-back":             "a primary with backups",
	"recovery-window":       "a primary that archives",
	"release-copies":        "systemd's units and mounts",
	"port-holders":          "a postmaster that has bound only some of its addresses",
	"repository-relay":      "the relay's process",
	"repository-witness":    "data directories, and their archive",
	"restore-build":         "a recovery by PostgreSQL",
	"restore-end":           "a recovery by PostgreSQL",
	"restore-object":        "a recovery by PostgreSQL, and a running primary",
	"scrub":                 "the pages of a running instance",
	"temporary-file-errors": "the log of a PostgreSQL whose disk is full",
	"temporary-files":       "queries that write temporary files",
	"unlogged-tables":       "the catalogs of a running primary",
	"upgrade-tasks":         "pg_upgrade",
	"virtual-ip-guard":      "systemd",
}

// A new controller gets a test in virtual time, with package featuretest. One of the Raft leader has no excuse, since
// it needs nothing but the store and the heartbeats.
func TestEveryControllerIsTested(t *testing.T) {
	all := features.Declared()
	for _, c := range all.LeaderControllers {
		if packageTests[c.Name] == "" {
			t.Errorf("the leader controller %s has no package test", c.Name)
		}
	}

	controllers := slices.Concat(all.LeaderControllers, all.HostControllers, all.EarlyControllers)
	for _, c := range controllers {
		if (packageTests[c.Name] == "") == (endToEndOnly[c.Name] == "") {
			t.Errorf("%s must be in either packageTests or endToEndOnly", c.Name)
		}
	}
	for _, list := range []map[string]string{packageTests, endToEndOnly} {
		for name := range list {
			if !slices.ContainsFunc(controllers, func(c service.Controller) bool { return c.Name == name }) {
				t.Errorf("there is no controller %s", name)
			}
		}
	}

	for name, test := range packageTests {
		if dir, function, _ := strings.Cut(test, " "); !hasTest(t, filepath.Join("..", dir), function) {
			t.Errorf("%s has no %s, which is listed for %s", dir, function, name)
		}
	}
}

func hasTest(t *testing.T, dir, function string) bool {
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(source), "\nfunc "+function+"(")
	})
}
