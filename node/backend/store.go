package backend

import (
	"context"
	"encoding/json"
	"io"

	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/logs"
	"github.com/pgctl/pgctl/raftstore"
)

// settings implements [server.SettingWriter].
type settings struct{ store *raftstore.Store }

func (s *settings) PutSetting(ctx context.Context, key string, value json.RawMessage, expect *uint64) (uint64, error) {
	if err := checkDiscoverySetting(s.store.State(), key, string(value)); err != nil {
		return 0, err
	}
	if err := logs.CheckSetting(key, value); err != nil {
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
