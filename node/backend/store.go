package backend

import (
	"context"
	"encoding/json"
	"io"

	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore"
)

// settingWriter implements [server.SettingWriter]. The store cannot validate the settings of features itself: servers
// of different versions must agree on which commands they refuse.
type settingWriter struct {
	store    *raftstore.Store
	declared settings.Registry
}

func (s *settingWriter) PutSetting(
	ctx context.Context, key string, value json.RawMessage, expect *uint64,
) (uint64, error) {
	value, err := s.declared.Normalize(key, value)
	if err != nil {
		return 0, err
	}
	if err := checkNameSetting(s.store.State(), key, string(value)); err != nil {
		return 0, err
	}
	put := raftstore.PutSetting{Key: key, Value: string(value), Expect: expect}
	result, err := s.store.Apply(ctx, withAudit(ctx, server.OutcomeDone, put)...)
	return result.Index, err
}

// snapshots implements [server.Snapshots].
type snapshots struct {
	store *raftstore.Store
}

func (s *snapshots) Save(_ context.Context, w io.Writer) error {
	return s.store.SaveSnapshot(w)
}

func (s *snapshots) Restore(ctx context.Context, r io.Reader) error {
	if err := auditRequest(ctx, s.store); err != nil {
		return err
	}
	return s.store.RestoreSnapshot(ctx, r)
}
