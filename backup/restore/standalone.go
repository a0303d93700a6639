package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/postgres/wal"
)

// Extraction asks for a backup as a plain data directory, which needs neither pgctl nor the repository to start.
type Extraction struct {
	Access repository.Access
	Path   string // NAME, or NAME/UID if the repository has several clusters of that name
	Dir    string // must be empty or not exist
	// Target has the time or LSN at which recovery ends, and the ID of the backup. By default, that is the one that a
	// restore would choose, and recovery ends with the last commit in the archive.
	Target      model.Clone
	ToBackupEnd bool // recovery ends with the backup instead
	// NameRelations returns what describes the relation of a file in a data directory. Target.Salvage needs it.
	NameRelations func(dataDir string) func(file string) string
	// DisposesOfUnlogged reports whether the manifest in a backup declares the unlogged tables disposable.
	DisposesOfUnlogged func(manifest []byte) bool
}

// Extracted is the result of an Extraction.
type Extracted struct {
	Backup     model.BaseBackup `json:"backup"`
	Dir        string           `json:"dir"`
	End        model.LSN        `json:"end"`                 // at which recovery ends
	LastCommit time.Time        `json:"lastCommit,omitzero"` // omitted if there was none since the backup began
	Warnings   []string         `json:"warnings,omitempty"`
	Losses     []Loss           `json:"losses,omitempty"` // of a salvage; the WAL may bring some back

	shortfalls []model.Shortfall
}

// Shortfalls implements model.Result.
func (e Extracted) Shortfalls() []model.Shortfall { return e.shortfalls }

