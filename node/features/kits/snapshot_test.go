package kits

import (
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
)

func TestSnapshotsNeedTheirOwnKey(t *testing.T) {
	const file = "# public key: age1x\nAGE-SECRET-KEY-1A\nAGE-SECRET-KEY-1B"
	for _, c := range []struct {
		team, key string
		ok        bool
	}{
		{"_installation", file, true},
		{"", file, false},
		{"acme", "# public key: age1y\nAGE-SECRET-KEY-1C", true},
		{"acme", "AGE-SECRET-KEY-1B", false},
	} {
		secret := api.Secret{Owner: model.Owner(c.team), Data: map[string][]byte{repository.SecretIdentity: []byte(c.key)}}
		if err := checkKeyIsPrivate(file, []api.Secret{secret}); (err == nil) != c.ok {
			t.Errorf("team %q has key %q: %v", c.team, c.key, err)
		}
	}
	declared := settings.NewRegistry(declaredSettings()...)
	for value, ok := range map[string]bool{
		`{"url": "/mnt/a", "encryptionSecret": "key"}`: true, `null`: true, `"/mnt/a"`: false, `{"url": "/mnt/a"}`: false,
	} {
		if _, err := declared.Normalize(snapshotRepository.Name, []byte(value)); (err == nil) != ok {
			t.Errorf("setting %s: %v", value, err)
		}
	}
}

func TestKeysThatSnapshotsNeed(t *testing.T) {
	start := time.Now()
	both := []string{"b", "a"}
	state := afterSnapshot(model.SnapshotState{}, []string{"a"}, start)
	state = afterSnapshot(state, both, start.Add(30*24*time.Hour))
	if keyLoss(state, both, []string{"b"}) == "" {
		t.Error("the old key is not needed after 30 days")
	}
	state = afterSnapshot(state, both, start.Add(32*24*time.Hour))
	if keyLoss(state, both, []string{"b"}) != "" {
		t.Error("the old key is still needed after 32 days")
	}
}
