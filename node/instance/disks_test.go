package instance

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
)

// TestDisks: an instance stays where it is, whatever its cluster wants later and whatever becomes of the pools. A new one
// goes where its cluster wants. Nothing is made elsewhere while the disk that has an instance is away.
func TestDisks(t *testing.T) {
	dir := t.TempDir()
	usual, nvme, big := filepath.Join(dir, "usual"), filepath.Join(dir, "nvme"), filepath.Join(dir, "big")
	d := Disks{usual, map[string]string{"nvme": nvme, "big": big}}
	made := func(path ...string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(path...), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	lies := func(instance, pool, want string) {
		t.Helper()
		if got, err := d.of(instance, pool); err != nil || got != want {
			t.Errorf("%s, which wants %q, lies in %s, not %s: %v", instance, pool, got, want, err)
		}
	}
	made(usual, "instances/old-0")
	made(nvme)
	lies("old-0", "nvme", usual)
	lies("shop-0", "nvme", nvme)
	lies("shop-1", "", usual)
	lies("shop-1", "gp3", usual) // a name from elsewhere, where no host has pools
	if _, err := d.of("shop-2", "big"); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("a new instance for a disk that is away: %v", err)
	}
	if names, err := d.Ready(); !slices.Equal(names, []string{"nvme"}) || err == nil || !strings.Contains(err.Error(), "is its disk mounted") {
		t.Errorf("ready: %v, %v", names, err)
	}
	made(big)
	made(big, "instances/shop-0") // of an earlier time
	lies("shop-0", "big", nvme)
	d.pools = nil
	lies("shop-0", "", nvme)
	for _, incarnation := range []string{nvme + "/instances/shop-0/aaaaaaaa", usual + "/instances/shop-1/bbbbbbbb"} {
		made(incarnation)
		if err := os.WriteFile(filepath.Join(incarnation, "state.json"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := d.incarnations("????????"); err != nil || len(found) != 2 {
		t.Errorf("lives: %v, %v", found, err)
	}
	if err := os.Rename(nvme, nvme+".away"); err != nil {
		t.Fatal(err)
	}
	if _, err := d.of("shop-0", ""); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("its disk is away: %v", err)
	}
	if err := os.Rename(nvme+".away", nvme); err != nil {
		t.Fatal(err)
	}
	d.forget(filepath.Join(nvme, "instances/shop-0"))
	lies("shop-0", "", nvme) // there is a life left
	if err := os.RemoveAll(filepath.Join(nvme, "instances/shop-0/aaaaaaaa")); err != nil {
		t.Fatal(err)
	}
	d.forget(filepath.Join(nvme, "instances/shop-0"))
	lies("shop-0", "", usual)
}

// A mount point takes in data also when its disk is away, so it is no pool.
func TestMountPointIsNoPool(t *testing.T) {
	d := Disks{pools: map[string]string{"proc": "/proc"}}
	if names, err := d.Ready(); len(names) > 0 || err == nil || !strings.Contains(err.Error(), "is where a disk is mounted") {
		t.Errorf("ready: %v, %v", names, err)
	}
}

// TestADaemonWaitsForItsDisk: an empty mount point is no lost data.
func TestADaemonWaitsForItsDisk(t *testing.T) {
	dir := t.TempDir()
	c := config.Daemon{DataDir: filepath.Join(dir, "srv", "pgctl"), Path: filepath.Join(dir, "pgctl.toml")}
	wait := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		return AwaitDisk(ctx, c, slog.New(slog.DiscardHandler))
	}
	if err := wait(); err != nil {
		t.Errorf("the first time: %v", err)
	}
	note := func(folder, disk string) {
		t.Helper()
		if err := os.WriteFile(c.Path+".disk", []byte(folder+"\n"+disk+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	note(c.DataDir, filepath.Join(dir, "srv"))
	if err := wait(); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("it does not wait for the disk: %v", err)
	}
	note("/elsewhere", filepath.Join(dir, "srv"))
	if err := wait(); err != nil {
		t.Errorf("the folder is another one now: %v", err)
	}
	c.DataDir = "/proc/pgctl" // any file system of its own
	if err := wait(); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(c.Path + ".disk"); string(text) != "/proc/pgctl\n/proc\n" {
		t.Errorf("noted: %q, %v", text, err)
	}
}
