package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/client/wait"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/postgres/config"
)

// addClusters restores the history of every name and team, and then the clusters.
func (r *recovery) addClusters(ctx context.Context) {
	type owner struct{ cluster, team string }
	var owners []owner
	histories := map[owner][]lostSeries{}
	for _, e := range r.saved.Series {
		if r.postpones(e.Cluster) {
			continue
		}
		o := owner{e.Cluster, e.Team}
		if histories[o] == nil {
			owners = append(owners, o)
		}
		histories[o] = append(histories[o], r.inspect(e))
	}

	failures := map[owner]error{}
	for _, o := range owners {
		joinMirrors(histories[o])
		failures[o] = r.addHistory(ctx, histories[o])
	}

	for _, c := range r.saved.Clusters {
		switch o := (owner{c.Name, c.Addresses.Team}); {
		case r.postpones(c.Name):
			if !r.exists[[2]string{kindCluster, c.Name}] {
				r.items = append(r.items, Recovered{Kind: kindCluster, Name: c.Name, Outcome: Skipped, Detail: "not selected"})
			}
		case failures[o] == nil:
			r.addCluster(ctx, c, slices.DeleteFunc(slices.Clone(histories[o]), lostSeries.IsSetAside))
		}
	}
}

// inspect ends a series that was current, with the backups and WAL that have reached the repository since the snapshot.
func (r *recovery) inspect(e model.SeriesEntry) lostSeries {
	s := lostSeries{SeriesEntry: e, current: e.Current()}
	if !s.current {
		return s
	}

	found, short, err := repository.Inspect(r.accessTo(e), e)
	if err != nil {
		s.unread = oneLine(err)
	} else {
		s.SeriesEntry = found
		if short {
			s.short = e.Archived
		}
	}
	s.later = slices.DeleteFunc(repository.LaterSeries(r.accessTo(e), s.SeriesEntry), func(uid string) bool {
		return slices.ContainsFunc(r.saved.Series, func(known model.SeriesEntry) bool { return known.UID == uid })
	})

	s.Ended = s.Archived.Time
	s.EndedBy = model.EndedByLoss
	for _, b := range s.Backups {
		s.Ended = clock.Later(s.Ended, b.Finished)
	}
	for _, earlier := range r.saved.Series { // a history is ordered by this time
		if earlier.Cluster == e.Cluster && !earlier.Current() {
			s.Ended = clock.Later(s.Ended, earlier.Ended.Add(time.Microsecond))
		}
	}
	if s.Ended.IsZero() || s.unread != "" { // it may have gone on long after the snapshot
		s.Ended = time.Now()
	}
	return s
}

// isOwn reports whether a series may be that of the cluster that had its name last.
func isOwn(s lostSeries) bool { return s.EndedBy == model.EndedByLoss }

// addHistory lists those series of one name and team in the installation that are not empty.
func (r *recovery) addHistory(ctx context.Context, history []lostSeries) (err error) {
	var windows []model.RecoveryWindow
	item := Recovered{Kind: "backups", Name: history[0].Cluster, Outcome: Exists}
	for _, s := range history {
		windows = slices.Concat(s.Windows(), windows)
		if len(s.Backups)+len(s.Dumps) == 0 && s.Archived.LSN == 0 {
			continue
		}
		out := api.ChangeResult{Changed: r.DryRun}
		if err == nil && !r.DryRun {
			time.Sleep(requestPause)
			out, err = r.api.AddSeries(ctx, s.SeriesEntry)
		}
		item.addsSeries = item.addsSeries || out.Changed
		item.Outcome = Listed
	}

	item.Detail = api.DescribeWindows(windows)
	if err != nil {
		item.Outcome = Failed
		item.Detail = oneLine(err)
	}
	if item.Outcome != Exists {
		r.items = append(r.items, item)
	}
	return err
}

