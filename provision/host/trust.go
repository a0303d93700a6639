package host

import (
	"context"
	"fmt"
	"os"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/packaging/pam"
)

const (
	// trialPath holds this binary for a moment. It has the file system and the label of BinaryPath.
	trialPath = BinaryPath + ".trial"
	// trustPath lists pgctl's files for fapolicyd, which lets only root run what no package has installed.
	trustPath = "/etc/fapolicyd/trust.d/pgctl"
)

// tryUnprivileged runs a binary as archive_command and the tasks will: in a unit, and not as root.
func tryUnprivileged(ctx context.Context, binary string) error {
	return run(ctx, "systemd-run", "--quiet", "--wait", "--collect", "--uid=nobody", binary, "--help")
}

// tryBeforeInstalling is tryUnprivileged for the running binary, and leaves nothing behind. With fapolicyd, the trial
// has to wait for trustFiles.
func tryBeforeInstalling(ctx context.Context) error {
	if runsFapolicyd(ctx) {
		return nil
	}

	self, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer self.Close()
	if err := replaceFile(trialPath, 0o755, self); err != nil {
		return err
	}
	defer os.Remove(trialPath)
	return tryUnprivileged(ctx, trialPath)
}

// unprivilegedFailure explains the failure of a trial.
func unprivilegedFailure(cause string) *model.Error {
	return model.Errorf(model.CodeRefused, "only root may run the binary, so nothing would be archived: %s", cause).
		WithHint("see journalctl -n 20 on the host, and allow all users to run %s", BinaryPath)
}

func runsFapolicyd(ctx context.Context) bool {
	return succeeds(ctx, "systemctl", "is-active", "--quiet", "fapolicyd.service")
}

// trustFiles makes fapolicyd trust the installed binary and PAM module, if it runs.
func trustFiles(ctx context.Context) error {
	if !runsFapolicyd(ctx) {
		return nil
	}

	list, err := trustList(BinaryPath, pam.LibraryPath)
	if err != nil {
		return err
	}
	if err := os.WriteFile(trustPath, list, 0o644); err != nil {
		return err
	}
	return run(ctx, "fapolicyd-cli", "--update")
}

// trustList describes those files that exist in the format of fapolicyd.trust(5), as of fapolicyd 1.1.7.
func trustList(paths ...string) (list []byte, err error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		sum, err := fileSum(path)
		if err != nil {
			return nil, err
		}
		list = fmt.Appendf(list, "%s %d %s\n", path, info.Size(), sum)
	}
	return list, nil
}
