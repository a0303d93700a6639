package gitsync

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
)

// Limits on the messages of a status, in bytes. It must fit into one Raft entry.
const (
	maxMessage  = 1 << 10
	maxMessages = 64 << 10
)

// initialResults returns the results for files before anything is applied. Unchanged files keep their previous ones.
// Changed files keep the names of their objects until they are applied, so that a bad file never counts as a deletion.
func initialResults(declared []Declaration, previous []model.GitFile) (files []model.GitFile) {
	byPath := map[string]model.GitFile{}
	for _, f := range previous {
		byPath[f.Path] = f
	}

	for _, d := range declared {
		sum := sha256.Sum256(d.Data)
		path := printable(strings.ReplaceAll(d.Path, "\n", "?"))
		hash := hex.EncodeToString(sum[:12])
		f := byPath[path]
		if f.Hash != hash {
			f = model.GitFile{Path: path, Hash: hash, State: model.GitPending, Clusters: f.Clusters, Teams: f.Teams}
		}
		files = append(files, f)
	}
	return files
}

// summarize sets the state of s from those of its parts, and shortens their messages.
func summarize(s *model.GitStatus) {
	seen := map[model.GitState]bool{}
	budget := maxMessages
	note := func(state model.GitState, message *string) {
		seen[state] = true
		*message = printable(*message)
		if len(*message) > budget {
			*message = ""
		}
		if state == model.GitSynced && budget < maxMessages/2 { // leave room for errors
			*message = ""
		}
		budget -= len(*message)
	}

	for i := range s.Files {
		note(s.Files[i].State, &s.Files[i].Message)
	}
	for i := range s.Orphans {
		note(s.Orphans[i].State, &s.Orphans[i].Message)
	}

	s.State = model.GitSynced
	for _, state := range []model.GitState{model.GitDrifted, model.GitWaiting, model.GitPending, model.GitFailed} {
		if seen[state] {
			s.State = state
		}
	}
}

// printable makes text from a repository or its server safe for a terminal, and limits it to about maxMessage bytes.
func printable(text string) string {
	if len(text) > maxMessage {
		text = text[:maxMessage] + "..."
	}
	return untrusted.Escape(text)
}
