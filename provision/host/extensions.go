package host

import (
	"context"
	"os/exec"
	"slices"
	"strings"
)

// missingPackages returns those of the named packages that are not installed.
func missingPackages(ctx context.Context, packager PackageManager, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		if packager == Dnf {
			return succeeds(ctx, "rpm", "-q", "--whatprovides", name)
		}
		status, _ := exec.CommandContext(ctx, "dpkg-query", "-f", "${db:Status-Status}", "-W", name).Output()
		return strings.HasPrefix(string(status), "installed")
	})
}

// installExtensions installs packages from the host's repositories. It removes no package to make way for them.
func installExtensions(ctx context.Context, names []string) error {
	if _, packager := distribution(); packager == Dnf {
		return run(ctx, "dnf", append([]string{"install", "-y"}, names...)...)
	}

	// Without Pattern-Only, apt-get takes an unknown name with a dot or a plus sign for a regular expression.
	args := append([]string{"--no-remove", "-o", "APT::Cmd::Pattern-Only=true"}, names...)
	err := installWithApt(ctx, args)                              // an extension may depend on another major version
	if err != nil && run(ctx, "apt-get", "update", "-q") == nil { // the package lists may be missing or outdated
		err = installWithApt(ctx, args)
	}
	return err
}
