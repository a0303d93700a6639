package host

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// oldestSystemd is the first version with OOMPolicy, which every instance's unit sets.
const oldestSystemd = 243

// Software has the facts that decide whether pgctl's features can work on a host. Zero values mean unknown.
type Software struct {
	Systemd          int   `json:"systemd,omitempty"` // its version
	SELinuxEnforcing bool  `json:"selinuxEnforcing,omitempty"`
	LacksAmcheck     []int `json:"lacksAmcheck,omitempty"` // installed major versions of PostgreSQL

	// What APT would install, if the host has none.
	OfferedMajor     int    `json:"offeredMajor,omitempty"`
	OfferedPgBouncer string `json:"offeredPgBouncer,omitempty"`
}

// examineSoftware completes f.Software. f must have the facts about PostgreSQL and PgBouncer.
func (f *Facts) examineSoftware(ctx context.Context) {
	version, _ := exec.CommandContext(ctx, "systemctl", "--version").Output() // "systemd 252 (252.39-1)"
	f.Software.Systemd = firstNumber(string(version))

	mode, _ := os.ReadFile("/sys/fs/selinux/enforce") // absent without SELinux
	f.Software.SELinuxEnforcing = strings.TrimSpace(string(mode)) == "1"

	if f.Packager == Apt && len(f.Majors) == 0 {
		f.Software.OfferedMajor = firstNumber(aptCandidate(ctx, "postgresql"))
	}
	if f.Packager == Apt && f.LacksPgBouncer {
		f.Software.OfferedPgBouncer = aptCandidate(ctx, "pgbouncer")
	}
}

var (
	numberPattern    = regexp.MustCompile(`\d+`)
	candidatePattern = regexp.MustCompile(`Candidate: (?:\d+:)?([\d.]+)`)
)

// firstNumber returns 0 if text has none.
func firstNumber(text string) int {
	n, _ := strconv.Atoi(numberPattern.FindString(text))
	return n
}

// aptCandidate returns the upstream version of a package in APT's present lists, or "".
func aptCandidate(ctx context.Context, name string) string {
	policy := exec.CommandContext(ctx, "apt-cache", "policy", name)
	policy.Env = append(os.Environ(), "LC_ALL=C")
	out, _ := policy.Output() // the installation will say what is wrong
	if match := candidatePattern.FindSubmatch(out); match != nil {
		return string(match[1])
	}
	return ""
}

// checkSoftware returns what keeps instances, backups or poolers from working with the software that the host has or
// would get.
func (d *DesiredState) checkSoftware(facts *Facts) (all []*model.Error) {
	refuse := func(hint, format string, args ...any) {
		all = append(all, model.Errorf(model.CodeRefused, format, args...).WithHint("%s", hint))
	}

	has := facts.Software
	if has.Systemd != 0 && has.Systemd < oldestSystemd {
		refuse("use a later release of the operating system",
			"the host has systemd %d, and pgctl needs %d or later", has.Systemd, oldestSystemd)
	}
	if d.Witness {
		return all
	}

	if facts.CA == "" { // a host that is in use must still get its changes
		if has.SELinuxEnforcing {
			refuse("run setenforce 0, and set SELINUX=permissive in /etc/selinux/config",
				"SELinux is enforcing, and pgctl has no policy that lets it archive and back up")
		}
		if len(has.LacksAmcheck) > 0 {
			refuse(model.AmcheckHint, "%s lacks amcheck, without which no backup can be proven",
				describeMajors(has.LacksAmcheck))
		}
	}

	if len(d.Packages) > 0 || (d.PGDG && !facts.PGDG) { // the offers do not apply
		return all
	}
	if len(d.Majors) == 0 && has.OfferedMajor != 0 && has.OfferedMajor < config.OldestMajor {
		refuse(otherVersionsHint, "%s offers PostgreSQL %d, and pgctl needs %d or later",
			facts.OS, has.OfferedMajor, config.OldestMajor)
	}
	if model.IsPgBouncerTooOld(has.OfferedPgBouncer) {
		refuse(otherVersionsHint, "%s offers PgBouncer %s, and pgctl needs %s or later",
			facts.OS, has.OfferedPgBouncer, model.OldestPgBouncer)
	}
	return all
}

// tryUnprivileged runs the installed binary as archive_command and the tasks will: in a unit, and not as root. Only
// root may run it where fapolicyd does not trust it.
func tryUnprivileged(ctx context.Context) error {
	err := run(ctx, "systemd-run", "--quiet", "--wait", "--collect", "--uid="+postgresUser, BinaryPath, "--help")
	if err != nil {
		return model.Errorf(model.CodeRefused, "the user %s cannot run %s, so nothing would be archived: %w",
			postgresUser, BinaryPath, err).
			WithHint("with fapolicyd, run fapolicyd-cli --file add %s, and fapolicyd-cli --update", BinaryPath)
	}
	return nil
}
