package instance

import (
	"context"
	"errors"
	"strings"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/model"
)

// maxSlotXminAge is the age in transactions at which a slot is reported as holding back VACUUM: about three hours at
// 1,000 transactions per second.
const maxSlotXminAge = 10_000_000

// settingsStatus holds the results of reconciliation that are part of an observation.
type settingsStatus struct {
	appliedRevision     uint64   // revision of the last fully reconciled spec
	pendingRestart      []string // changed settings that need a restart
	restartInPlace      bool     // a pending setting is lowered, which a switchover cannot apply
	vacuumBlocker       string   // replication slot that holds back VACUUM
	collationMismatches []string // databases whose collation version differs from this host's
}

// invalidate discards the results that do not survive a restart of PostgreSQL.
func (s *settingsStatus) invalidate() { s.pendingRestart, s.appliedRevision = nil, 0 }

// settingsAuditor compares the running PostgreSQL with its configuration files and certificate.
type settingsAuditor struct {
	env
	pass    *reconcilePass
	state   *stateStore
	trial   *specTrial
	secrets *secretWriter

	reportedDeviations string
}

// Reconcile verifies in an audit pass that PostgreSQL has loaded the spec, and reloads it if not.
func (a *settingsAuditor) Reconcile(ctx context.Context, _ node.Task) error {
	if !a.pass.audit {
		return nil
	}
	loaded, err := a.pg.ConfigLoaded(ctx)
	if err == nil {
		err = errors.Join(a.audit(ctx), a.secrets.reloadCertificate(ctx))
	}
	a.pass.specLoaded = a.pass.specLoaded && loaded
	switch {
	case err != nil:
		return err
	case !loaded: // the reload is in progress or was never requested
		return a.pg.Reload(ctx)
	case a.pass.specLoaded:
		return a.recordEffectiveSpec()
	}
	return nil
}

// audit refreshes the settingsStatus and reports manual changes to settings that pgctl manages.
func (a *settingsAuditor) audit(ctx context.Context) error {
	pending, err := a.pg.PendingRestart(ctx)
	if err != nil {
		return err
	}
	deviations, err := a.pg.AuditSettings(ctx)
	if err != nil {
		return err
	}
	lowered := false
	if len(pending) > 0 {
		if lowered, err = a.pg.PendingLimitDecrease(ctx); err != nil {
			return err
		}
	}
	slot, err := a.pg.SlotBlockingVacuum(ctx, maxSlotXminAge)
	if err != nil {
		return err
	}
	mismatches, err := a.pg.CollationMismatches(ctx)
	if err != nil {
		return err
	}
	a.state.locked(func(st *protocolState) {
		s := &st.settings
		s.pendingRestart, s.restartInPlace, s.vacuumBlocker, s.collationMismatches = pending, lowered, slot, mismatches
	})
	text := strings.Join(deviations, "; ")
	if text != "" && text != a.reportedDeviations {
		a.eventf(model.SeverityWarning, "settings.guarded", "reverting changes to settings managed by pgctl: %s", text)
	}
	a.reportedDeviations = text
	return nil
}

// recordEffectiveSpec marks the loaded spec as effective once none of its settings needs a restart.
func (a *settingsAuditor) recordEffectiveSpec() error {
	var loaded, effective *model.ClusterSpec
	var pending bool
	a.state.locked(func(st *protocolState) {
		loaded, effective = a.trial.lastGood()
		pending = len(st.settings.pendingRestart) > 0
	})
	if pending || loaded == nil || sameSpec(loaded, effective) {
		return nil
	}
	return a.trial.markEffective(loaded)
}