func (r *recovery) addCluster(ctx context.Context, saved SavedCluster, history []lostSeries) {
	item := Recovered{Kind: kindCluster, Name: saved.Name, Outcome: Created, Manifest: saved.Manifest}
	existing := slices.IndexFunc(r.network.clusters, func(c model.Cluster) bool { return c.Name == saved.Name })
	if existing >= 0 {
		c := &r.network.clusters[existing]
		item.Outcome = Exists
		item.Notes = changedPorts(saved.Addresses, c)
		item.virtualIPs = saved.Addresses.VirtualIPs
		if c.Status.Data.Origin == nil && len(history) > 0 {
			item.Detail = "it was not restored from the backups; see pgctl backup list " + c.Name
			if hasOtherData(history, c) && !r.DryRun {
				item.Shortfalls = []model.Shortfall{model.Shortf(model.ShortMissing,
					"a new cluster has its name, so its data is not restored").
					WithHint("clone its backups under another name, or delete the new cluster and run this again")}
			}
		}
		r.items = append(r.items, item)
		return
	}

	series, target, err := chooseLatest(history, saved.Origin)
	if !r.Time.IsZero() && (saved.deleted || slices.ContainsFunc(history, isOwn)) {
		series, target, err = chooseAt(history, r.Time)
	}
	switch {
	case err != nil && saved.deleted:
		return
	case model.CodeOf(err) == model.CodeNotFound && (saved.later || errors.Is(err, errNoBackup)):
		item.Outcome = Skipped
		item.Detail = oneLine(err)
		if errors.Is(err, errNoBackup) && !r.DryRun {
			item.Shortfalls = []model.Shortfall{model.Shortf(model.ShortMissing, "its data is lost, because it had no backup")}
		}
		err = nil
	case err == nil:
		item.Detail, item.Notes = describeChoice(series, target, r.Time)
		if !r.DryRun {
			item.Shortfalls = series.shortfalls(target, r.Time)
		}
		target.Salvage = r.Salvage
		err = r.createCluster(ctx, &item, saved, series, target)
	}

	if err != nil {
		item.Outcome = Failed
		item.Detail = oneLine(err)
		item.Notes = nil
		item.Shortfalls = nil
	}
	r.items = append(r.items, item)
}

// hasOtherData reports whether the last backups in history are those of a namesake of c.
func hasOtherData(history []lostSeries, c *model.Cluster) bool {
	return slices.ContainsFunc(history, func(s lostSeries) bool {
		return s.current && len(s.Backups) > 0 && s.ClusterID != c.ID
	})
}

// definition returns the saved cluster as a clone of one of its series. If that is from before a major upgrade, so are
// the version and the parameters.
func definition(saved SavedCluster, series lostSeries, target model.Clone) (*model.Cluster, error) {
	documents, err := manifest.Parse(saved.Name, []byte(saved.Manifest), manifest.Options{})
	if err != nil {
		return nil, err
	}
	if len(documents) != 1 {
		return nil, model.Errorf(model.CodeInvalid, "the snapshot has no manifest of %s", saved.Name)
	}

	c := &documents[0].Cluster
	c.Spec.Clone = target
	manifest.PinEncryption(&c.Spec.Backup)
	if c.Spec.Version != series.Version {
		c.Spec.Version = series.Version
		c.Spec.Parameters = series.Spec.Parameters
		c.Status.Tuned = series.Tuned
	}
	return c, nil
}

// createCluster stores the passwords under the names from which a new cluster adopts them, and applies the manifest.
func (r *recovery) createCluster(
	ctx context.Context, item *Recovered, saved SavedCluster, series lostSeries, target model.Clone,
) error {
	c, err := definition(saved, series, target)
	if err != nil {
		return err
	}
	if c.Spec.ArchiveCommand != "" { // this may be a rehearsal, whose timeline must not reach the team's archive
		c.Spec.ArchiveCommand = ""
		item.Notes = append(item.Notes, model.ArchiveCommandField+" is left out; set it again unless this is a rehearsal")
	}

	text, err := manifest.Encode(c)
	if err != nil {
		return err
	}
	item.Manifest = string(text)

	for _, s := range saved.Passwords {
		if !r.exists[[2]string{"secret", s.Owner.Qualify(s.Name)}] {
			if err := r.putSecret(ctx, s); err != nil {
				return err
			}
		}
	}
	if r.DryRun {
		text, err = manifest.WithClasses(text, r.saved.Classes)
		if err != nil {
			return err
		}
	}
	if _, err := r.api.Apply(ctx, c.Name, text, r.DryRun); err != nil {
		return err
	}

	kept, changes := r.network.predict(saved.Addresses, c.Spec)
	item.virtualIPs = kept
	item.Notes = slices.Concat(item.Notes, changes, r.differences(c, series), changedPasswords(saved))
	if !r.DryRun {
		created, err := r.api.Cluster(ctx, c.Name, client.ReadOptions{Consistent: true})
		item.Notes = append(item.Notes, changedPorts(saved.Addresses, &created.Cluster)...)
		return err
	}
	return nil
}

