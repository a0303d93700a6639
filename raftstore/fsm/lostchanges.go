package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/untrusted"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/approval"
)

// comparison finds the changes that a kept state has and the current one lacks.
type comparison struct {
	kept, current *State
	fork          uint64 // index of the last command that both have
	report        *RecordRevert
}

// Describe fills in what c says about the changes that only kept has. keys are the IDs of this host's secret keys.
func (c *RecordRevert) Describe(kept, current *State, keys []string) {
	v := comparison{kept, current, forkIndex(kept, current), c}
	v.compareTokens()
	v.compareCertificates()
	v.compareKeys(keys)
	v.compareHosts()
	v.compareClusters()
	v.compareSettings()
	if !c.Revert.Partial {
		v.compareSecrets()
	}
}

func (v *comparison) add(format string, args ...any) {
	r := &v.report.Revert
	if len(r.Changes) == maxLostChanges {
		r.Omitted++
		return
	}

	text := untrusted.Line(fmt.Sprintf(format, args...))
	r.Changes = append(r.Changes, strings.ToValidUTF8(text[:min(len(text), maxLostChangeText)], ""))
}

// Outcomes of a lost revocation.
const (
	revokedAgain = "it is revoked again"
	validAgain   = "it is VALID again"
	unverified   = "it is VALID again, unless a server has revoked it again"
)

func (v *comparison) compareTokens() {
	for token := range v.current.Tokens() {
		if _, revoked := v.kept.RevokedToken(token.Hash); !revoked {
			continue
		}

		outcome := unverified
		if !v.report.Revert.Partial {
			outcome = revokedAgain
			v.report.Tokens = append(v.report.Tokens, token.Hash)
		}
		v.add("token %s was revoked (%s)", token.Name, outcome)
	}

	for token := range v.kept.Tokens() {
		_, valid := v.current.TokenOf(token.Hash)
		if _, revoked := v.current.RevokedToken(token.Hash); !valid && !revoked {
			v.add("token %s was created", token.Name)
		}
	}
}

func (v *comparison) compareCertificates() {
	for c := range rows[Certificate](v.kept.txn, certificatesTable, "id_prefix", "") {
		if !c.Revoked || v.current.IsRevoked(c.Fingerprint) {
			continue
		}

		outcome := revokedAgain
		switch {
		case v.mayNeedCertificate(c.Host):
			outcome = validAgain
		case v.report.Revert.Partial:
			outcome = unverified
		default:
			v.report.Certificates = append(v.report.Certificates, c.Fingerprint)
		}

		if c.Host == "" {
			v.add("certificate %s was revoked (%s)", c.Fingerprint, outcome)
		} else {
			v.add("certificate %s of host %s was revoked (%s)", c.Fingerprint, c.Host, outcome)
		}
	}
}

// mayNeedCertificate reports whether a revocation could shut out a host that the installation relies on. If that went
// back in time too, it has the certificate that a renewal had replaced, or the role from before its removal.
func (v *comparison) mayNeedCertificate(host string) bool {
	record, registered := v.current.Host(host)
	_, remained := v.kept.Host(host)
	return registered && (remained || record.Server || len(v.current.byHost[host]) > 0)
}

func (v *comparison) compareKeys(held []string) {
	if v.kept.Changed(KeyringTopic) > v.fork && v.kept.Keyring().Step > 0 && !v.same(keyringTable, "gossip") {
		v.add("the gossip key was rotated (the earlier one is VALID again)")
	}

	// A key that this host lacks is one from after the revert. The other servers fetch the lost one from this host.
	lost := v.kept.SecretKeyID()
	current := v.current.SecretKeyID()
	switch {
	case lost == "" || lost == current || v.kept.Changed(KeyringTopic) <= v.fork:
	case slices.Contains(held, lost) && (current == "" || slices.Contains(held, current)):
		v.report.SecretKey = lost
		v.add("the secret key was rotated (the new one is in use again)")
	default:
		v.add("the secret key was rotated")
	}

	if _, has := v.kept.CA(); has && !v.same(caTable, "hosts") {
		v.add("the CA of the hosts was replaced")
	}
}

