package fsm

import (
	"bytes"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// KeepAccess returns a snapshot in which the present state decides who can connect, so that restoring it locks nobody
// out and lets nobody back in. That covers the passwords with which pgctl itself logs in, the rules of pg_hba.conf, the
// members of teams, and the settings with the given keys. kept describes the rules, teams and settings that differ.
//
// The snapshot stays as it is if the present state knows no better: if it has none of the snapshot's clusters, or has
// gone back in time itself. KeepAccess fails with CodeInvalid if the snapshot is corrupt.
func (s *State) KeepAccess(
	snapshot []byte, settings []string, check ClusterCheck,
) (merged []byte, kept []string, err error) {
	m := accessMerge{check: check, present: s}
	header, err := readSnapshot(bytes.NewReader(snapshot), unmarshalStrict, func(tb *table, row any) error {
		m.saved = append(m.saved, change{table: tb, after: row})
		return nil
	})
	if err != nil {
		return nil, nil, err
	}

	clusters := m.sharedClusters()
	if len(clusters) == 0 || !m.present.Stands(model.Declared) {
		return snapshot, nil, nil
	}

	for _, c := range clusters {
		m.keepRules(c)
		m.keepOwnPasswords(c)
	}
	m.keepTeams()
	m.keepSettings(settings)

	var out bytes.Buffer
	err = writeRows(header, &out, slices.Values(m.saved))
	return out.Bytes(), m.kept, err
}

// accessMerge changes the rows of a snapshot.
type accessMerge struct {
	check   ClusterCheck
	present *State
	saved   []change
	kept    []string
}

// sharedClusters returns the saved rows of the clusters that the present state has too.
func (m *accessMerge) sharedClusters() (shared []*model.Cluster) {
	for _, row := range m.saved {
		if c, ok := row.after.(*model.Cluster); ok {
			if present, exists := m.present.Cluster(c.Name); exists && present.ID == c.ID {
				shared = append(shared, c)
			}
		}
	}
	return shared
}

// keepRules leaves a cluster alone if the present rules do not fit the rest of its saved spec.
func (m *accessMerge) keepRules(c *model.Cluster) {
	present, _ := m.present.Cluster(c.Name)
	next := *c
	next.Spec.HBA = present.Spec.HBA
	next.Spec.AddedHBA = present.Spec.AddedHBA
	next.Spec.Ident = present.Spec.Ident
	next.Spec.SourceRanges = present.Spec.SourceRanges

	isSame := slices.Equal(next.Spec.UserHBA(), c.Spec.UserHBA()) && slices.Equal(next.Spec.Ident, c.Spec.Ident) &&
		slices.Equal(next.Spec.SourceRanges, c.Spec.SourceRanges)
	if !isSame && m.present.CheckSpecs(m.check, PutCluster{Cluster: next}) == nil {
		*c = next
		m.kept = append(m.kept, "the access rules of "+c.Name)
	}
}

// keepOwnPasswords keeps those of replication, the pooler and subscribers.
func (m *accessMerge) keepOwnPasswords(c *model.Cluster) {
	own := map[string]bool{}
	for secret := range m.present.Secrets(c.Name) {
		if strings.HasPrefix(secret.User, "pgctl_") || (c.Spec.Pooler.Enabled() && secret.User == c.Spec.Pooler.User) {
			own[secretKey(c.Name, secret.User)] = true
		}
	}
	m.replace(secretsTable, func(key string) bool { return own[key] })
}

// keepTeams lets the saved answers of the teams API fill in for the teams that it is no longer asked about.
func (m *accessMerge) keepTeams() {
	m.replace(teamsTable, func(id string) bool {
		_, isKnown := m.present.Team(id)
		return isKnown
	})
	for _, name := range m.replace(postgresTeamsTable, func(string) bool { return true }) {
		m.kept = append(m.kept, "PostgresTeam "+name)
	}
}

func (m *accessMerge) keepSettings(keys []string) {
	for _, key := range m.replace(settingsTable, func(key string) bool { return slices.Contains(keys, key) }) {
		m.kept = append(m.kept, "the setting "+key)
	}
}

// replace exchanges the saved rows with the selected keys for the present ones, and returns the keys that differ.
func (m *accessMerge) replace(tb *table, isSelected func(key string) bool) []string {
	differing := map[string]any{}
	m.saved = slices.DeleteFunc(m.saved, func(row change) bool {
		if row.table != tb || !isSelected(tb.id(row.after)) {
			return false
		}
		differing[tb.id(row.after)] = row.after
		return true
	})

	for row := range scan[any](m.present.txn, tb, "id_prefix", "") {
		key := tb.id(row)
		if !isSelected(key) {
			continue
		}
		m.saved = append(m.saved, change{table: tb, after: row})
		if saysTheSame(differing[key], row) {
			delete(differing, key)
		} else {
			differing[key] = row
		}
	}
	return slices.Sorted(maps.Keys(differing))
}

// saysTheSame compares two rows, apart from the revision of a setting. saved may be nil.
func saysTheSame(saved, present any) bool {
	if setting, ok := saved.(*Setting); ok {
		return setting.Value == present.(*Setting).Value
	}
	return reflect.DeepEqual(saved, present)
}
