package kits

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/node/discovery/dns"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/provision/recovery"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// versionOf returns a value that changes whenever the result of export does, except for what the repository tells
// better: the backups of current series, and their ends within an hour. It is empty without clusters, so that an
// installation that is about to be recovered adds nothing to the repository.
func versionOf(state *fsm.State) string {
	sum := sha256.New()
	fmt.Fprintln(sum, state.Changed(fsm.ClustersTopic), state.Changed(fsm.SettingsTopic),
		state.Changed(fsm.SecretsTopic), state.Changed(fsm.TeamsTopic), state.Changed(fsm.HistoryTopic),
		slices.Collect(state.VirtualIPPools()), gitSources(state), state.Changed(fsm.CertificatesTopic),
		provenClasses(state), state.SecretKeyID(), len(state.Outdated()) > 0)

	var archived time.Time
	isEmpty := true
	for c := range state.Clusters() {
		l, _ := state.Leadership(c.Name)
		fmt.Fprintln(sum, c.Revision, c.UID(l.SystemID))
		isEmpty = false
		for _, r := range c.Repositories() {
			archived = clock.Later(archived, r.State.Archived.Time)
			fmt.Fprintln(sum, len(r.State.Backups) > 0, len(r.State.Backups)-len(r.Series().Usable()))
		}
		for password := range state.Secrets(c.Name) {
			fmt.Fprintln(sum, password.Revision)
		}
	}
	if isEmpty {
		return ""
	}

	fmt.Fprintln(sum, archived.Truncate(time.Hour).Unix())
	return string(sum.Sum(nil))
}

func gitSources(state *fsm.State) (all []model.GitConfig) {
	for s := range state.GitSyncs() {
		all = append(all, s.Config)
	}
	return all
}

// provenClasses leaves out the changes that are still being rolled out, since a recovery gives them to all members at
// once. A longer retention stays, or backups would be deleted.
func provenClasses(state *fsm.State) (all []model.Class) {
	for class := range state.Classes() {
		if r, isRolling := state.UnfinishedRollout(model.FleetClass, class.Name); isRolling && r.Before != nil {
			latest := class.Spec.Retention
			class.Spec = *r.Before
			if class.Spec.Retention.MayExpireMore(latest) {
				class.Spec.Retention = latest
			}
		}
		all = append(all, class)
	}
	return all
}

func export(cipher secrets.Cipher, state *fsm.State) (out recovery.Installation, err error) {
	out = recovery.Installation{
		Settings: map[string]string{}, PostgresTeams: slices.Collect(state.PostgresTeams()), Series: exportSeries(state),
		VirtualIPPools: slices.Collect(state.VirtualIPPools()), GitSources: gitSources(state), Revoked: state.Revocations(),
		Classes: provenClasses(state),
	}

	for s := range state.Settings() {
		if s.Key != names.SettingUpdates { // holds a key that only these servers can decrypt
			out.Settings[s.Key] = s.Value
		}
	}
	out.DNSUpdates, err = dns.ExportUpdates(state, cipher.Decrypt)
	if err != nil {
		return out, err
	}

	for s := range state.NamedSecrets() {
		data, err := secrets.Open(cipher, state, secrets.Ref{Owner: s.Owner, Name: s.Name})
		if err != nil {
			return out, err
		}
		out.Secrets = append(out.Secrets, api.Secret{Owner: s.Owner, Name: s.Name, Data: data})
	}

	reservations := slices.Collect(state.Reservations())
	for c := range state.Clusters() {
		if c.Deleted != nil || c.IsSubscriber() { // recovering a subscriber would open an incomplete copy
			continue
		}

		c.Spec.Clone = model.Clone{}
		c.Spec.Import = model.Import{}
		text, encodeErr := manifest.Encode(&c)
		passwords, err := secrets.Passwords(cipher, state, &c)
		if err := errors.Join(encodeErr, err); err != nil {
			return out, err
		}

		saved := recovery.SavedCluster{Name: c.Name, Manifest: string(text), Addresses: c.Reservation(), Passwords: passwords}
		if c.Status.Data.Origin != nil {
			saved.Origin = c.Status.Data.Origin.Clone
		}
		if i := slices.IndexFunc(reservations, func(r model.Reservation) bool { return r.IsFor(&c) }); i >= 0 {
			saved.Addresses.VirtualIPs = append(saved.Addresses.VirtualIPs, reservations[i].VirtualIPs...)
		}
		out.Clusters = append(out.Clusters, saved)
	}
	slices.SortFunc(out.Clusters, func(a, b recovery.SavedCluster) int {
		return cmp.Compare(a.Addresses.Port, b.Addresses.Port)
	})
	return out, nil
}

// exportSeries treats a deleted cluster as purged, since only its backups outlast the hosts.
func exportSeries(state *fsm.State) (all []model.SeriesEntry) {
	for c := range state.Clusters() {
		l, _ := state.Leadership(c.Name)
		for _, e := range c.SeriesEntries(l.SystemID) {
			if c.IsSubscriber() {
				e = c.FormerSeries(e)
			} else if c.Deleted != nil {
				e.Ended = c.Deleted.At
				e.EndedBy = model.EndedByPurge
			}
			all = append(all, e)
		}
	}

	earlier := slices.Collect(state.EarlierSeries())
	slices.SortStableFunc(earlier, func(a, b model.SeriesEntry) int { return b.Ended.Compare(a.Ended) })
	return append(all, earlier...)
}
