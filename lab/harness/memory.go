package harness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// GreedyQuery is how pgctl reports the query of ExhaustMemory.
const GreedyQuery = "select length(repeat(?"

// ErrNoMemoryLimit means that this process cannot limit the memory of another.
var ErrNoMemoryLimit = errors.New("cannot create a cgroup with a memory limit")

// ExhaustMemory has the kernel's OOM killer end the backend of a TCP session on this machine. It moves the backend into
// a small cgroup, so nothing else is at risk. It fails if the backend survives.
func ExhaustMemory(ctx context.Context, conn *pgx.Conn) (err error) {
	pid, err := backendOf(conn)
	if err != nil {
		return err
	}

	root := "/sys/fs/cgroup"
	limit := "memory.max"
	swap := "memory.swap.max"
	if _, err := os.Stat(root + "/memory"); err == nil { // version 1
		root += "/memory"
		limit = "memory.limit_in_bytes"
		swap = "memory.swappiness"
	}
	group, err := os.MkdirTemp(root, "pgctl-test-")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoMemoryLimit, err)
	}
	defer func() {
		remove := func(context.Context) error { return os.Remove(group) }
		err = errors.Join(err, conn.Close(ctx), Poll(context.WithoutCancel(ctx), time.Minute, "an empty cgroup", remove))
	}()

	set := func(file, value string) error { return os.WriteFile(filepath.Join(group, file), []byte(value), 0o600) }
	_ = set(swap, "0") // the kernel may have no swap
	if err := errors.Join(set(limit, strconv.Itoa(32<<20)), set("cgroup.procs", pid)); err != nil {
		return fmt.Errorf("%w: %w", ErrNoMemoryLimit, err)
	}

	if _, err := conn.Exec(ctx, "select length(repeat('private', 30000000))"); !conn.IsClosed() {
		return errors.Join(errors.New("the backend has survived"), err)
	}
	return nil
}

// backendOf returns the PID of a session's backend, which may know itself by that of another namespace.
func backendOf(conn *pgx.Conn) (string, error) {
	_, port, err := net.SplitHostPort(conn.PgConn().Conn().LocalAddr().String())
	if err != nil {
		return "", err
	}

	processes, _ := filepath.Glob("/proc/[1-9]*") // the pattern is well formed
	for _, dir := range processes {
		title, _ := os.ReadFile(dir + "/cmdline") // it may have exited
		if !strings.HasPrefix(string(title), "postgres: ") || !strings.Contains(string(title), "("+port+")") {
			continue
		}
		status, _ := os.ReadFile(dir + "/status")
		if strings.Contains(string(status), fmt.Sprintf("\t%d\nNSpgid:", conn.PgConn().PID())) { // the end of NSpid
			return filepath.Base(dir), nil
		}
	}
	return "", fmt.Errorf("no backend has a client on port %s", port)
}
