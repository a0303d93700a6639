package backups

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/provision/backup"
	"github.com/pgctl/pgctl/provision/manifest"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/raftstore"
)

// snapshotRepository is where the Raft leader saves the installation's state. Its secrets are the installation's.
var snapshotRepository = settings.Key[model.Repository]{
	Name:      "snapshot_repository",
	ParseText: defaultRepository.ParseText,
	Check: func(r model.Repository) error {
		if r != (model.Repository{}) && (r.EncryptionSecret == "" || r.URL == model.NoRepository) {
			return errors.New(`must be null, or like {"url": "/mnt/backups/pgctl", "encryptionSecret": "snapshot-key"}`)
		}
		return manifest.CheckRepository(r)
	},
}

// installation is the part of the state that makes sense on other hosts and with another secret key. It is the content
// of installation.json, which later versions of pgctl must be able to read.
type installation struct {
	Settings      map[string]string    `json:"settings"` // the values are JSON
	Secrets       []api.Secret         `json:"secrets"`
	PostgresTeams []model.PostgresTeam `json:"postgresTeams"`
	Clusters      []savedCluster       `json:"clusters"` // ordered by port

	VirtualIPPools []model.VirtualIPPool `json:"virtualIPPools,omitempty"`
	GitSources     []model.GitConfig     `json:"gitSources,omitempty"`
}

type savedCluster struct {
	Name       string       `json:"name"`
	Port       int          `json:"port"`
	Manifest   string       `json:"manifest"`   // if HasBackups, its spec.clone restores them
	HasBackups bool         `json:"hasBackups"` // otherwise the data cannot be recovered
	Passwords  []api.Secret `json:"passwords"`
}

// versionOf returns a value that changes whenever the result of export does. It is empty without clusters, so that an
// installation that is about to be recovered adds nothing to the repository.
func versionOf(state *raftstore.State) string {
	sum, isEmpty := sha256.New(), true
	fmt.Fprintln(sum, state.Changed(raftstore.ClustersTopic), state.Changed(raftstore.SettingsTopic),
		state.Changed(raftstore.SecretsTopic), state.Changed(raftstore.TeamsTopic),
		slices.Collect(state.VirtualIPPools()), gitSources(state))
	for c := range state.Clusters() {
		isEmpty = false
		fmt.Fprintln(sum, c.Revision, cloneOf(state, &c).UID)
		for password := range state.Secrets(c.Name) {
			fmt.Fprintln(sum, password.Revision)
		}
	}
	if isEmpty {
		return ""
	}
	return string(sum.Sum(nil))
}

func gitSources(state *raftstore.State) (all []model.GitConfig) {
	for s := range state.GitSyncs() {
		all = append(all, s.Config)
	}
	return all
}

// cloneOf returns the spec.clone that restores a cluster's backups, or the zero value if it has none.
// Until the first backup after a restore in place, those are the backups of the replaced data.
func cloneOf(state *raftstore.State, c *model.Cluster) model.Clone {
	for _, g := range state.History(c.Name, c.Team) {
		if len(g.Backups) > 0 && g.Repository == c.Spec.Backup.Repository && g.EndedBy != model.EndedByPurge {
			return model.Clone{Cluster: c.Name, UID: g.UID}
		}
	}
	return model.Clone{}
}

func export(cipher secrets.Cipher, state *raftstore.State) (installation, error) {
	out := installation{
		Settings: map[string]string{}, PostgresTeams: slices.Collect(state.PostgresTeams()),
		VirtualIPPools: slices.Collect(state.VirtualIPPools()), GitSources: gitSources(state),
	}
	for s := range state.Settings() {
		if s.Key != names.SettingUpdates { // holds a key that only these servers can decrypt
			out.Settings[s.Key] = s.Value
		}
	}
	for s := range state.NamedSecrets() {
		data, err := secrets.Open(cipher, state, secrets.Ref{Team: s.Team, Name: s.Name})
		if err != nil {
			return out, err
		}
		out.Secrets = append(out.Secrets, api.Secret{Team: s.Team, Name: s.Name, Data: data})
	}
	for c := range state.Clusters() {
		if c.Deleted != nil {
			continue
		}
		c.Spec.Clone = cloneOf(state, &c)
		text, encodeErr := manifest.Encode(&c)
		passwords, err := secrets.Passwords(cipher, state, &c)
		if err := errors.Join(encodeErr, err); err != nil {
			return out, err
		}
		out.Clusters = append(out.Clusters, savedCluster{c.Name, c.Port, string(text), c.Spec.Clone.UID != "", passwords})
	}
	slices.SortFunc(out.Clusters, func(a, b savedCluster) int { return cmp.Compare(a.Port, b.Port) })
	return out, nil
}

// checkKeyIsPrivate refuses a snapshot key that a team also has. Its superusers could read every other team's secrets.
func checkKeyIsPrivate(identities string, all []api.Secret) error {
	for key := range strings.FieldsSeq(identities) {
		for _, s := range all {
			if s.Team != "" && strings.HasPrefix(key, "AGE-SECRET-KEY-") && bytes.Contains(s.Data[keyIdentity], []byte(key)) {
				return model.Errorf(model.CodeRefused, "the key is also in secret %s of team %s; snapshots need their own",
					s.Name, s.Team)
			}
		}
	}
	return nil
}

func (s *Snapshotter) save(ctx context.Context, state *raftstore.State, repository model.Repository) error {
	snapshot := backup.Snapshot{Installation: s.Installation}
	access, err := (&Agent{Secrets: &secrets.Reader{IsServer: true, Store: s.Store}}).access(ctx, repository, "")
	if err != nil {
		return err
	}
	portable, err := export(s.Store, state)
	if err != nil {
		return err
	}
	var raw bytes.Buffer
	snapshot.Portable, err = json.MarshalIndent(portable, "", "  ")
	err = errors.Join(err, json.Unmarshal(access, &snapshot.Access), s.Store.SaveSnapshot(&raw))
	if err := cmp.Or(err, checkKeyIsPrivate(snapshot.Access.Identities, portable.Secrets)); err != nil {
		return err
	}
	snapshot.State = raw.Bytes()
	// Unlike a goroutine, a process can be ended if the file system hangs.
	child := process.Child{Name: "snapshot", Args: backup.Command(), Dir: "/"}
	request := backup.Request{Action: backup.ActionSnapshot, Snapshot: &snapshot}
	_, err = process.RunChild[backup.Request, backup.Update](ctx, child, request, nil)
	return err
}
