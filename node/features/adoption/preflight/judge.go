package preflight

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
)

// A judgement turns the facts about the members into a Result. It is pure.
type judgement struct {
	request api.AdoptionRequest
	members []*member // at least one; result puts the primary first
	Result
}

func add(list *[]string, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
}

func (j *judgement) refuse(format string, args ...any) { add(&j.Plan.Refusals, format, args...) }

func (j *judgement) warn(format string, args ...any) { add(&j.Plan.Warnings, format, args...) }

func (j *judgement) risk(format string, args ...any) { add(&j.Plan.Risks, format, args...) }

// cannotKeep refuses what the derived manifest would lose. With an edited one, the admin has decided about it.
func (j *judgement) cannotKeep(format string, args ...any) {
	if j.request.Manifest == "" {
		j.refuse(format+", or adopt with an edited manifest", args...)
	} else {
		j.warn(format+", unless the manifest provides for it", args...)
	}
}

func (j *judgement) primary() *member { return j.members[0] }

func (j *judgement) result() Result {
	j.sortMembers()
	j.examined = j.members
	j.Plan.Owner = j.owner()
	for _, m := range j.members {
		j.checkHost(m)
		j.checkDirectory(m)
		if m.Patroni != nil {
			j.checkPatroni(m)
		} else {
			j.checkPlain(m)
		}
	}

	j.Cluster = model.Cluster{Name: j.request.Name, Team: j.request.Team, Spec: model.ClusterSpec{
		Version: j.primary().Directory.Major, Instances: len(j.members), Pool: j.choosePool(),
	}}
	if slices.ContainsFunc(j.members, func(m *member) bool { return m.Server.SystemID == "" }) {
		j.planRecovery()
		return j.Result
	}

	j.checkServers()
	j.derive()
	j.settleManifest()
	j.settleFurtherAddresses()
	j.warnAboutChanges()
	j.warnAboutDependents()
	j.listRisks()
	return j.Result
}

// sortMembers puts the leader first, and the others in the order of their names.
func (j *judgement) sortMembers() {
	key := func(m *member) string {
		if m.Patroni.listed().Role == "leader" {
			return ""
		}
		return m.Patroni.Name
	}
	slices.SortFunc(j.members, func(a, b *member) int { return cmp.Compare(key(a), key(b)) })
}

func (j *judgement) owner() model.FormerOwner {
	primary := &j.primary().Server
	o := model.FormerOwner{SystemID: primary.SystemID, Timeline: primary.Timeline}
	for _, m := range j.members {
		d := &m.Directory
		out := model.Member{Host: m.host.Name, DataDir: d.Path, WALDir: d.WAL, ConfigFile: d.ConfigFile, Unit: m.Unit.Name}
		if m.Patroni != nil {
			o.Scope = m.Patroni.Scope
			out.Name = m.Patroni.Name
		}

		if unit := debianUnit(d.ConfigFile); unit != "" && unit != out.Unit {
			out.OtherUnits = append(out.OtherUnits, unit)
		}
		for _, c := range m.Companions {
			out.OtherUnits = append(out.OtherUnits, c.Unit)
			if c.VirtualIP != "" {
				out.VirtualIPs = append(out.VirtualIPs, c.VirtualIP)
			}
		}
		o.Members = append(o.Members, out)
	}
	return o
}

// planRecovery ends the judgement if a server could not be examined. Unless it is a plain one that only needs to be
// started, the checks have given a reason.
func (j *judgement) planRecovery() {
	if len(j.Plan.Refusals) > 0 {
		return
	}
	j.settleManifest()
	j.NeedsRecovery = len(j.Plan.Refusals) == 0
	j.Plan.Manifest = j.request.Manifest

	d := &j.primary().Directory
	j.warn("no primary runs in %s yet; the adoption first starts it, and only then derives the manifest", d.Path)
	if d.Restored {
		j.warn("the backup will be recovered and promoted with archive_mode off; its subscriptions and scheduled jobs " +
			"will run, even if those of the original still do")
	}
	if d.ConfigFile == "" {
		j.warn("%s has no postgresql.conf, so it gets default parameters and admits only clients on its host", d.Path)
	}
}

