package host

import (
	"bytes"
	"context"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/packaging"
	"github.com/pgctl/pgctl/system/selinux"
)

// policyPath has the SELinux module as it was last loaded. semodule names a module after its file.
const policyPath = "/usr/lib/pgctl/pgctl.cil"

// lacksPolicy reports whether the host has SELinux without the module of this binary.
func lacksPolicy() bool {
	if selinux.HostMode() == selinux.Disabled {
		return false
	}
	loaded, _ := os.ReadFile(policyPath) // absent before the first time
	return !bytes.Equal(loaded, packaging.SELinuxModule) || !selinux.HasModule()
}

// loadPolicy writes policyPath last, so that an interrupted step is repeated.
func loadPolicy(ctx context.Context) error {
	dir := filepath.Join(filepath.Dir(policyPath), "loading") // semodule is confined, and may not read /run
	staged := filepath.Join(dir, filepath.Base(policyPath))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := os.WriteFile(staged, packaging.SELinuxModule, 0o644); err != nil {
		return err
	}
	if err := run(ctx, "semodule", "--install", staged); err != nil {
		return err
	}
	return os.Rename(staged, policyPath)
}

func unloadPolicy(ctx context.Context) error {
	if !selinux.HasModule() {
		return nil
	}
	return run(ctx, "semodule", "--remove", "pgctl")
}