// same reports whether both states have the same row.
func (v *comparison) same(tb *table, key string) bool {
	kept, _ := v.kept.txn.First(tb.name, "id", key) // nil on error
	current, _ := v.current.txn.First(tb.name, "id", key)
	return reflect.DeepEqual(kept, current)
}

func (v *comparison) compareHosts() {
	for h := range v.current.Hosts() {
		if _, remained := v.kept.Host(h.Name); !remained && (h.Revision <= v.fork || v.kept.HadHost(h.Name)) {
			v.add("host %s was removed", h.Name)
		}
	}

	for h := range v.kept.Hosts() {
		switch now, registered := v.current.Host(h.Name); {
		case h.Revision <= v.fork:
		case !registered:
			v.add("host %s was added", h.Name)
		case h.Drained && !now.Drained:
			v.add("host %s was drained", h.Name)
		case !h.Drained && now.Drained:
			v.add("host %s was undrained", h.Name)
		}
	}

	for kept := range rows[hostApproval](v.kept.txn, approvalsTable, "id_prefix", "") {
		now := get[hostApproval](v.current.txn, approvalsTable, kept.Name)
		if now != nil && kept.At.After(now.At) {
			v.add("host %s was approved with %s", kept.Name, approval.Describe(kept.Traits))
		}
	}
}

func (v *comparison) compareClusters() {
	for c := range v.current.Clusters() {
		l, _ := v.current.Leadership(c.Name)
		_, remained := v.kept.Cluster(c.Name)
		if !remained && (c.Revision <= v.fork || v.kept.IsPurged(c.Name, l.SystemID, "")) {
			v.add("cluster %s was deleted and purged", c.Name)
		}
	}

	for c := range v.kept.Clusters() {
		now, _ := v.current.Cluster(c.Name)
		switch {
		case c.ID != now.ID && c.Revision > v.fork:
			v.add("cluster %s was created (any data of it is kept on %s)", c.Name, hostsOf(v.kept, c.Name))
		case c.ID == now.ID && v.kept.Changed(ClusterTopic(c.Name)) > v.fork:
			v.compareCluster(&c, &now)
			v.compareLeadership(c.Name)
			v.compareInstances(c.Name)
		}
	}
}

func hostsOf(s *State, cluster string) string {
	var hosts []string
	for i := range s.Instances(cluster) {
		hosts = append(hosts, i.Host)
	}
	if len(hosts) == 0 {
		return "no host"
	}
	return strings.Join(hosts, ", ")
}

func (v *comparison) compareCluster(kept, current *model.Cluster) {
	if kept.Revision <= v.fork {
		return
	}

	if kept.Deleted != nil && current.Deleted == nil {
		v.add("cluster %s was deleted", kept.Name)
	}
	if kept.Deleted == nil && current.Deleted != nil {
		v.add("cluster %s was undeleted", kept.Name)
	}
	if kept.Team != current.Team || !reflect.DeepEqual(kept.Spec, current.Spec) {
		v.add("the manifest of cluster %s was changed", kept.Name)
	}

	replacedSince := func(g model.Generation) bool {
		return !slices.ContainsFunc(current.Status.Replaced, func(other model.Generation) bool {
			return other.Until.Equal(g.Until)
		})
	}
	if slices.ContainsFunc(kept.Status.Replaced, replacedSince) {
		v.add("the data of cluster %s was replaced by a restore or an upgrade", kept.Name)
	}
}

// compareLeadership also reserves the numbers that the lost changes have used.
func (v *comparison) compareLeadership(cluster string) {
	kept, _ := v.kept.Leadership(cluster)
	current, _ := v.current.Leadership(cluster)
	if kept.Revision <= v.fork {
		return
	}

	used := UsedNumbers{
		Cluster:     cluster,
		Epoch:       max(kept.Epoch, kept.ReservedEpoch),
		RuleVersion: max(kept.EffectiveRule().Version, kept.ReservedRuleVersion),
		Timeline:    kept.ReservedTimeline,
	}
	for _, r := range kept.History {
		used.Timeline = max(used.Timeline, r.Timeline)
	}

	otherPrimary := kept.Primary != current.Primary
	if otherPrimary && kept.Epoch == current.Epoch {
		used.Epoch++ // both have used it, so the cluster must not stay in it
	}
	if primary, elected := v.kept.Primary(cluster); elected && otherPrimary && !knowsPromotion(&current, &kept) {
		v.add("%s became the primary of cluster %s in epoch %d", primary.Name, cluster, kept.Epoch)
	} else if kept.Epoch > current.Epoch {
		v.add("cluster %s reached epoch %d", cluster, kept.Epoch)
	}

	if !v.report.Revert.Partial || v.current.hasInstanceOn(cluster, v.report.Revert.Host) {
		v.report.Used = append(v.report.Used, used)
	}
}

