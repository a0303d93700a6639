package backend

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// checkHosts compares what wanted needs with the inventories of the hosts that run or would run it. current is nil for
// a new cluster.
func checkHosts(state *fsm.State, current, wanted *model.Cluster) (refused []*model.Error, warnings []string) {
	limits := state.TeamLimits(wanted.Team)
	var hosts []*model.Host
	for i := range state.Instances(wanted.Name) {
		if h, ok := state.Host(i.Host); ok && i.Desired != model.DesiredRemoved {
			hosts = append(hosts, &h)
		}
	}
	var unchanged []placement.Requirement // must not block other changes
	if current != nil {
		unchanged = placement.Requirements(current.Spec)
	}

	if current == nil || wanted.Spec.Instances > current.Spec.Instances {
		plan, err := place(state, limits, wanted)
		if unlimited, _ := place(state, model.TeamLimits{}, wanted); len(unlimited.Add) > len(plan.Add) {
			return []*model.Error{model.Errorf(model.CodeRefused, "%s", asModelError(model.CodeRefused, err).Message).
				At("spec.numberOfInstances").WithHint("an admin can change the setting team_limits")}, nil
		}

		undemanding := *wanted
		undemanding.Spec.InitDB = nil
		undemanding.Spec.Parameters = nil
		undemanding.Spec.HBA = nil
		undemanding.Spec.AddedHBA = nil
		undemanding.Spec.PreparedDatabases = nil
		undemanding.Spec.DatabaseOptions = nil
		undemanding.Spec.RoleOptions = nil
		undemanding.Spec.Slots = nil
		if possible, _ := place(state, limits, &undemanding); len(possible.Add) > len(plan.Add) {
			plan = possible
			unchanged = nil
		} else if err != nil { // only a warning: hosts may be added later
			warnings = append(warnings, err.Error())
		}

		for _, a := range plan.Add {
			if h, ok := state.Host(a.Host); ok {
				hosts = append(hosts, &h)
			}
		}
		warnings = append(warnings, missingExtensions(hosts, wanted.Spec.Version)...)
	}

	for _, r := range placement.Requirements(wanted.Spec) {
		var lacking []string
		for _, h := range hosts {
			if slices.Contains(placement.Unmet(wanted.Spec, h), r) {
				lacking = append(lacking, h.Name)
			}
		}
		if len(lacking) == 0 {
			continue
		}

		slices.Sort(lacking)
		message := fmt.Sprintf("%s %s is not installed on %s", r.Kind, r.Name, strings.Join(lacking, ", "))
		if slices.Contains(unchanged, r) {
			warnings = append(warnings, r.Field+": "+message)
			continue
		}
		refused = append(refused, model.Errorf(model.CodeRefused, "%s", message).At(r.Field).
			WithHint("%s", remedy(r, hosts, wanted.Spec.Version)))
	}

	if problem := checkSharedBuffers(hosts, current, wanted); problem != nil {
		refused = append(refused, problem)
	}
	warnings = append(warnings, checkPrimaryDataCenter(hosts, wanted)...)
	warnings = append(warnings, model.BugWarnings(hosts, wanted.Spec.Version)...)
	if problem := checkPgBouncer(hosts, wanted); problem != nil && current != nil && current.Spec.Pooler.Enabled() {
		warnings = append(warnings, problem.Message)
	} else if problem != nil {
		refused = append(refused, problem)
	}
	return refused, warnings
}

// checkPrimaryDataCenter warns if none of the hosts of c is in the data center that it prefers.
func checkPrimaryDataCenter(hosts []*model.Host, c *model.Cluster) (warnings []string) {
	center := c.Spec.Placement.PrimaryDataCenter
	if center == "" || slices.ContainsFunc(hosts, func(h *model.Host) bool { return h.DataCenter == center }) {
		return nil
	}
	return []string{"spec.pgctl.placement.primaryDataCenter has no effect: no instance is in data center " + center}
}

// checkPgBouncer returns an error if c has a pooler and one of its hosts lacks PgBouncer. Any of them can come to run
// one when an instance is removed.
func checkPgBouncer(hosts []*model.Host, c *model.Cluster) *model.Error {
	var lacking []string
	for _, h := range hosts {
		if c.Spec.Pooler.Enabled() && (h.PgBouncer == "" || model.IsPgBouncerTooOld(h.PgBouncer)) {
			lacking = append(lacking, h.Name)
		}
	}
	if len(lacking) == 0 {
		return nil
	}

	slices.Sort(lacking)
	return model.Errorf(model.CodeRefused, "PgBouncer is not installed on %s", strings.Join(lacking, ", ")).
		At("spec.enableConnectionPooler").
		WithHint("run pgctl up, or install the package pgbouncer, in version %s or later", model.OldestPgBouncer)
}

// remedy tells how to meet r. hosts must not be empty.
func remedy(r placement.Requirement, hosts []*model.Host, major int) string {
	if r.Kind == placement.Support {
		return "install a PostgreSQL built with --with-pam, such as the distribution's, or remove the pam lines"
	}
	if r.Kind != placement.Locale {
		postgres, _ := hosts[0].Installation(major)
		if near := model.Nearest(r.Name, r.Installed(postgres)); near != "" && near != r.Name {
			return "did you mean " + near + "?"
		}
		return fmt.Sprintf("install its package for PostgreSQL %d, then apply again", major)
	}
	if model.NormalizeLocale(r.Name) == model.NormalizeLocale(model.DefaultLocale) {
		return "run pgctl up, or as root on each host: localedef -i en_US -f UTF-8 " + model.DefaultLocale
	}
	return "enable it in /etc/locale.gen and run locale-gen (Debian), or install its glibc-langpack package (RHEL)"
}

// missingExtensions warns of extensions that only some of the hosts have. One that is created on the primary would
// stop working after a failover.
func missingExtensions(hosts []*model.Host, major int) (warnings []string) {
	all := map[string]bool{}
	for _, h := range hosts {
		postgres, _ := h.Installation(major)
		for _, name := range postgres.Extensions {
			all[name] = true
		}
	}

	for _, h := range hosts {
		postgres, _ := h.Installation(major)
		missing := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
			return postgres.Extensions == nil || slices.Contains(postgres.Extensions, name)
		})
		if len(missing) > 0 {
			warnings = append(warnings, fmt.Sprintf("%s lacks extensions that the cluster's other hosts have: %s",
				h.Name, strings.Join(missing, ", ")))
		}
	}
	return warnings
}

// place returns the placement of a cluster's missing instances if all hosts are alive and have room.
func place(state *fsm.State, limits model.TeamLimits, cluster *model.Cluster) (placement.Plan, error) {
	request := placement.Request{Cluster: *cluster, Limits: limits}
	request.Instances = slices.Collect(state.Instances(cluster.Name))
	var rooms map[string]placement.Room
	if cluster.Spec.ChoosesPorts() { // adding them up is slow in a large installation
		rooms = state.Rooms()
	}

	for h := range state.Hosts() {
		if owner := cluster.Status.FormerOwner; owner != nil && len(request.Instances) == 0 { // an adoption
			if !slices.ContainsFunc(owner.Members, func(m model.Member) bool { return m.Host == h.Name }) {
				continue
			}
			h.ForeignPorts = nil // the member gives its own up
		}

		room := placement.Room{Ports: rooms[h.Name].Ports}
		load := len(slices.Collect(state.InstancesOf(h.Name)))
		request.Hosts = append(request.Hosts, placement.Host{Host: h, Alive: true, Instances: load, Room: room})
	}
	return placement.Place(request)
}
