package kits

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/provision/recovery"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
)

// snapshotRepository is where the Raft leader saves the installation's state. Its secrets are the installation's.
var snapshotRepository = settings.Key[model.Repository]{
	Name: settings.SnapshotRepository,
	Doc: "Where snapshots of the installation go, as in backup_repository. It needs an encryptionSecret, " +
		"and its secrets belong to the installation",
	ParseText: func(url string) (model.Repository, error) { return model.Repository{URL: url}, nil },
	Check: func(r model.Repository) error {
		if r != (model.Repository{}) && (r.EncryptionSecret == "" || r.URL == model.NoRepository) {
			return errors.New(`must be null, or like {"url": "/mnt/backups/pgctl", "encryptionSecret": "snapshot-key"}`)
		}
		return manifest.CheckRepository(r)
	},
}

// checkKeyIsPrivate refuses a snapshot key that a manifest can name. A superuser could read all secrets with it.
func checkKeyIsPrivate(identities string, all []api.Secret) error {
	for key := range strings.FieldsSeq(identities) {
		for _, s := range all {
			shared := strings.HasPrefix(key, "AGE-SECRET-KEY-") && bytes.Contains(s.Data[repository.SecretIdentity], []byte(key))
			if shared && s.Owner != model.Installation {
				return model.Errorf(model.CodeRefused, "the key is also in secret %s of %s; snapshots need their own",
					s.Name, s.Owner.Describe()).WithReasons(model.ErrNoSecrets)
			}
		}
	}
	return nil
}

func (s *Snapshotter) save(ctx context.Context, state *fsm.State, to model.Repository) error {
	snapshot := repository.Snapshot{Installation: s.Installation}
	reader := &secrets.Reader{IsServer: true, Store: s.Store}
	access, err := backups.ReadAccess(ctx, reader, to, model.Installation)
	if err != nil {
		return model.AsError(err).WithReasons(model.ErrNoSecrets)
	}
	portable, err := export(s.Store, state)
	if err != nil {
		return err
	}

	var raw bytes.Buffer
	snapshot.Portable, err = json.MarshalIndent(portable, "", "  ")
	err = errors.Join(err, json.Unmarshal(access, &snapshot.Access), s.Store.SaveSnapshot(&raw))
	if err != nil {
		return err
	}
	if err := checkKeyIsPrivate(snapshot.Access.Identities, portable.Secrets); err != nil {
		return err
	}
	snapshot.State = raw.Bytes()

	if err := s.Markers.Identify(ctx, backups.Use{Repository: to, Owner: model.Installation}); err != nil {
		return err
	}
	snapshot.Access.ID = s.Store.State().RepositoryIdentity(to.Location()).ID

	// Unlike a goroutine, a process can be ended if the file system hangs.
	child := process.Child{Name: "snapshot", Dir: "/"}
	_, err = backup.RunAs(ctx, child, snapshot)
	return err
}

// SnapshotRepository returns where the snapshots of the installation are saved, or the zero value.
func SnapshotRepository(state *fsm.State) model.Repository {
	return snapshotRepository.Get(state.SettingValue)
}

// declaredSettings returns the installation settings of this package.
func declaredSettings() []settings.Declaration {
	return []settings.Declaration{snapshotRepository, recovery.RecoveredFrom}
}
