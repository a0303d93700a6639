// Package gittest creates git repositories for tests, with the git program.
package gittest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Repository is a bare repository whose default branch is main, and a clone of it.
type Repository struct {
	Bare string // directory
	Work string // directory of the clone
	tb   testing.TB
}

// New creates an empty repository.
func New(tb testing.TB) *Repository {
	tb.Helper()
	r := &Repository{Bare: filepath.Join(tb.TempDir(), "origin.git"), Work: tb.TempDir(), tb: tb}
	r.Git("init", "-q", "-b", "main", "--bare", r.Bare)
	r.Git("init", "-q", "-b", "main")
	return r
}

// Git runs git in the clone and returns its trimmed output.
func (r *Repository) Git(args ...string) string {
	r.tb.Helper()
	cmd := exec.Command("git", append([]string{"-c", "user.name=Test", "-c", "user.email=test@example.org"}, args...)...)
	cmd.Dir = r.Work
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.tb.Fatalf("git %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// Push writes files, removes those whose content is empty, commits everything and force-pushes the current branch. It
// returns the commit.
func (r *Repository) Push(files map[string]string) string {
	r.tb.Helper()
	for name, content := range files {
		path := filepath.Join(r.Work, name)
		if err := os.RemoveAll(path); err != nil {
			r.tb.Fatal(err)
		}
		if content == "" {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			r.tb.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			r.tb.Fatal(err)
		}
	}

	r.Git("add", "-A")
	r.Git("commit", "-q", "--allow-empty", "-m", "Change")
	r.Git("push", "-q", "-f", r.Bare, "HEAD")
	return r.Git("rev-parse", "HEAD")
}