// knowsPromotion reports whether the history of current has the promotion of the primary of kept.
func knowsPromotion(current, kept *model.Leadership) bool {
	for _, promotion := range slices.Backward(kept.History) {
		if promotion.Primary == kept.Primary {
			return slices.ContainsFunc(current.History, func(r model.TimelineRecord) bool {
				return r.Primary == promotion.Primary && r.Epoch == promotion.Epoch && r.Timeline == promotion.Timeline
			})
		}
	}
	return false
}

func (v *comparison) compareInstances(cluster string) {
	for i := range v.kept.Instances(cluster) {
		if now, _ := v.current.Instance(i.Name); i.Revision > v.fork && i.Incarnation != now.Incarnation {
			v.add("instance %s got a new data directory on %s (incarnation %s)", i.Name, i.Host, i.Incarnation)
		}
	}
	for i := range v.current.Instances(cluster) {
		if _, remained := v.kept.Instance(i.Name); !remained && i.Revision <= v.fork {
			v.add("instance %s was removed from %s", i.Name, i.Host)
		}
	}
}

func (v *comparison) compareSettings() {
	compareRows(v, settingsTable, func(s *Setting) (string, uint64) { return "setting " + s.Key, s.Revision })
	compareRows(v, classesTable, func(c *model.Class) (string, uint64) { return "class " + c.Name, c.Revision })

	compareRows(v, postgresTeamsTable, func(t *model.PostgresTeam) (string, uint64) {
		return "PostgresTeam " + t.Name, 0
	})
	compareRows(v, teamsTable, func(t *model.Team) (string, uint64) { return "the member list of team " + t.ID, 0 })
	compareRows(v, virtualIPPoolsTable, func(p *model.VirtualIPPool) (string, uint64) {
		return "virtual IP pool " + p.Name, 0
	})
}

func (v *comparison) compareSecrets() {
	compareRows(v, namedSecretsTable, func(s *NamedSecret) (string, uint64) {
		return "secret " + s.Name + " of " + s.Owner.Describe(), s.Revision
	})
	compareRows(v, gitSyncsTable, func(s *model.GitSync) (string, uint64) {
		return "git source " + s.Config.Name, s.Revision
	})

	for s := range rows[model.Secret](v.kept.txn, secretsTable, "id_prefix", "") {
		now, exists := v.current.Secret(s.Cluster, s.User)
		if exists && s.Revision > v.fork && !slices.Equal(s.Ciphertext, now.Ciphertext) {
			v.add("the password of role %s in cluster %s was changed", s.User, s.Cluster)
		}
	}
}

// undatedTopics has the topic of each compared table whose rows have no revision.
var undatedTopics = map[*table]Topic{
	postgresTeamsTable: TeamsTopic, teamsTable: TeamsTopic, virtualIPPoolsTable: VirtualIPsTopic,
}

// compareRows names the rows of a table that the lost changes have set or deleted. identify returns the name of a row
// and its revision. A table without revisions is compared as a whole, if the lost changes have touched its topic.
func compareRows[T any](v *comparison, tb *table, identify func(*T) (string, uint64)) {
	topic, undated := undatedTopics[tb]
	if undated && v.kept.Changed(topic) <= v.fork {
		return
	}

	for row := range rows[T](v.kept.txn, tb, "id_prefix", "") {
		if name, revision := identify(row); (undated || revision > v.fork) && !v.same(tb, tb.id(row)) {
			v.add("%s was set", name)
		}
	}
	for row := range rows[T](v.current.txn, tb, "id_prefix", "") {
		if name, revision := identify(row); revision <= v.fork && get[T](v.kept.txn, tb, tb.id(row)) == nil {
			v.add("%s was deleted", name)
		}
	}
}
