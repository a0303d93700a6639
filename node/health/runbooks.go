package health

// The values of Problem.Runbook. A test in docs checks that each section exists.
const (
	runbookGeneral        = "docs/runbooks.md#find-the-cause"
	runbookNoPrimary      = "docs/runbooks.md#no-primary"
	runbookUnknownPrimary = "docs/runbooks.md#the-primary-is-unknown"
	runbookHost           = "docs/runbooks.md#a-host-is-down"
	runbookStandby        = "docs/runbooks.md#a-standby-is-missing-or-lags"
	runbookDisk           = "docs/runbooks.md#a-disk-is-full"
	runbookDamage         = "docs/runbooks.md#pages-are-damaged"
	runbookCollations     = "docs/runbooks.md#indexes-are-out-of-order"
	runbookGuard          = "docs/runbooks.md#no-guard-is-watching"
	runbookArchive        = "docs/runbooks.md#wal-is-not-archived"
	runbookBackup         = "docs/runbooks.md#a-backup-or-drill-fails"
	runbookSnapshots      = "docs/runbooks.md#snapshots-fail"
	runbookCreation       = "docs/runbooks.md#a-creation-or-restore-is-stuck"
	runbookChange         = "docs/runbooks.md#a-change-is-not-in-effect"
	runbookMigration      = "docs/runbooks.md#an-upgrade-or-import-is-stuck"
	runbookClients        = "docs/runbooks.md#clients-cannot-connect"
	runbookVacuum         = "docs/runbooks.md#vacuum-is-held-back"
	runbookSlots          = "docs/runbooks.md#a-slot-or-subscription-is-in-trouble"
)

// refer gives a runbook to the problems from index first on that have none. A check defers it, so that it covers all
// that the check finds.
func (h *checker) refer(runbook string, first int) {
	for n := first; n < len(h.problems); n++ {
		if h.problems[n].Runbook == "" {
			h.problems[n].Runbook = runbook
		}
	}
}
