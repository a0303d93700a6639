// Package released takes earlier builds and their documentation from the history of the repository, for the tests of
// the promises in docs/reference/compatibility.md. It must run inside a clone.
package released

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// Commit is the full hash of an earlier commit.
type Commit string

const (
	// First is the build from which on the promises hold.
	First Commit = "f36b1280bb04b62d7a9b98fd3bb2b269ae8578f3"
	// StoreFormat4 is a build from before First. It cannot be upgraded, but its kit and backups can be recovered.
	StoreFormat4 Commit = "0604d13939a655883c8b63adf6e42df87058eee4"
)

// ErrNoHistory means that the repository lacks a commit, as a shallow clone or an unpacked archive does.
var ErrNoHistory = errors.New("the history of the repository is incomplete")

// String returns the short hash, which is also the version that the commit's binary reports.
func (c Commit) String() string { return string(c[:8]) }

// Sources returns a cached directory with the files of c, which must not be changed. It fails with ErrNoHistory, or
// with the output of git or tar.
func (c Commit) Sources(ctx context.Context) (string, error) {
	return c.cached("sources", func(dir string) error {
		if err := run(ctx, "", "git", "cat-file", "-e", string(c)); err != nil {
			return fmt.Errorf("%w: it lacks %s: %w", ErrNoHistory, c, err)
		}

		// In a subdirectory, git would archive only that.
		const extract = `git -C "$(git rev-parse --show-toplevel)" archive -o "$1.tar" "$0" &&
			mkdir "$1" && tar -xf "$1.tar" -C "$1"`
		return run(ctx, "", "sh", "-c", extract, string(c), dir)
	})
}

// Binary returns the path of a cached pgctl that was built from c. The first call may download Go modules. It fails as
// Sources does, or with the output of the compiler.
func (c Commit) Binary(ctx context.Context) (string, error) {
	return c.cached("pgctl", func(binary string) error {
		sources, err := c.Sources(ctx)
		if err != nil {
			return err
		}
		return run(ctx, sources, "env", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-trimpath",
			"-ldflags", "-s -w -X main.release="+c.String(), "-o", binary, "./cmd/pgctl")
	})
}

// DownloadModules lets a later call of Binary work without a network. It fails as Sources does, or with the output of
// the go command.
func (c Commit) DownloadModules(ctx context.Context) error {
	sources, err := c.Sources(ctx)
	if err != nil {
		return err
	}
	return run(ctx, sources, "go", "list", "-deps", "./cmd/pgctl")
}

// Require returns the result of a Commit's Sources or Binary. It skips the test if the history lacks the commit, and
// fails it for any other error.
func Require(t testing.TB, get func(context.Context) (string, error)) string {
	t.Helper()
	path, err := get(t.Context())
	if errors.Is(err, ErrNoHistory) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// cached returns the path of a file or directory in the user's cache. If it is missing, create makes it at another
// path, so that no process sees a part of it.
func (c Commit) cached(name string, create func(path string) error) (string, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, "pgctl/released", c.String())
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	work, err := os.MkdirTemp(dir, ".work-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)

	made := filepath.Join(work, name)
	if err := create(made); err != nil {
		return "", err
	}
	err = os.Rename(made, path)
	if errors.Is(err, os.ErrExist) { // another process was faster
		return path, nil
	}
	return path, err
}

// run runs a program in dir, or in the working directory if that is "". The error includes its output.
func run(ctx context.Context, dir, program string, args ...string) error {
	c := exec.CommandContext(ctx, program, args...)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}
