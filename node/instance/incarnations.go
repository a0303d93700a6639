package instance

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

const retiredInfix = ".diverged-"

// retireOtherIncarnations stops the instance's other incarnations on this host and renames their directories to
// INCARNATION.diverged-EPOCH, which pgctl never starts. Those that a restore has replaced get model.ReplacedSuffix.
func retireOtherIncarnations(e env, cluster *model.Cluster, leadership func(string) (model.Leadership, bool)) error {
	parent := filepath.Dir(e.pg.Dir())
	entries, err := userfs.Own.ReadDir(parent)
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), ha.PlannedStopTimeout)
	defer cancel()
	for _, entry := range entries {
		incarnation := model.Incarnation(entry.Name())
		if incarnation == e.self.Incarnation || !incarnation.Valid() || cluster.Status.Restore.Prepares(incarnation) {
			continue
		}

		options := e.pg.Options
		options.Incarnation = incarnation
		other, err := control.New(options)
		if err != nil {
			return err
		}
		if !createdByPgctl(other) {
			return model.Errorf(model.CodeRefused,
				"%s is in the directory of instance %s but was not created by pgctl", other.Dir(), e.self.Name).
				WithHint("pgctl has not modified it; move it elsewhere")
		}

		local, known := readLocal(other.Dir())
		l, _ := leadership(e.self.Cluster) // a new cluster has none; the zero value matches no system identifier
		reason := reasonToKeep(local, l)
		replaced := cluster.WasReplaced(incarnation)
		accountedFor := replaced || leftReplacedData(cluster, local)
		if known && !accountedFor && reason != "" && (local.SystemID == l.SystemID || isRunning(other.Dir())) {
			return model.Errorf(model.CodeRefused, "cannot replace incarnation %s of %s with incarnation %s: %s",
				incarnation, e.self.Name, e.self.Incarnation, reason)
		}

		if isFlushingForLink(cluster, other) {
			return node.ErrStillFlushing
		}
		if _, err := other.Stop(ctx, ha.FailoverStopTimeout); err != nil {
			return err
		}
		if err := errors.Join(other.AbortJob(), other.RemoveRepositoryFiles()); err != nil {
			return err
		}
		if _, err := userfs.Own.Lstat(other.PGData()); os.IsNotExist(err) && known && local.SystemID == "" {
			if err := userfs.Own.RemoveAll(other.Dir()); err != nil { // of a restore that never succeeded
				return err
			}
			continue
		}

		if _, err := keepReplacedWAL(cluster, other.Handle, local); err != nil {
			e.eventf(model.SeverityError, model.EventArchiveGap, "%v", err)
		}
		tablespaces, err := other.SetTablespacesAside(ctx)
		if err != nil { // the new incarnation then keeps its own beside them
			e.log.Warn("failed to set tablespaces aside", "error", err)
		}
		retired := filepath.Join(parent, fmt.Sprintf("%s%s%d", incarnation, retiredInfix, local.Promise))
		if replaced {
			retired = other.Dir() + model.ReplacedSuffix
		}
		if err := userfs.Own.Rename(filepath.Join(parent, entry.Name()), retired); err != nil {
			return err
		}

		if !cluster.Status.Restore.Rewrites(incarnation) {
			e.eventf(severityOfRetiring(&e.self), model.EventInstanceKept,
				"a previous data directory of %s is kept in %s", e.self.Name, describeRetired(other, retired, tablespaces))
		}
	}
	return nil
}

// severityOfRetiring is info for an added instance, which can only find the data of a removed one with the same name.
func severityOfRetiring(self *model.Instance) model.Severity {
	if self.Added.IsZero() {
		return model.SeverityWarning
	}
	return model.SeverityInfo
}

