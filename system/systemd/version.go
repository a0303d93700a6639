package systemd

import (
	"context"
	"fmt"
	"os/exec"

	"github.com/pgctl/pgctl/model"
)

// oldestVersion is the first with OOMPolicy, which every instance's unit sets.
const oldestVersion = 243

// Version returns that of the host's systemd, or 0 if it is unknown.
func Version(ctx context.Context) (version int) {
	text, _ := exec.CommandContext(ctx, "systemctl", "--version").Output() // "systemd 252 (252.39-1)"
	_, _ = fmt.Sscanf(string(text), "systemd %d", &version)
	return version
}

// CheckVersion returns CodeRefused if a result of Version is too old for pgctl, and otherwise nil.
func CheckVersion(version int) *model.Error {
	if version == 0 || version >= oldestVersion {
		return nil
	}
	return model.Errorf(model.CodeRefused, "the host has systemd %d, and pgctl needs %d or later", version, oldestVersion).
		WithHint("use a later release of the operating system")
}