// Run writes the data directory, with the tablespaces inside it. PostgreSQL then recovers it and listens only on a
// socket in that directory; it runs no background worker. Run fails with model.CodeRefused if Dir is not empty. After
// model.ErrNoSpace, it leaves Dir empty.
func (x Extraction) Run(ctx context.Context, report func(datacopy.Progress)) (out Extracted, err error) {
	out.Dir, err = filepath.Abs(x.Dir)
	if err != nil {
		return out, err
	}
	entries, err := os.ReadDir(out.Dir)
	if len(entries) > 0 {
		return out, model.Errorf(model.CodeRefused, "%s is not empty", out.Dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}

	from := source{Location: repository.Location{Path: x.Path}}
	w := workspace{dir: out.Dir, report: report}.patient(ctx)
	access := x.Access.Patient(w.waiter)
	from.Repository, err = repository.OpenSeries(access, &from.Path, x.Target.Backup, "give "+x.Path+"/UID, with")
	if err != nil {
		return out, err
	}
	j := &restorer{
		workspace: w,
		criteria:  criteria{Goal: Goal{Target: x.Target}, ownWALOnly: x.ToBackupEnd},
	}
	j.Target.Cluster = from.Path

	ctx, end := j.watch(ctx)
	defer func() {
		if err = end(err); errors.Is(err, model.ErrNoSpace) {
			err = errors.Join(err, emptyDir(out.Dir))
		}
	}()

	var r route
	var files baseFiles
	restore := func(a *attempt) (err error) {
		r, err = a.prepare(ctx)
		if err != nil {
			return err
		}
		if err := r.backup.CheckUndamaged(x.Target); err != nil {
			return err
		}
		options := extractOptions{dataDir: out.Dir, keptWAL: r.walSize(), durable: true, readOnly: true}
		files, err = a.extract(ctx, r.backup, options)
		if err != nil {
			return err
		}
		return a.addWAL(ctx, r)
	}
	last := j.withFallback(ctx, from, restore)
	if err := j.lastResort(ctx, last, restore); err != nil {
		_ = emptyDir(out.Dir) // so that the command can be repeated; its failure matters more
		return out, j.findings.explain(explainExtraction(err))
	}

	out.Backup = r.backup.BaseBackup
	out.End = r.stop.End
	out.LastCommit = r.stop.LastCommit
	out.Warnings = j.warnings(r, files)
	out.shortfalls = append(j.shortfalls(), x.emptyUnlogged(r, out.Dir)...)
	out.Losses = x.named(files.losses(), out.Dir)
	return out, replayer{workspace: j.workspace, route: r, baseFiles: files}.leaveToRecover(ctx)
}

func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// emptyUnlogged returns a shortfall if the extracted backup has unlogged tables that are not disposable. No backup has
// their rows.
func (x Extraction) emptyUnlogged(r route, dataDir string) []model.Shortfall {
	files, err := datacopy.List(dataDir)
	if err != nil {
		return []model.Shortfall{model.Shortf(model.ShortUnknown, "failed to look for unlogged tables: %v", err)}
	}

	isOfTable := func(e datacopy.Extent) bool { // the init fork of an index or a sequence is never empty
		file, isRelation := pgdata.ParseRelationFile(e.Path)
		return isRelation && file.Fork == pgdata.InitFork && e.Size == 0
	}
	if !slices.ContainsFunc(files, isOfTable) {
		return nil
	}
	if text, err := r.from.Repository.Manifest(r.backup); err == nil && x.DisposesOfUnlogged(text) {
		return nil
	}
	return []model.Shortfall{model.Shortf(model.ShortMissing, "the unlogged tables are empty; no backup has their rows")}
}

// named adds the relations to losses.
func (x Extraction) named(losses []Loss, dataDir string) []Loss {
	if len(losses) == 0 {
		return nil
	}
	describe := x.NameRelations(dataDir)
	for i := range losses {
		losses[i].Relation = describe(losses[i].File)
	}
	return losses
}

// explainExtraction rewords the errors that speak of restores and their retries.
func explainExtraction(err error) error {
	if errors.Is(err, model.ErrEncryptionKey) {
		return model.AsError(err).WithHint("put every key that the cluster has had into the file of --backup-key-file")
	}
	permanent, ok := errors.AsType[*model.Error](err)
	if !ok || !permanent.Is(model.ErrPermanent) {
		return err
	}

	e := model.Errorf(permanent.Code, "%w", permanent.Unwrap()).WithReasons(model.ErrPermanent)
	e.Hint = permanent.Hint
	if errors.Is(err, archive.ErrBeyond) {
		e.Hint = "give no target to get everything that was archived"
	}
	return e
}

// warnings returns what is wrong with the backup that was chosen, and with those that were passed over for it.
func (j *restorer) warnings(r route, files baseFiles) (all []string) {
	if j.warning != "" {
		all = append(all, j.warning)
	}
	for _, f := range j.findings {
		all = append(all, "backup "+f.Backup+" is bad: "+f.Reason)
	}
	all = append(all, files.describeBadPacks()...)

	records, _ := r.from.Repository.Records() // only informs
	for _, b := range records {
		if b.Checked.Bad() && b.ID >= r.backup.ID {
			all = append(all, "backup "+b.ID+" is "+b.Checked.String())
		}
	}
	return all
}

// leaveToRecover configures p.dataDir so that PostgreSQL follows the route with the WAL in pg_wal.
func (p replayer) leaveToRecover(ctx context.Context) error {
	settings, _, err := p.sandboxSettings(ctx)
	if err != nil {
		return err
	}
	maps.Copy(settings, p.targetSettings())
	maps.Copy(settings, map[string]string{
		"unix_socket_directories":  p.dataDir,
		"hot_standby":              "off",
		"restore_command":          "false",
		"recovery_target_timeline": fmt.Sprint(p.wal.SegmentTimeline(p.stop.End - 1)),
		"min_wal_size":             "2GB",
		"max_wal_size":             "2GB",
	})

	return errors.Join(
		p.prepareEdits(p.dataDir, p.stop.Edits),
		configureRecovery(p.dataDir, settings),
		os.RemoveAll(filepath.Join(p.dataDir, NotesDir)),
		os.Chmod(p.dataDir, 0o700),
		durable.SyncFileSystems(p.dataDir),
	)
}

// addSegments writes the segments of a route with their edits to pg_wal.
func (w workspace) addSegments(ctx context.Context, r route) error {
	end := r.stop.End
	dir := filepath.Join(w.dir, "pg_wal")
	size := model.LSN(r.wal.SegmentSize)
	first := r.backup.Start - r.backup.Start%size
	m := datacopy.Meter{Report: w.report, Step: "fetching WAL", Total: int64(end - first)}
	segments := int((end - first + size - 1) / size)

	return datacopy.Each(ctx, segments, func(_ context.Context, n int) error {
		at := first + model.LSN(n)*size
		f, err := w.spool.take(r.from.Repository, r.wal.Key(at))
		if err != nil {
			return err
		}
		segment, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}

		for _, p := range r.stop.Edits.Patches[r.wal.Segment(at)] {
			copy(segment[min(p.Offset, int64(len(segment))):], p.Bytes)
		}
		m.Add(r.wal.SegmentSize)
		return durable.WriteFile(filepath.Join(dir, r.wal.Segment(at)), segment)
	})
}

// addWAL is addSegments, with the history of their timelines.
func (w workspace) addWAL(ctx context.Context, r route) error {
	if err := w.addSegments(ctx, r); err != nil {
		return err
	}

	dir := filepath.Join(w.dir, "pg_wal")
	var text []byte
	for _, s := range r.wal.History {
		if len(text) > 0 {
			name := wal.HistoryName(s.Timeline)
			if err := durable.WriteFile(filepath.Join(dir, name), text); err != nil {
				return err
			}
		}
		text = fmt.Appendf(text, "%d\t%s\textracted by pgctl\n", s.Timeline, s.End)
	}
	return nil
}
