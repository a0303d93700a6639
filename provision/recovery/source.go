package recovery

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
)

// RecoveredFrom is the snapshot that was the newest of a lost installation when this one was recovered from it.
var RecoveredFrom = settings.Key[string]{
	Name: "recovered_from",
	Doc: "Set by pgctl system recover, to link the snapshots of the lost installation to those of this one. " +
		"After pgctl up --reinitialize it is pending until then, and an empty cluster needs a confirmation",
}

// Pending is the value of RecoveredFrom in an installation that replaces a lost one, until its recovery has begun.
const Pending = "pending"

// head is the newest complete snapshot of an installation.
type head struct {
	name repository.SnapshotName
	from repository.SnapshotName // its setting recovered_from
}

// chooseInstallation returns the installation that was lost last: the end of a chain in which each was recovered from
// the last snapshot of the one before. One that has saved another since was only copied, as in a rehearsal.
//
// The chain begins at start, if that is not empty. It ends early at resumed, from which a recovery has begun already.
func chooseInstallation(heads []head, start, resumed string) (head, error) {
	successors := func(h head) []head {
		return slices.DeleteFunc(slices.Clone(heads), func(next head) bool { return next.from != h.name || next == h })
	}
	named := func(installation string) []head {
		return slices.DeleteFunc(slices.Clone(heads), func(h head) bool { return h.name.Installation() != installation })
	}

	candidates := named(cmp.Or(start, resumed))
	if len(candidates) == 0 {
		candidates = slices.DeleteFunc(slices.Clone(heads), func(h head) bool { return len(successors(h)) > 0 })
	}
	for range heads {
		if len(candidates) != 1 {
			break
		}
		h := candidates[0]
		candidates = successors(h)
		if len(candidates) == 0 || h.name.Installation() == resumed {
			return h, nil
		}
	}

	var newest []string
	for _, h := range candidates {
		newest = append(newest, string(h.name))
	}
	return head{}, model.Errorf(model.CodeConflict, "the repository has snapshots of several installations").
		WithHint("choose one with --snapshot; their newest are %s", strings.Join(newest, ", "))
}

func (r *recovery) read(name repository.SnapshotName) (saved Installation, err error) {
	text, err := repository.LoadSnapshot(r.Access, name)
	if err == nil && json.Unmarshal(text, &saved) != nil { // the error could quote a secret
		err = model.Errorf(model.CodeRefused, "snapshot %s is malformed", name)
	}
	return saved, err
}

func lostSnapshot(values map[string]string) repository.SnapshotName {
	name := RecoveredFrom.Get(func(key string) string { return values[key] })
	if name == Pending {
		return ""
	}
	return repository.SnapshotName(name)
}

// readHeads returns the head of each installation that the key opens. It fails if the wanted one has another key.
func (r *recovery) readHeads(all map[string][]repository.SnapshotName, wanted string) (heads []head, err error) {
	var unreadable []error
	for _, installation := range slices.Sorted(maps.Keys(all)) {
		for _, name := range all[installation] {
			saved, err := r.read(name)
			switch code := model.CodeOf(err); {
			case err == nil:
				heads = append(heads, head{name, lostSnapshot(saved.Settings)})
			case code == model.CodeNotFound: // it was interrupted
				continue
			case code == model.CodeRefused && installation != wanted:
				unreadable = append(unreadable, err)
			default:
				return nil, err
			}
			break
		}
	}

	if len(heads) == 0 {
		if len(unreadable) > 0 {
			return nil, unreadable[0]
		}
		return nil, model.Errorf(model.CodeNotFound, "%s has no snapshot of an installation", r.Access.URL)
	}
	for _, err := range unreadable {
		r.Progress("warning: ignoring another installation, which may be a later one: %s", model.AsError(err).Message)
	}
	return heads, nil
}

