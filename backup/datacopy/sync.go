package datacopy

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
)

// SyncAll makes the directories and all below them survive a power loss. It follows no links below them. Unlike
// syncfs(2), it does not wait for the writes of other instances on the same disks.
//
// After a failure other than that of ctx, the page cache may show bytes that are not on the disk, and a second call
// would succeed. So the files must be deleted.
func SyncAll(ctx context.Context, dirs []string) error {
	var files, directories []string
	for _, dir := range dirs {
		directories = append(directories, filepath.Dir(dir))
		err := filepath.WalkDir(dir+"/", func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
			case entry.IsDir():
				directories = append(directories, name)
			case entry.Type().IsRegular():
				files = append(files, name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}

	// Calls that wait at the same time share a commit of the journal, and a flush of the disk.
	return EachRequest(ctx, len(files)+len(directories), func(_ context.Context, n int) error {
		if n >= len(files) {
			err := durable.SyncDirs(directories[n-len(files)])
			if errors.Is(err, syscall.EACCES) { // a parent that the job can neither list nor have changed
				return nil
			}
			return err
		}

		f, err := os.Open(files[n])
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
