package restore

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/archive"
	"github.com/pgctl/pgctl/postgres/control"
)

// source is the repository whose backups an attempt reads, with the other one of the cluster.
type source struct {
	repository.Pair
	repository.Location
	both *jointArchive // if not nil, the WAL is read from there
}

// jointArchive is the WAL that either of two repositories has.
type jointArchive struct {
	archive.Store
	accessFile string // of the first
}

// archive returns the store from which WAL is restored.
func (s source) archive() archive.Store {
	if s.both != nil {
		return s.both
	}
	return s.Repository
}

// consultOther returns a source that reads the WAL of both repositories, since either may have got some after the store
// last heard of them. If the other cannot be read, it returns s and a note that says so.
func (s source) consultOther() (_ source, note string) {
	both, err := s.JointArchive()
	switch {
	case err == nil:
		s.both = &jointArchive{both, s.AccessFile}
	case model.CodeOf(err) != model.CodeNotFound && !errors.Is(err, fs.ErrNotExist): // which means that it has no WAL
		note = fmt.Sprintf(" (the other repository may have later commits, but cannot be read: %.300s)", model.Message(err))
	}
	return s, note
}

// swapped returns the source that reads the backups of the other repository.
func (s source) swapped() source {
	s.Repository, s.Other = s.Other, s.Repository
	s.AccessFile = control.OtherAccessFile(s.AccessFile)
	return s
}

// walOptions returns the options with which `pgctl wal get` reads the same WAL as s.archive.
func (s source) walOptions() []string {
	if s.both != nil {
		return []string{"--repository", s.both.accessFile, "--both", "--from", s.Path}
	}
	return []string{"--repository", s.AccessFile, "--from", s.Path}
}