// choose returns the snapshot to recover, and the newest of its installation.
func (r *recovery) choose(all map[string][]repository.SnapshotName) (name, newest repository.SnapshotName, err error) {
	name = repository.SnapshotName(r.Snapshot)
	wanted := cmp.Or(name.Installation(), r.Installation)
	switch {
	case wanted != "" && len(all[wanted]) == 0:
		return "", "", model.Errorf(model.CodeNotFound, "%s has no snapshot of installation %.80s", r.Access.URL, wanted)
	case strings.Contains(r.Snapshot, "/"):
		return name, all[wanted][0], nil
	case name != "":
		all = map[string][]repository.SnapshotName{wanted: all[wanted]}
	}

	heads, err := r.readHeads(all, wanted)
	if err != nil {
		return "", "", err
	}

	resumed := lostSnapshot(r.settings)
	h, err := chooseInstallation(heads, wanted, resumed.Installation())
	if h.from == resumed && slices.Contains(all[h.name.Installation()], resumed) {
		return resumed, resumed, err // this installation has the CA of the lost one, and so saves beside it
	}
	return h.name, h.name, err
}

// load sets r.saved, and returns the value for recovered_from.
func (r *recovery) load() (repository.SnapshotName, error) {
	all, err := repository.ListSnapshots(r.Access)
	if err != nil {
		return "", err
	}
	name, newest, err := r.choose(all)
	if err != nil {
		return "", err
	}
	r.saved, err = r.read(name)
	if err != nil {
		return "", err
	}
	r.Progress("using snapshot %s", name)

	older := all[name.Installation()]
	for i := slices.Index(older, name); i >= 0 && i < len(older) && !r.Time.IsZero(); i++ {
		then, err := r.read(older[i])
		if model.CodeOf(err) == model.CodeNotFound {
			continue
		}
		if err != nil {
			r.Progress("warning: clusters that were deleted after the target may be missing: %s", oneLine(err))
			continue
		}
		r.saved.addDeleted(then)
		if older[i].Time().Before(r.Time) {
			r.saved.markLater(then) // without such a snapshot, every cluster may have existed
			break
		}
	}
	return newest, nil
}

// addDeleted adds the clusters of an earlier snapshot that s no longer has, with the secrets and classes that their
// manifests name.
func (s *Installation) addDeleted(earlier Installation) {
	for _, c := range earlier.Clusters {
		if s.has(c.Name) {
			continue
		}

		c.deleted = true
		s.Clusters = append(s.Clusters, c)
		for _, class := range earlier.Classes {
			same := func(o model.Class) bool { return o.Name == class.Name }
			if strings.Contains(c.Manifest, class.Name) && !slices.ContainsFunc(s.Classes, same) {
				s.Classes = append(s.Classes, class)
			}
		}
		for _, secret := range earlier.Secrets {
			same := func(o api.Secret) bool { return o.Owner == secret.Owner && o.Name == secret.Name }
			if secret.Owner == model.Owner(c.Addresses.Team) && strings.Contains(c.Manifest, secret.Name) &&
				!slices.ContainsFunc(s.Secrets, same) {
				s.Secrets = append(s.Secrets, secret)
			}
		}
	}
}

// markLater marks the clusters that were created after the last snapshot before the target.
func (s *Installation) markLater(before Installation) {
	for i, c := range s.Clusters {
		s.Clusters[i].later = !before.has(c.Name)
	}
}

func (s *Installation) has(cluster string) bool {
	return slices.ContainsFunc(s.Clusters, func(c SavedCluster) bool { return c.Name == cluster })
}

// accessTo returns what opens the repository of a series from this machine. If that is where the snapshots are, it is
// reached in the same way as they are: it may be mounted elsewhere here.
func (r *recovery) accessTo(e model.SeriesEntry) repository.Access {
	value := func(secret model.SecretRef, key string) string {
		for _, s := range r.saved.Secrets {
			if s.Owner == secret.Owner && s.Name == secret.Name {
				return strings.TrimSpace(string(s.Data[key]))
			}
		}
		return ""
	}

	at := e.Repository
	setting := func(key string) string { return r.saved.Settings[key] }
	snapshots := settings.Key[model.Repository]{Name: settings.SnapshotRepository}
	if at.SameLocation(snapshots.Get(setting)) {
		at.URL = r.Access.URL
		at.Endpoint = r.Access.Endpoint
		at.CA = cmp.Or(r.Access.CA, at.CA)
	}

	access := repository.AccessTo(at, e.Owner(), value)
	role := settings.Key[repository.RoleGrant]{Name: settings.S3Role}.Get(setting).For(e.Repository)
	if role.Source != "" && at.Endpoint == r.Access.Endpoint { // this machine need not have that role
		access.AccessID = r.Access.AccessID
		access.AccessKey = r.Access.AccessKey
		access.SessionToken = r.Access.SessionToken
	}
	return access
}