// changedPasswords returns a note if the superuser gets a new password. That of an adopted or imported cluster was
// never known to pgctl.
func changedPasswords(saved SavedCluster) []string {
	for _, s := range saved.Passwords {
		if string(s.Data[model.UsernameKey]) == config.DefaultSuperuser {
			return nil
		}
	}
	return []string{"role postgres gets a new password, because the snapshot has none; pgctl role password shows it"}
}

// differences describes what else is not as it was in a recovered cluster.
func (r *recovery) differences(c *model.Cluster, series lostSeries) (notes []string) {
	was := names.FromSettings(func(key string) string { return r.saved.Settings[key] }).For(c)
	is := names.FromSettings(func(key string) string { return r.settings[key] }).For(c)
	if is.Primary != was.Primary {
		notes = append(notes, "its DNS name is now "+is.Primary+" instead of "+was.Primary)
	}
	if is.Replica != was.Replica {
		notes = append(notes, "the DNS name of its standbys is now "+is.Replica+" instead of "+was.Replica)
	}

	if !series.current {
		notes = append(notes, fmt.Sprintf("this data is of PostgreSQL %d, and was replaced or deleted at %s",
			series.Version, exactTime(series.Ended)))
	}
	if c.Spec.Instances == 0 {
		notes = append(notes, "it was stopped, and is restored when it is started")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Spec.Slots)) {
		if c.Spec.Slots[name].Logical() {
			notes = append(notes, "logical slot "+name+" is lost; see pgctl status "+c.Name)
		}
	}

	spec := c.Spec
	spec.ExtensionWorkers = model.WorkersStopped // as in any clone; this may be a rehearsal
	if note := api.DescribeStoppedWorkers(spec); note != "" {
		notes = append(notes, note)
	}
	return notes
}

// allocationTimeout is how long virtual IPs may take after a restore has ended.
const allocationTimeout = 20 * time.Second

// Await waits for the restores of the clusters among items, and sets their Result. One that fails gets the
// outcome Failed, and does not end the wait for the others. Notes get the virtual IPs that have turned out to differ.
// The only error is that of ctx.
func Await(ctx context.Context, w wait.Waiter, items []Recovered) error {
	for n := range items {
		item := &items[n]
		if item.Kind != kindCluster || (item.Outcome != Created && item.Outcome != Exists) {
			continue
		}
		err := awaitRestore(ctx, w, item)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			item.Outcome = Failed
			item.Result = oneLine(err)
		}
	}
	return nil
}

func awaitRestore(ctx context.Context, w wait.Waiter, item *Recovered) error {
	all, err := w.Client.Operations(ctx, item.Name, client.ReadOptions{Consistent: true})
	var last model.Operation
	for _, op := range all.Operations {
		if op.Kind == model.OpClone && op.ID > last.ID {
			last = op
		}
	}
	if err != nil || last.ID == 0 {
		return err
	}

	last, err = w.Operation(ctx, last.ID)
	if !last.TookEffect() {
		return err
	}
	item.Result = last.Result
	if last.Error != nil {
		for _, detail := range last.Error.Details {
			item.Shortfalls = append(item.Shortfalls, model.Shortf(model.ShortUnknown, "%s", detail.Message))
		}
	}

	var changes []string
	w.Timeout = allocationTimeout
	w.Progress = func(string, ...any) {}
	err = w.Until(ctx, item.Name, 0, func(ctx context.Context) (bool, string, error) {
		detail, err := w.Client.Cluster(ctx, item.Name, client.ReadOptions{})
		if err != nil {
			return false, "", err
		}
		var pending bool
		changes, pending = changedVirtualIPs(item.virtualIPs, &detail.Cluster)
		return !pending, "", nil
	})

	item.Notes = append(item.Notes, changes...)
	if len(changes) > 0 {
		return nil
	}
	return err
}
