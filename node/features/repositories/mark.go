package repositories

import (
	"context"
	"sync"
	"time"

	"github.com/pgctl/pgctl/internal/backoff"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// keysPause merges changes of the store, since listing the uses reads every cluster.
const keysPause = time.Second

// keeper does the work of the feature on one host.
type keeper struct {
	feature.Env
	markers *backups.Markers

	mu     sync.Mutex
	faults map[string]model.RepositoryFault // by location; see uses
}

// settingMarker returns the step that gives an identity to a repository in the settings, each time by another of its
// uses. It only logs a failure: whatever writes to the repository reports the cause, and a server need not reach the
// default repository.
func (k *keeper) settingMarker(location string) service.Step {
	attempts := 0
	return func(ctx context.Context) (time.Duration, error) {
		all := settingUses(k.Store.State())[location]
		if len(all) == 0 {
			return 0, nil
		}

		err := k.markers.Identify(ctx, all[attempts%len(all)])
		attempts++
		if err != nil && attempts == 1 {
			k.Log.Info("failed to mark a repository; will retry", "repository", location, "error", err)
		}
		return backoff.Delay(attempts, time.Second, time.Minute), nil
	}
}

// leaderController returns the controller that marks the repositories in the settings, right after pgctl up has proved
// that all hosts share them. It also forgets identities that nothing uses, so that their locations can be used anew.
func (k *keeper) leaderController() service.Controller {
	return service.Controller{
		Name:  "repository-identities",
		Pause: keysPause,
		Topics: []fsm.Topic{
			fsm.RepositoriesTopic, fsm.SettingsTopic, fsm.ClustersTopic, fsm.HistoryTopic,
		},
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{{}: state.Index()}
			for location, all := range settingUses(state) {
				if state.RepositoryIdentity(all[0].Repository.Location()).ID == "" {
					keys[service.Key{Name: location}] = 0
				}
			}
			return keys
		},
		New: func(key service.Key) service.Step {
			if key.Name == "" {
				return k.forgetUnused
			}
			return k.settingMarker(key.Name)
		},
	}
}

func (k *keeper) forgetUnused(ctx context.Context) (time.Duration, error) {
	state := k.Store.State()
	used := allUses(state)
	for identity := range state.RepositoryIdentities() {
		if len(used[identity.Location.String()]) > 0 {
			continue
		}

		forget := fsm.SetRepositoryIdentity{Location: identity.Location, Previous: identity.ID}
		if _, err := server.Commit(ctx, k.Store, forget); err != nil {
			return 0, err
		}
	}
	return 0, nil
}
