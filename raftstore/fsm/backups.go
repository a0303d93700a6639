package fsm

import (
	"slices"

	"github.com/pgctl/pgctl/model"
)

// SetBackups replaces the state of one repository, provided that State.Revision is current. It keeps the cluster's
// revision and changes only BackupsTopic, so that it does not wake the failover loop.
type SetBackups struct {
	Cluster    string               `json:"cluster"`
	Repository model.RepositoryName `json:"repository"`
	State      model.BackupState    `json:"state"`

	// State.FormerKeys is ignored, since it entitles a host to secrets. DropFormerKeys clears the stored ones.
	DropFormerKeys bool `json:"dropFormerKeys,omitempty" level:"2"`
}

func (c SetBackups) check() error {
	if err := c.Repository.Check(); err != nil {
		return err
	}
	return checkName("cluster", c.Cluster, maxClusterName)
}

// allowedFor admits the cluster's hosts, which can write to its repository anyway.
func (c SetBackups) allowedFor(state *State, host string) bool {
	for i := range state.InstancesOf(host) {
		if i.Cluster == c.Cluster {
			return true
		}
	}
	return false
}

func (c SetBackups) apply(t *tx) error {
	old, err := findCluster(t, c.Cluster)
	if err != nil {
		return err
	}
	current := old.Repository(c.Repository).State
	if err := expectRevision("the backup state of "+c.Cluster, &c.State.Revision, current.Revision); err != nil {
		return err
	}

	c.State.FormerKeys = current.FormerKeys
	if c.DropFormerKeys {
		c.State.FormerKeys = ""
	}

	next := *old
	c.State.Revision = t.index
	next.SetBackupState(c.Repository, c.State.Marked()) // a backup may have been running when a fault was found
	t.put(clustersTable, &next)
	t.touch(BackupsTopic)
	return nil
}

// requestFlush asks the primary of c to archive its current segment. Reports on the previous states become outdated.
func (t *tx) requestFlush(c *model.Cluster) {
	for _, r := range c.Repositories() {
		r.State.Revision = t.index
		r.State.FlushWanted = t.index
		c.SetBackupState(r.Name, r.State)
	}
	t.touch(BackupsTopic)
}

// changeRepositories ends the series in the repositories that next leaves, and begins or resumes one in those that it
// adds. A repository that only gets another name keeps its state. For keepSecrets, see PutCluster.
func (t *tx) changeRepositories(old, next *model.Cluster, keepSecrets bool) {
	for _, r := range old.Repositories() {
		if !next.UsesRepository(r.Spec.Repository) {
			t.endSeriesIn(old, r, model.EndedByRepository)
		}
	}
	if old.Team != next.Team {
		next.Status.KeyChanged = t.at
		t.moveHistory(old, next, keepSecrets)
	}

	for _, name := range model.RepositoryNames() {
		from := old.Spec.Backup.Of(name).Repository
		to := next.Spec.Backup.Of(name).Repository
		isAddition := from.URL == "" && name != model.FirstRepository // the keys of the first stay as they are
		if from.EncryptionSecret != to.EncryptionSecret && !isAddition {
			next.Status.KeyChanged = t.at
		}
		if from.SameLocation(to) {
			continue
		}

		if renamed, ok := old.RepositoryAt(to); ok {
			renamed.State.Revision = t.index
			next.SetBackupState(name, renamed.State)
		} else {
			next.SetBackupState(name, t.resumeSeriesIn(next, name, t.systemID(next.Name), true))
		}
	}

	if old.Team != next.Team && keepSecrets {
		t.keepFormerKeys(old, next)
	}
}

// keepFormerKeys lets the series that next goes on writing to refer to the keys which they had in the team of old.
func (t *tx) keepFormerKeys(old, next *model.Cluster) {
	for _, r := range next.Repositories() {
		if before, kept := old.RepositoryAt(r.Spec.Repository); kept {
			r.State.FormerKeys = model.JoinSecretRefs(before.Spec.Repository.KeySecrets(old.Owner()))
			r.State.Revision = t.index
			next.SetBackupState(r.Name, r.State)
		}
	}
	t.touch(BackupsTopic)
}

// LeavesSecrets reports whether wanted moves to another team, away from secrets that its backups need.
func (s *State) LeavesSecrets(wanted *model.Cluster) bool {
	c, exists := s.Cluster(wanted.Name)
	if !exists || c.Team == wanted.Team {
		return false
	}

	for _, e := range s.History(c.Name, c.Team) {
		if e.Repository.Encrypted() || e.Repository.CredentialsSecret != "" {
			return true
		}
	}
	return slices.ContainsFunc(c.Repositories(), func(r model.ClusterRepository) bool {
		return r.Spec.Repository.Encrypted() // it may get its data before the change is stored
	})
}

// CopySource returns the cluster that a live clone may still copy. That ends once the clone has its data, or if the
// name of the source passes to other data.
func (s *State) CopySource(clone *model.Cluster) (model.Cluster, bool) {
	origin := clone.LiveOrigin()
	if origin == nil || clone.Deleted != nil {
		return model.Cluster{}, false
	}

	own, _ := s.Leadership(clone.Name)
	source, exists := s.Cluster(origin.Clone.Cluster)
	l, _ := s.Leadership(source.Name)
	same := exists && source.Deleted == nil && source.UID(l.SystemID) == origin.Clone.UID
	isPending := clone.Status.Restore != nil && clone.Status.Restore.Origin != nil
	return source, same && (own.SystemID == "" || isPending)
}
