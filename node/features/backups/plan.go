// Package backups connects package backup to an installation. The Raft leader schedules one task per cluster at a time
// and assigns it to an instance, whose host runs it in its job queue. All progress is in [model.BackupState].
package backups

import (
	"crypto/rand"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// defaultRepository applies to new clusters that name none. Its secrets are looked up in each cluster's team, because
// a cluster's superusers can read what its archive_command can.
var defaultRepository = settings.Key[model.Repository]{
	Name: settings.BackupRepository,
	Doc: "Repository of new clusters whose manifest names none: a URL, or JSON with url, " +
		"endpoint, region, ca, credentialsSecret and encryptionSecret. Each team needs these secrets",
	ParseText: func(url string) (model.Repository, error) { return model.Repository{URL: url}, nil },
	Check:     manifest.CheckRepository,
}

// DefaultRepository returns the repository of the clusters that name none.
func DefaultRepository(state *fsm.State) model.Repository {
	return defaultRepository.Get(state.SettingValue)
}

// declaredSettings returns the installation settings of this package.
func declaredSettings() []settings.Declaration {
	return []settings.Declaration{
		defaultRepository, dumpSchedule, dumpRetention, purgedBackupDays, readBackInterval, readBackRate,
	}
}

// SecretUses implements [secrets.Uses]. A clone can read the secrets of its source only until it is restored,
// and a standby cluster until it is promoted.
func SecretUses(state *fsm.State, c *model.Cluster) []secrets.Use {
	uses := UsesOf(c.Spec.Backup.Repository, c.Owner(), "spec.pgctl.backup")
	uses = append(uses, UsesOf(c.Spec.Backup.Second.Repository, c.Owner(), "spec.pgctl.backup.second")...)
	for i, u := range uses {
		uses[i].Hint = defaultSecretHint(DefaultRepository(state), c, u.Name)
	}

	if follows := c.Spec.Standby.Cluster != "" && c.Status.Data.Origin != nil; follows || isRestoring(state, c) {
		origin := c.Status.Data.Origin
		if follows {
			origin = followedOrigin(state, c)
		}
		uses = append(uses, UsesOf(origin.Fallback, origin.Owner(), "origin")...)
		uses = append(uses, UsesOf(origin.Repository, origin.Owner(), "origin")...)
	}

	for _, e := range state.History(c.Name, c.Team) {
		if !e.Current() {
			uses = append(uses, UsesOf(e.Repository, e.Owner(), "earlier backups")...)
		}
	}
	for _, r := range c.Repositories() {
		former := model.Repository{FormerKeys: r.Spec.Repository.FormerKeys}
		uses = append(uses, UsesOf(former, c.Owner(), "earlier backups")...)
	}
	return uses
}

// defaultSecretHint returns the Use.Hint of a secret of c's repositories, if it has that from the default repository.
func defaultSecretHint(fallback model.Repository, c *model.Cluster, secret string) (hint string) {
	usesFallback := c.Spec.Backup.Repository == fallback
	isKey := secret == fallback.EncryptionSecret
	if c.Team != "" && (isKey || (usesFallback && secret == fallback.CredentialsSecret)) {
		hint = ", or add " + c.Team + " to backups.teams in hosts.yaml and run pgctl up"
	}
	if isKey {
		hint += "; a manifest that names a repository declines this key with encryptionSecret: " + manifest.NoEncryption
	}
	return hint
}

// UsesOf returns the secrets that a repository names. field is its path in the manifest.
func UsesOf(r model.Repository, owner model.Owner, field string) (uses []secrets.Use) {
	add := func(secret model.SecretRef, field string, keys ...string) {
		if ref := secrets.Ref(secret); ref.Name != "" {
			uses = append(uses, secrets.Use{Ref: ref, Field: field, Keys: keys, Check: checkValues(ref, keys)})
		}
	}
	add(r.Credentials(owner), field+".credentialsSecret", repository.SecretAccessID, repository.SecretAccessKey)
	for _, secret := range r.KeySecrets(owner) {
		add(secret, field+".encryptionSecret", repository.SecretIdentity)
	}
	return uses
}

// isRestoring reports whether c is a clone that has no data yet.
func isRestoring(state *fsm.State, c *model.Cluster) bool {
	if c.Status.Data.Origin == nil || c.Deleted != nil {
		return false
	}
	l, _ := state.Leadership(c.Name)
	return l.SystemID == ""
}

// Prepare completes the wanted cluster of a plan: it applies the default repository and keys and, for a new clone, sets
// Origin. It returns a description of the restore, if there is one. The caller must have access to its source.
//
// It returns CodeInvalid for fields that contradict each other or the source, CodeNotFound for a source or backup that
// the caller cannot see, and CodeRefused if the source cannot provide the target or a running restore would change.
// wanted may be partly completed by then.
func Prepare(state *fsm.State, caller model.Caller, current, wanted *model.Cluster) (string, error) {
	spec := &wanted.Spec
	named := spec.Backup.Repository
	if named == (model.Repository{}) {
		spec.Backup.Repository = omittedRepository(state, current, spec)
	}
	if err := checkSecond(spec.Backup); err != nil {
		return "", err
	}
	if err := completeKeys(state, current, wanted); err != nil {
		return "", err
	}

	restore, err := prepareOrigin(state, caller, current, wanted)
	gotKey := named.URL != "" && named.EncryptionSecret == "" && spec.Backup.Repository.EncryptionSecret != ""
	if origin := wanted.Status.Data.Origin; origin != nil && origin.External && gotKey {
		origin.Repository.AcceptUnencrypted = true // the manifest does not say that the source has that key
	}
	return restore, err
}

// prepareOrigin is the part of Prepare that follows the repositories.
func prepareOrigin(state *fsm.State, caller model.Caller, current, wanted *model.Cluster) (string, error) {
	spec := &wanted.Spec
	if err := checkCloneInstance(spec); current == nil && err != nil {
		return "", err
	}

	wanted.Status.Data.Origin = nil
	switch {
	case spec.Backup.Repository.URL == "" && spec.Backup != (model.Backup{}):
		return "", model.Invalid("spec.pgctl.backup.repository", "is required, because the installation has no default")
	case spec.LogicalBackup.Enabled && !spec.Backup.Enabled():
		return "", model.Invalid("spec.enableLogicalBackup", "needs a repository to keep the dumps in").
			WithHint("set spec.pgctl.backup.repository, or the setting %s", defaultRepository.Name)
	case current != nil && isRestoring(state, current) && len(current.Status.Replaced) == 0 &&
		spec.Clone.Cluster != "" && !sameClone(current.Spec.Clone, spec.Clone):
		return "", model.Errorf(model.CodeRefused, "cannot be changed while the cluster is being restored").
			At("spec.clone").WithHint("run pgctl delete %s --keep 0, and create it again", current.Name)
	case current == nil && spec.Standby.Enabled():
		return planStandby(state, caller, wanted)
	case current != nil || spec.Clone.Cluster == "":
		return "", nil
	}

	if err := checkTarget(spec.Clone, "spec.clone.timestamp", "spec.clone.lsn"); err != nil {
		return "", err
	}
	wanted.Status.Data.Origin = newOrigin(spec.Clone)
	return resolveSource(state, caller, wanted)
}

// omittedRepository returns the repository of a cluster whose manifest names none. Git and Kubernetes apply manifests
// unattended, so a new default must neither restart an existing cluster nor move its backups, and resetting the default
// must not end them.
func omittedRepository(state *fsm.State, current *model.Cluster, spec *model.ClusterSpec) model.Repository {
	_, everSet := state.Setting(defaultRepository.Name)
	fallback := DefaultRepository(state)
	asks := spec.Backup != (model.Backup{}) || spec.LogicalBackup.Enabled
	switch {
	case current == nil || !everSet:
		return fallback
	case current.Spec.Backup.Enabled():
		return current.Spec.Backup.Repository
	case asks:
		return fallback
	}
	return current.Spec.Backup.Repository
}

func newOrigin(target model.Clone) *model.Origin {
	return &model.Origin{ID: strings.ToLower(rand.Text()[:8]), Clone: target}
}

func checkTarget(target model.Clone, timeField, lsnField string) error {
	switch {
	case !target.Time.IsZero() && target.LSN != 0:
		return model.Invalid(lsnField, "cannot be combined with %s", timeField)
	case target.Time.After(time.Now()):
		return model.Invalid(timeField, "%s is in the future", target.Time.Format(time.RFC3339))
	}
	return nil
}

func sameClone(a, b model.Clone) bool {
	a.Time = a.Time.UTC()
	b.Time = b.Time.UTC()
	a.Expires = 0
	b.Expires = 0
	a.Refresh = ""
	b.Refresh = ""
	return a == b
}

// targetOf returns the target of a request about a cluster.
func targetOf(cluster string, t api.RecoveryTarget) (target model.Clone, err error) {
	target = model.Clone{Time: t.Time, LSN: t.LSN}
	if t.Before != "" {
		if target.HasTarget() {
			return target, model.Invalid("before", "cannot be combined with a time or an LSN")
		}
		target, err = model.ParseChangeID(t.Before)
	}
	target.Cluster = cluster
	target.UID = t.Series
	target.Backup = t.Backup
	target.Salvage = t.Salvage
	return target, err
}

// checkChange makes a target that is the ID of a change refer to the current data of its cluster. It fails if the
// commit is not in the history of that.
func checkChange(state *fsm.State, target *model.Clone) error {
	c, exists := state.Cluster(target.Cluster)
	l, _ := state.Leadership(c.Name)
	if target.Timeline == 0 || target.UID != "" || !exists {
		return nil // the restore verifies it in any case
	}

	target.UID = c.UID(l.SystemID)
	if l.Descends(model.Position{Timeline: target.Timeline, LSN: target.LSN}) {
		return nil
	}
	return model.Errorf(model.CodeRefused, "change %s is not in the history of %s; a failover or restore may have "+
		"abandoned its timeline", target.ChangeID(), c.Name).WithHint("see pgctl undo %s", c.Name)
}

func noRepositoryError(cluster string) *model.Error {
	return model.Errorf(model.CodeRefused, "cluster %s has no backup repository", cluster).
		WithHint("set spec.pgctl.backup.repository in its manifest")
}

// restoringFrom returns the clusters that are being restored from the backups of source, which may be among them. A
// restore that has failed for good does not count.
func restoringFrom(state *fsm.State, source string) (clones []model.Cluster) {
	own, _ := state.Cluster(source)
	isPending := own.Status.Restore != nil && own.Status.Restore.Origin != nil
	if isPending {
		clones = append(clones, own)
	}

	for c := range state.CopiesOf(source) {
		isListed := isPending && c.Name == source
		if !isListed && !c.Status.Data.Origin.Live && isRestoring(state, &c) && finalFailure(state, c.Name) == nil {
			clones = append(clones, c)
		}
	}

	for _, op := range state.ActiveOperationsOf(source) {
		if op.Object != nil {
			clones = append(clones, asClone(own, op))
		}
	}
	return clones
}

// absenceWarnings warns if a new cluster gets no repository. A standby cluster takes no backups in any case.
func absenceWarnings(wanted *model.Cluster) []string {
	if wanted.Spec.Backup.Enabled() || wanted.Spec.Standby.Enabled() {
		return nil
	}
	return []string{"the cluster will have no backups, because the installation has no default repository; " +
		"name one in spec.pgctl.backup.repository, or set that to none"}
}

// planData shows from where a new cluster gets its data, and warns if it will have no backups or a shorter window.
func planData(p *feature.Plan) (warnings []string, err error) {
	declines := p.Wanted.Spec.Backup.Repository.URL == model.NoRepository
	restore, err := Prepare(p.State, p.Caller, p.Current, p.Wanted)
	if err != nil {
		return nil, err
	}
	if predicted, ok := predictRestore(p.State, p.Wanted.Status.Data.Origin, p.LiveStatus); ok {
		restore += "; it takes " + predicted.String()
	}
	if restore != "" {
		p.Changes = append(p.Changes, manifest.Change{Path: "data", New: restore, Effect: manifest.EffectCreate})
	}

	if p.Current == nil && !declines {
		return absenceWarnings(p.Wanted), nil
	}
	return retentionWarnings(p.Current, p.Wanted), nil
}
