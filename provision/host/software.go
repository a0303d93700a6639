package host

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strconv"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/system/systemd"
)

// Software has the facts that decide whether pgctl's features can work on a host. Zero values mean unknown.
type Software struct {
	Systemd      int    `json:"systemd,omitempty"`      // its version
	LacksPolicy  bool   `json:"lacksPolicy,omitempty"`  // SELinux is enabled without pgctl's current module
	TrialFailure string `json:"trialFailure,omitempty"` // why an unprivileged unit cannot run pgctl
	LacksAmcheck []int  `json:"lacksAmcheck,omitempty"` // installed major versions of PostgreSQL

	// What APT would install, if the host has none.
	OfferedMajor     int    `json:"offeredMajor,omitempty"`
	OfferedPgBouncer string `json:"offeredPgBouncer,omitempty"`
}

// examineSoftware completes f.Software. f must have the facts about PostgreSQL and PgBouncer.
func (f *Facts) examineSoftware(ctx context.Context) {
	f.Software.Systemd = systemd.Version(ctx)
	f.Software.LacksPolicy = lacksPolicy()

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
	if err := systemd.CheckVersion(has.Systemd); err != nil {
		all = append(all, err)
	}
	if has.TrialFailure != "" {
		all = append(all, unprivilegedFailure(has.TrialFailure))
	}
	if d.Witness {
		return all
	}

	if facts.CA == "" && len(has.LacksAmcheck) > 0 { // a host that is in use must still get its changes
		refuse(model.AmcheckHint, "%s lacks amcheck, without which no backup can be proven",
			describeMajors(has.LacksAmcheck))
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
