package backups

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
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
