package instance

import (
	"cmp"
	"time"

	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
)

// syncProof tracks the evidence that commits on a primary wait for the standbys of its sync rule. The evidence is
// tied to one postmaster and is deliberately not persisted.
type syncProof struct {
	confirmed    *ha.Confirmation
	confirmedPID int // postmaster for which confirmed holds
	promotedPID  int // postmaster that this daemon promoted

	fileChecksum string // checksum of the configuration files as last written
	fileNames    string // synchronous_standby_names in those files

	overriddenSince  time.Duration // 0 unless PostgreSQL uses a value other than fileNames
	overrides        int           // number of observations that found such a value
	overridesCleared int           // value of overrides when the last successful confirmation began
}

// inDoubt reports whether an override was observed after the last successful confirmation began.
func (p *syncProof) inDoubt() bool { return p.overrides > p.overridesCleared }

// checkOverride detects a primary that has loaded pgctl's files but uses a different synchronous_standby_names, as
// after ALTER SYSTEM, and returns how long that has lasted. An override voids the confirmation. The next one repairs
// the files and waits until the standbys have the commits that were acknowledged in the meantime.
func (p *syncProof) checkOverride(seen control.Observation, now time.Duration) time.Duration {
	switch {
	case seen.State == control.Down || seen.InRecovery:
		p.overriddenSince = 0
	case seen.State != control.Running || p.fileChecksum == "" || seen.ConfigChecksum != p.fileChecksum: // reload pending
	case seen.SyncNames == p.fileNames:
		p.overriddenSince = 0
	default:
		p.confirmed = nil
		p.overrides++
		p.overriddenSince = cmp.Or(p.overriddenSince, now)
		return now - p.overriddenSince
	}
	return 0
}

// confirm records a confirmation that began when p.overrides was overridesAtStart. If an override was observed since,
// commits may have been acknowledged without standbys after the probe, so nothing is recorded and the step repeats.
func (p *syncProof) confirm(c *ha.Confirmation, pid, overridesAtStart int) {
	if p.overrides == overridesAtStart {
		p.confirmed = c
		p.confirmedPID = pid
		p.overridesCleared = overridesAtStart
	}
}
