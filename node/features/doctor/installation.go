package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/model/voters"
	"github.com/pgctl/pgctl/node/features/kits"
	"github.com/pgctl/pgctl/node/health"
)

// view is the input of the checks, which do no I/O.
type view struct {
	now       time.Time
	hosts     []model.Host
	servers   []voters.Host // that vote
	evacuated string        // see placement.EvacuatedDataCenter
	clusters  []cluster
	alerting  alerting

	failedTrials []api.Check

	repository    model.Repository  // the default
	defaults      model.ClusterSpec // see defaults.Offered
	freeAddresses map[string]int    // see defaults.FreeAddresses
	hasZone       bool              // clusters have DNS names

	snapshots    model.Repository
	installation api.InstallationStatus
	kit          model.KitState
}

var unchecked = []string{
	"that the repository, and a copy of the recovery kit with its passphrase, would outlast the hosts",
	"that the clients' networks have a route to the hosts, and that no firewall is in the way",
	"that somebody reads the alerts, and learns of a lost Raft quorum, which no webhook can report",
}

func (v *view) review() api.Checkup {
	out := api.Checkup{Unchecked: unchecked}
	for _, c := range []struct {
		name  string
		check func() api.Check
	}{
		{"servers", v.checkServers},
		{"hosts", v.checkHosts},
		{"default-backups", v.checkRepository},
		{"default-networks", v.checkNetworks},
		{"default-address", v.checkAddress},
		{"default-tuning", v.checkTuning},
		{"snapshots", v.checkSnapshots},
		{"recovery-kit", v.checkKit},
	} {
		result := c.check()
		result.Name = c.name
		out.Checks = append(out.Checks, result)
	}

	if v.evacuated != "" {
		out.Checks = append(out.Checks, api.Check{
			Name: "evacuation", Message: "primaries avoid data center " + v.evacuated,
			Fix: "when it is fit again, run pgctl host rebalance --end-evacuation",
		})
	}
	out.Checks = append(out.Checks, v.reviewSoftware()...)
	out.Checks = append(out.Checks, v.reviewProblems()...)

	production, exempt := v.productionClusters()
	out.Checks = slices.Concat(out.Checks, v.alerting.review(production), v.reviewClusters(production),
		v.reviewSharedUser())
	out.Exempt = exempt
	out.Ready = !slices.ContainsFunc(out.Checks, func(c api.Check) bool { return !c.Passed })
	return out
}

func pass(format string, args ...any) api.Check {
	return api.Check{Passed: true, Message: fmt.Sprintf(format, args...)}
}

func fail(message, fix string) api.Check { return api.Check{Message: message, Fix: fix} }

// reviewProblems returns a failed check for each problem of the installation that no other check reports.
func (v *view) reviewProblems() (checks []api.Check) {
	for _, p := range v.installation.Problems {
		if !health.AffectsFailover(p) && !kits.Reports(p.Code) {
			c := failFor(p)
			c.Name = string(p.Code)
			checks = append(checks, c)
		}
	}
	return checks
}

func failFor(p api.Problem) api.Check {
	return fail(strings.TrimSuffix(p.Message+": "+p.Reason, ": "), p.Hint)
}

// viaUp returns the fix for something that hosts.yaml can name.
func viaUp(field string) string { return "add " + field + " to hosts.yaml, and run pgctl up" }

func (v *view) checkServers() api.Check {
	if len(v.servers) < 3 {
		return fail(fmt.Sprintf("failover needs 3 Raft servers to survive the loss of one, but there are %d",
			len(v.servers)), "add hosts with pgctl host add; see pgctl system raft list")
	}
	if problem, fix := voters.Advice(v.servers); problem != "" {
		return fail(problem, fix)
	}

	if at := slices.IndexFunc(v.installation.Problems, health.AffectsFailover); at >= 0 {
		return failFor(v.installation.Problems[at])
	}
	return pass("%d Raft servers respond", len(v.servers))
}

func (v *view) checkHosts() api.Check {
	for _, h := range v.hosts {
		switch {
		case h.Unguarded:
			return fail("the guard is not running on host "+h.Name+", so nothing stops a primary there if the daemon hangs",
				"on that host: systemctl enable pgctl-guard && systemctl restart pgctl-guard")
		case len(h.ClosedPAM) > 0:
			return fail("PostgreSQL cannot read the PAM module on host "+h.Name+", so logins with a token fail there",
				"run pgctl up, or on that host: chmod go+rX "+strings.Join(h.ClosedPAM, " "))
		case h.Version != v.hosts[0].Version:
			return fail("the hosts run different versions of pgctl", "run pgctl system upgrade")
		}
	}
	if len(v.hosts) == 1 {
		return pass("the only host is set up")
	}
	return pass("%d hosts are set up, and run the same version of pgctl", len(v.hosts))
}

