package control

import (
	"path/filepath"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/pgdata"
)

// maxTablespaces bounds the work that a cluster can cause with links.
const maxTablespaces = 64

// TablespaceDirs returns the directories with the instance's files in its first 64 tablespaces. It leaves out those
// that it cannot read, and those inside the data directory.
func (h *Handle) TablespaceDirs() (dirs []string) {
	links, _ := h.Files().ReadDir(h.file(pgdata.TablespaceDir)) // missing until there is data
	for _, link := range links[:min(len(links), maxTablespaces)] {
		location, err := h.Files().Readlink(filepath.Join(h.file(pgdata.TablespaceDir), link.Name()))
		if err != nil || !filepath.IsAbs(location) {
			continue
		}

		t := tablespace{access: h.Files(), prefix: pgdata.VersionPrefix(strconv.Itoa(h.Version.Major))}
		dir := t.filesIn(location)
		if dir != "" {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// UseOf returns why a file exists. path is relative to Dir.
func UseOf(path string) model.UseKind {
	top, rest, _ := strings.Cut(path, "/")
	switch {
	case top == "pgdata" && strings.HasPrefix(rest, "pg_wal/"):
		return model.UseWAL
	case top == "pgdata" && strings.HasPrefix(rest, "base/"+pgdata.TemporaryDirName+"/"):
		return model.UseTemporary
	case top == "pgdata", top == "pgdata.new", top == "tls", rest == "":
		return model.UseData
	case top == "log":
		return model.UseLogs
	case strings.HasPrefix(top, OutboxPrefix):
		return model.UseUnarchivedWAL
	case top == divergedDir, strings.HasPrefix(top, "pgdata."):
		return model.UseSetAside
	}
	return model.UseJobs
}