// describeRetired names the directory to which an incarnation was moved, and those that belong to it.
func describeRetired(pg *control.Instance, dir string, tablespaces []string) string {
	text := dir
	if len(tablespaces) > 0 {
		text += ", with its tablespaces in " + strings.Join(tablespaces, ", ")
	}
	if wal, err := pg.Files().Readlink(filepath.Join(dir, "pgdata", "pg_wal")); err == nil {
		text += "; its WAL is in " + wal
	}
	return text
}

// keepReplacedWAL fills the outbox of a primary that was replaced while its host was away, and so had no stop step.
// It reports whether there was any WAL to keep.
func keepReplacedWAL(cluster *model.Cluster, pg *control.Handle, local ha.Local) (bool, error) {
	for _, g := range cluster.Status.Replaced {
		if g.Leadership.Primary != pg.Incarnation || local.SystemID == "" || !cluster.Spec.ArchivesWAL() {
			continue
		}

		filled, err := pg.SetWALAside(g.UID(), max(local.MaxTimeline, 1))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return filled, fmt.Errorf("failed to keep the WAL that the replaced data of %s has not archived: %w", pg.Name, err)
		}
		return filled, nil
	}
	return false, nil
}

// reinstate brings back the directory of an incarnation that is assigned again because a restore or upgrade was undone.
func reinstate(pg *control.Instance) error {
	if _, err := userfs.Own.Lstat(pg.Dir() + model.ReplacedSuffix); os.IsNotExist(err) {
		return nil
	}

	kept := stateDir(pg.Dir() + model.ReplacedSuffix)
	runtime, err := kept.loadRuntime()
	if err != nil {
		return err
	}
	runtime.OlderData = true
	if err := kept.save(runtimeFile, runtime); err != nil {
		return err
	}
	if err := userfs.Own.Rename(string(kept), pg.Dir()); err != nil {
		return err
	}

	// A pg_upgrade that is still running can no longer find the directory, but may have started a postmaster in it.
	ctx, cancel := context.WithTimeout(context.Background(), ha.FailoverStopTimeout)
	defer cancel()
	return pg.KillAll(ctx)
}

// createdByPgctl reports whether an incarnation's directory has a file that pgctl writes before or after the data.
func createdByPgctl(pg *control.Instance) bool {
	for _, path := range []string{filepath.Join(pg.Dir(), localFile), pg.Passfile()} {
		if _, err := userfs.Own.Stat(path); err == nil {
			return true
		}
	}
	return false
}

// leftReplacedData reports whether an incarnation was removed from data that has since been replaced, as by a move
// before a revert. Its epoch is then later than the store's, although the store has lost nothing.
func leftReplacedData(cluster *model.Cluster, local ha.Local) bool {
	return slices.ContainsFunc(cluster.Status.Replaced, func(g model.Generation) bool {
		return g.Leadership.SystemID == local.SystemID && reasonToKeep(local, g.Leadership) == ""
	})
}

// reasonToKeep returns why an incarnation may hold data that the store does not know of, or "".
func reasonToKeep(local ha.Local, l model.Leadership) string {
	switch {
	case local.SystemID != l.SystemID && local.Rule != nil:
		return "it was the primary of another cluster named " + l.Cluster + " that is not in the store; " +
			"take a dump, then stop it with pg_ctl"
	case local.SystemID != l.SystemID:
		return "" // it never accepted writes
	case local.NewerThan(&l):
		return "it has a later epoch than the store, so the store has lost updates; see pgctl status " + l.Cluster
	case l.Phase == model.Unknown:
		return "the store was restored from a snapshot; see pgctl status " + l.Cluster
	}
	return ""
}

// readLocal reads the state of the incarnation in dir and reports whether it is valid and matches the name of dir.
func readLocal(dir string) (ha.Local, bool) {
	local, err := stateDir(dir).loadLocal()
	return local, err == nil && local.Format == localFormat && string(local.Incarnation) == filepath.Base(dir)
}

// isRunning reports whether the incarnation in dir has a postmaster.
func isRunning(dir string) bool {
	_, _, _, running := (process.Local{}).Find(filepath.Join(dir, "pgdata"))
	return running
}
