package backups

import (
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/pgctl/pgctl/model"
)

// sourceGroups returns the group that can read the source's files, if its repository is a directory. postgres is the OS
// user of the clusters that have none of their own.
//
// The directory itself is asked only about an external source. The team of any other could point it at the files of a
// third cluster.
func sourceGroups(origin *model.Origin, postgres string) []uint32 {
	var stat syscall.Stat_t
	//nolint:forbidigo // takes only the group, and does not follow a link at dir
	switch dir := filepath.Join(origin.Repository.URL, origin.Clone.Cluster); {
	case !filepath.IsAbs(origin.Repository.URL) && !filepath.IsAbs(origin.Fallback.URL):
	case origin.External && syscall.Lstat(dir, &stat) == nil && stat.Gid != 0:
		return []uint32{stat.Gid}
	case origin.SourceUser == nil:
	case *origin.SourceUser != 0:
		return []uint32{uint32(*origin.SourceUser)}
	default:
		if u, err := user.Lookup(postgres); err == nil { // otherwise the job reports that it cannot read
			if gid, err := strconv.ParseUint(u.Gid, 10, 32); err == nil {
				return []uint32{uint32(gid)}
			}
		}
	}
	return nil
}
