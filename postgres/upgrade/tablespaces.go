package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// separateTablespaces moves the upgraded tablespaces into the private directories of the new incarnation. pg_upgrade
// leaves them beside the old ones, which belong to the old incarnation and move or vanish with it.
func (j *job) separateTablespaces() error {
	major, err := control.MajorOf(j.dir)
	for _, link := range tablespaceLinks(j.dir) {
		err = errors.Join(err, j.separate(link, major))
	}
	return err
}

func tablespaceLinks(dataDir string) []string {
	links, _ := filepath.Glob(filepath.Join(dataDir, pgdata.TablespaceDir, "*")) // at worst, the pattern matches nothing
	return links
}

func (j *job) separate(link string, major int) error {
	shared, err := os.Readlink(link)
	if err != nil {
		return err
	}
	names, _ := fs.Glob(os.DirFS(shared), pgdata.VersionPrefix(strconv.Itoa(major))+"*") // well formed
	if len(names) != 1 {
		return fmt.Errorf("%s has %d directories for PostgreSQL %d instead of one", shared, len(names), major)
	}

	private := control.PrivateDir(control.DeclaredLocation(shared), j.Incarnation)
	if err := os.RemoveAll(private); err != nil { // of an interrupted attempt
		return err
	}
	if err := os.Mkdir(private, 0o700); err != nil {
		return err
	}

	if err := os.Rename(filepath.Join(shared, names[0]), filepath.Join(private, names[0])); err != nil {
		return err
	}
	if err := errors.Join(os.Remove(link), os.Symlink(private, link)); err != nil {
		return err
	}
	return durable.SyncDirs(shared, private, filepath.Dir(private), filepath.Dir(link))
}

// crowdedTablespaces describes those whose file system on this host has no room for a second copy. An upgrade keeps the
// old files of the standbys, and of a primary without one.
func crowdedTablespaces(ctx context.Context, conn *pgx.Conn, files userfs.Files) (obstacles []string, err error) {
	var name, location string
	var size int64
	needed := map[[2]int32]int64{}
	rows, _ := conn.Query(ctx, `select spcname::text, pg_tablespace_location(oid), pg_tablespace_size(oid)
		from pg_tablespace where oid >= 16384`)
	_, err = pgx.ForEachRow(rows, []any{&name, &location, &size}, func() error {
		space, err := files.Space(location)
		if err != nil || space.Total == 0 {
			return nil //nolint:nilerr // the daemon may lack access, and some network file systems report no size
		}

		needed[space.ID] += size + size/10
		if space.Free < needed[space.ID] {
			obstacles = append(obstacles, fmt.Sprintf("the disk of tablespace %q has %s free, and a second copy needs %s",
				name, model.FormatBytes(space.Free), model.FormatBytes(needed[space.ID])))
		}
		return nil
	})
	return obstacles, err
}