func (v *view) checkRepository() api.Check {
	switch {
	case !(model.Backup{Repository: v.repository}).Enabled():
		return fail("new clusters get no backups", viaUp("backups.repository"))
	case v.defaults.Backup.VerifySchedule == "":
		return fail("new clusters get no restore drills", "run pgctl system setting set "+settings.DefaultVerifySchedule+
			` "0 5 * * 0"`)
	}
	return pass("new clusters are backed up to %s, with drills at %q", v.repository.URL, v.defaults.Backup.VerifySchedule)
}

func (v *view) checkNetworks() api.Check {
	if len(v.defaults.SourceRanges) == 0 {
		return fail("new clusters admit no clients from other machines", viaUp("clientNetworks"))
	}
	return pass("new clusters admit clients from %s", strings.Join(v.defaults.SourceRanges, ", "))
}

func (v *view) checkAddress() api.Check {
	const moreAddresses = "add a range in that subnet to virtualIPs in hosts.yaml, and run pgctl up"
	if len(v.defaults.VirtualIPs) == 0 && v.hasZone {
		return pass("new clusters get a DNS name")
	}
	if len(v.defaults.VirtualIPs) == 0 && len(v.freeAddresses) > 0 { // pgctl up would leave the setting as it is
		return fail("new clusters get no virtual IP", "run pgctl system setting set "+settings.DefaultVirtualIP+" true")
	}
	if len(v.freeAddresses) == 0 {
		return fail("new clusters get no address that follows the primary",
			viaUp("virtualIPs (or dns.zone, where addresses cannot move)"))
	}

	for _, h := range v.hosts {
		hasPool := func(subnet string) bool {
			_, ok := v.freeAddresses[subnet]
			return ok
		}
		if !h.Drained && !h.Witness && !slices.ContainsFunc(h.Subnets, hasPool) {
			return fail("no pool of virtual IPs is in a subnet of host "+h.Name, moreAddresses)
		}
	}
	for _, subnet := range slices.Sorted(maps.Keys(v.freeAddresses)) {
		if v.freeAddresses[subnet] <= 0 {
			return fail("no virtual IP is left in "+subnet, moreAddresses)
		}
	}
	return pass("new clusters get a virtual IP; %d are left", slices.Min(slices.Collect(maps.Values(v.freeAddresses))))
}

func (v *view) checkTuning() api.Check {
	if v.defaults.TuningProfile == "" {
		return fail("new clusters are not tuned", "run pgctl system setting set "+settings.DefaultTuningProfile+" mixed")
	}
	return pass("new clusters are tuned for %s use, and for %s of memory unless they name theirs",
		v.defaults.TuningProfile, model.FormatBytes(v.defaults.Resources.MemoryRequest))
}

func (v *view) checkSnapshots() api.Check {
	if v.snapshots.URL == "" {
		return fail("the installation's clusters, passwords and keys are saved nowhere", viaUp("backups.repository"))
	}

	unrelated := func(p api.Problem) bool { return !kits.Reports(p.Code) || p.Code == kits.CodeKitUnusable }
	problems := slices.DeleteFunc(slices.Clone(v.installation.Problems), unrelated)
	switch {
	case len(problems) > 0:
		return failFor(problems[0])
	case v.installation.LastSnapshot.IsZero() && len(v.clusters) == 0:
		return fail("no snapshot has been saved, because there is no cluster", "create one with pgctl apply -f FILE")
	case v.installation.LastSnapshot.IsZero():
		return fail("no snapshot has been saved yet", "wait a few seconds; if that persists, see pgctl events")
	}
	return pass("%s", v.installation.Snapshots)
}

func (v *view) checkKit() api.Check {
	const fix = "run pgctl system kit FILE, and keep that file outside the installation"
	switch {
	case v.kit.Written.IsZero():
		return fail("no recovery kit has been written", fix)
	case len(v.kit.Lacks) > 0:
		return fail("the recovery kit lacks "+strings.Join(v.kit.Lacks, ", "), fix)
	}
	return pass("the one written at %s is up to date", v.kit.Written.UTC().Format(time.RFC3339))
}
