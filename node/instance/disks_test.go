package instance

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/system/volume"
)

// A new instance is placed in its cluster's pool and stays there when the spec or the pools change. It is not
// recreated elsewhere while its disk is missing.
func TestDisks(t *testing.T) {
	dir := t.TempDir()
	usual := filepath.Join(dir, "usual")
	nvme := filepath.Join(dir, "nvme")
	big := filepath.Join(dir, "big")
	d := Disks{usual, map[string]volume.Pool{"nvme": {Path: nvme}, "big": {Path: big}}}
	mkdir := func(path ...string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(path...), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	checkRoot := func(instance, pool, want string) {
		t.Helper()
		if got, _, err := d.place(instance, &model.Cluster{Spec: model.ClusterSpec{Pool: pool}}); err != nil || got != want {
			t.Errorf("place(%s, %q) = %s, want %s: %v", instance, pool, got, want, err)
		}
	}
	mkdir(usual, "instances/old-0")
	mkdir(nvme)
	checkRoot("old-0", "nvme", usual)
	checkRoot("shop-0", "nvme", nvme)
	checkRoot("shop-1", "", usual)
	checkRoot("shop-1", "gp3", usual) // a pool that this host does not have
	inBig := &model.Cluster{Spec: model.ClusterSpec{Pool: "big"}}
	if _, _, err := d.place("shop-2", inBig); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("new instance on a missing disk: %v", err)
	}
	names, err := d.Ready()
	if !slices.Equal(names, []string{"nvme"}) || err == nil || !strings.Contains(err.Error(), "mount its disk") {
		t.Errorf("ready: %v, %v", names, err)
	}
	mkdir(big)
	mkdir(big, "instances/shop-0") // a leftover
	checkRoot("shop-0", "big", nvme)
	d.pools = nil
	checkRoot("shop-0", "", nvme)
	for _, incarnation := range []string{nvme + "/instances/shop-0/aaaaaaaa", usual + "/instances/shop-1/bbbbbbbb"} {
		mkdir(incarnation)
		if err := os.WriteFile(filepath.Join(incarnation, "state.json"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := d.findStateFiles("????????"); err != nil || len(found) != 2 {
		t.Errorf("findStateFiles() = %v, %v", found, err)
	}
	if err := os.Rename(nvme, nvme+".away"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := d.rootsOf("shop-0"); model.CodeOf(err) != model.CodeUnavailable {
		t.Errorf("existing instance on a missing disk: %v", err)
	}
	if err := os.Rename(nvme+".away", nvme); err != nil {
		t.Fatal(err)
	}
	d.RemoveIfEmpty(filepath.Join(nvme, "instances/shop-0"))
	checkRoot("shop-0", "", nvme) // one incarnation remains
	if err := os.RemoveAll(filepath.Join(nvme, "instances/shop-0/aaaaaaaa")); err != nil {
		t.Fatal(err)
	}
	d.RemoveIfEmpty(filepath.Join(nvme, "instances/shop-0"))
	checkRoot("shop-0", "", usual)
}

// A mount point is writable even when its disk is missing, so it cannot be a pool.
func TestMountPointIsRejectedAsPool(t *testing.T) {
	d := Disks{pools: map[string]volume.Pool{"proc": {Path: "/proc"}}}
	names, err := d.Ready()
	if len(names) > 0 || err == nil || !strings.Contains(err.Error(), "is a mount point") {
		t.Errorf("ready: %v, %v", names, err)
	}
}

// An empty mount point must not be mistaken for lost data.
func TestCheckMounted(t *testing.T) {
	dir := t.TempDir()
	c := config.Daemon{DataDir: filepath.Join(dir, "srv", "pgctl"), Path: filepath.Join(dir, "pgctl.toml")}
	check := func() error { return CheckMounted(c, slog.New(slog.DiscardHandler)) }
	if err := check(); err != nil {
		t.Errorf("the first time: %v", err)
	}
	record := func(dataDir, disk string) {
		t.Helper()
		if err := os.WriteFile(c.Path+".disk", []byte(dataDir+"\n"+disk+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	record(c.DataDir, filepath.Join(dir, "srv"))
	if err := check(); err == nil {
		t.Error("an empty mount point was accepted")
	}
	record("/elsewhere", filepath.Join(dir, "srv"))
	if err := check(); err != nil {
		t.Errorf("after data_dir changed: %v", err)
	}
	c.DataDir = "/proc/pgctl" // any file system of its own
	if err := check(); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(c.Path + ".disk"); string(text) != "/proc/pgctl\n/proc\n" {
		t.Errorf("recorded %q, %v", text, err)
	}
}

// A release leaves the directory and the links of an instance behind. They must not decide where an adoption puts it.
func TestAdoptionIgnoresTheRootsOfAnEarlierInstance(t *testing.T) {
	usual := t.TempDir()
	nvme := t.TempDir()
	wal := t.TempDir()
	d := Disks{usual, map[string]volume.Pool{"nvme": {Path: nvme}}}
	place := func(c model.Cluster, wantData, wantWAL string) {
		t.Helper()
		if data, wal, err := d.place("shop-0", &c); err != nil || data != wantData || wal != wantWAL {
			t.Errorf("got %q and %q, want %q and %q: %v", data, wal, wantData, wantWAL, err)
		}
	}
	starting := model.Status{OwnerChange: &model.OwnerChange{Step: model.StepStart}}

	place(model.Cluster{Spec: model.ClusterSpec{Pool: "nvme", WALDirectory: wal}}, nvme, wal)
	place(model.Cluster{}, nvme, wal)
	place(model.Cluster{Status: starting}, usual, "")
	place(model.Cluster{Spec: model.ClusterSpec{WALDirectory: wal}, Status: starting}, usual, wal)
}
