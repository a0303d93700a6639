package archive

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/model"
)

// PostgreSQL notes beside its log what became of a file: NAME.ready is to be archived, NAME.done was, or came from
// somebody else.
const (
	readySuffix = ".ready"
	doneSuffix  = ".done"
)

// Backlog is what a primary has not archived yet.
type Backlog struct {
	From  model.LSN // everything before it was archived; 0: that cannot be said
	Files int       // that wait
	Bytes int64     // that they take, about
	Free  int64     // bytes on their file system
}

// Look finds the backlog of a data directory.
func Look(data string) (b Backlog) {
	wal := filepath.Join(data, "pg_wal")
	statuses, err := os.ReadDir(filepath.Join(wal, "archive_status")) // first: what is archived meanwhile still counts as waiting
	if err != nil {
		return b
	}
	archived := map[string]bool{}
	for _, m := range statuses {
		if name, ok := strings.CutSuffix(m.Name(), doneSuffix); ok {
			archived[name] = true
		} else if strings.HasSuffix(m.Name(), readySuffix) {
			b.Files++
		}
	}
	entries, _ := os.ReadDir(wal) // none: nothing is known
	size := int64(0)
	for _, e := range entries {
		f, err := parseName(e.Name())
		if err != nil || !f.segment || archived[f.name] {
			continue
		}
		info, err := e.Info()
		if err != nil { // used again for later log
			continue
		}
		size = info.Size()
		if at := f.start(size); b.From == 0 || at < b.From {
			b.From = at
		}
	}
	b.Bytes = int64(b.Files) * size
	var disk syscall.Statfs_t
	if syscall.Statfs(wal, &disk) == nil {
		b.Free = int64(disk.Bavail) * disk.Bsize
	}
	return b
}

// Again has a standby archive, once it leads, the log that it received: it takes that for archived, whatever its leader
// did. h is its history with the own timeline, up to the end of its log; what ends before from was archived.
func Again(data string, h model.TimelineHistory, from model.LSN) error {
	status := filepath.Join(data, "pg_wal", "archive_status")
	statuses, err := os.ReadDir(status)
	if err != nil {
		return err
	}
	for _, m := range statuses {
		name, ok := strings.CutSuffix(m.Name(), doneSuffix)
		f, err := parseName(name)
		if !ok || err != nil {
			continue
		}
		info, err := os.Stat(filepath.Join(data, "pg_wal", name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		_, known := h.EndOf(f.timeline)
		if f.history && known || f.inHistory(h, info.Size()) && f.start(info.Size())+model.LSN(info.Size()) > from {
			if err := os.Rename(filepath.Join(status, m.Name()), filepath.Join(status, name+readySuffix)); err != nil {
				return err
			}
		}
	}
	return durable.SyncDirs(status)
}