// settleManifest replaces the derived cluster by what its manifest, or the edited one, declares.
func (j *judgement) settleManifest() {
	text, err := manifest.Encode(&j.Cluster)
	if err != nil {
		j.refuse("%v", err)
		return
	}
	j.Plan.Manifest = cmp.Or(j.request.Manifest, string(text))

	documents, err := manifest.Parse("manifest", []byte(j.Plan.Manifest), manifest.Options{})
	if err != nil {
		j.refuse("the manifest must be edited: %s", redact.HBA(err.Error()))
		return
	}
	if len(documents) > 1 {
		j.refuse("the manifest declares more than one cluster")
	}

	c := documents[0].Cluster
	j.checkManifest(&c)
	j.listEdits(text, &c)
	if c.Spec.LDAPSecret != j.Cluster.Spec.LDAPSecret {
		j.Secrets = nil
	}
	j.Cluster = c
}

// listEdits notes how a cluster differs from the derived manifest, as in its durability or tags.
func (j *judgement) listEdits(derived []byte, edited *model.Cluster) {
	documents, err := manifest.Parse("manifest", derived, manifest.Options{})
	if err != nil { // which is why it was edited
		return
	}

	for _, c := range manifest.Diff(&documents[0].Cluster, edited, nil) {
		if strings.HasPrefix(c.Path, "spec.pgctl.") {
			j.edits = append(j.edits, outcome.Difference{Subject: c.Path, Before: c.Old, After: c.New})
		}
	}
}

// checkManifest compares a cluster with what the data and the hosts dictate.
func (j *judgement) checkManifest(c *model.Cluster) {
	derived := &j.Cluster
	if c.Name != derived.Name || (derived.Team != "" && c.Team != derived.Team) {
		j.refuse("the manifest has another name or team than the request")
	}
	if c.Spec.Version != derived.Spec.Version || c.Spec.Instances != derived.Spec.Instances {
		j.refuse("the manifest must have version %d and numberOfInstances %d; change them after the adoption",
			derived.Spec.Version, derived.Spec.Instances)
	}
	if size, known := derived.Spec.InitDB["wal-segsize"]; known && !fitsSegments(c.Spec.InitDB["wal-segsize"], size) {
		j.refuse("spec.patroni.initdb must have wal-segsize %s, like the data", size)
	}
	if s := &c.Spec; s.Clone.Cluster != "" || s.Standby.Enabled() || s.Import.Enabled() {
		j.refuse("the manifest of an adoption cannot declare a clone, a standby cluster or an import")
	}
	if c.Spec.Pool != derived.Spec.Pool && !j.fitsPool(c.Spec.Pool) {
		j.refuse("the manifest's storage pool is not on the mount of every data directory")
	}
	if users := slices.Sorted(maps.Keys(c.Spec.Users)); len(users) > 0 {
		j.warn("the roles in spec.users get new passwords, which locks their clients out, and exactly the declared "+
			"attributes; to keep them as they are, remove %s", strings.Join(users, ", "))
	}

	for _, m := range j.members {
		for _, port := range []int{c.Spec.Port, c.Spec.PatroniPort} {
			if other, taken := m.taken[port]; taken {
				j.refuse("port %d on %s belongs to cluster %s", port, m.host.Name, other)
			}
		}
		for _, r := range placement.Unmet(c.Spec, &m.host) {
			j.refuse("%s %s is not installed on %s", r.Kind, r.Name, m.host.Name)
		}
	}
}

// fitsSegments reports whether the declared size of WAL segments suits the actual one, both in MB. Only a size above 16
// must be declared, since other parameters depend on it; see config.Settings.WALSegmentMB.
func fitsSegments(declared, actual string) bool {
	size, _ := strconv.Atoi(actual)
	return declared == actual || (declared == "" && size <= 16)
}
