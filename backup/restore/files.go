package restore

import (
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/pgctl/pgctl/backup/datacopy"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/reserve"
)

// extract makes pgdata equal to a backup, and returns the bytes that it had to fetch for that. See
// datacopy.Target.Finish for durable.
func (j *restorer) extract(
	ctx context.Context, b repository.Record, pgdata string, durable bool,
) (fetched int64, err error) {
	found, err := j.Extract(ctx, b, repository.ExtractOptions{
		Target:     &datacopy.Target{Dir: pgdata, Link: j.link, Seed: j.Seed, Scratch: j.partial()},
		Durable:    durable,
		Omits:      j.omits,
		CheckSpace: func(missing reserve.Need) error { return j.checkSpace(pgdata, missing) },
		Peers:      j.peers,
		ReadOnly:   j.readOnly,
		MayLose:    j.mayDoWithout,
		Filler:     j.filler(),
		Report:     j.report,
	})

	j.lost = found.Lost
	j.badPacks = found.BadPacks
	if pack := found.Unrecorded; pack != "" { // the verdict gets there by way of the store
		j.findings = append(j.findings, Finding{b.ID, pack, b.NextVerdict(unbracket(found.BadPacks[pack]))})
	}
	if len(j.lost) > 0 && j.incomplete == nil {
		j.incomplete = &incompleteBackup{id: b.ID, Pair: j.Pair, accessFile: j.AccessFile}
	}
	return found.Fetched, err
}

// describeBadPacks returns the notes on the packs that the last extraction has found bad.
func (j *restorer) describeBadPacks() []string {
	if len(j.badPacks) == 0 {
		return nil
	}
	first := slices.Min(slices.Collect(maps.Values(j.badPacks)))
	return []string{"blocks were replaced by intact copies, because " + unbracket(first)}
}

// link implements datacopy.Target.Link.
func (j *restorer) link(dir datacopy.Extent) string {
	if dir.Location != "" {
		return j.tablespaceDir(path.Base(dir.Path), dir.Location)
	}
	if dir.Path == "pg_wal" {
		return j.WALDir
	}
	return ""
}

// tablespaceDir returns where a tablespace is restored. The location itself may be in use by the source.
func (j *restorer) tablespaceDir(oid, location string) string {
	if j.Incarnation == "" { // the data is not for an instance
		return filepath.Join(j.dir, "tablespace-"+oid)
	}
	return control.PrivateDir(control.DeclaredLocation(location), j.Incarnation)
}

// checkCreatedTablespaces is CheckTablespaces for all WAL in pgdata.
func checkCreatedTablespaces(pgdata string) error {
	if err := os.MkdirAll(filepath.Join(pgdata, SpoolDir), 0o700); err != nil {
		return err
	}

	segments, _ := filepath.Glob(filepath.Join(pgdata, "pg_wal", "0*")) // well formed; sorted
	for _, segment := range segments {
		if err := CheckTablespaces(pgdata, segment); err != nil {
			return err
		}
	}
	return nil
}
