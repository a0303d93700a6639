package classes

import (
	"context"
	"slices"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/waves"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// catchUp returns the leader controller that begins a rollout for the members that have missed one, as a deleted
// cluster does. It has a key for each class that has such members.
func catchUp(store fsm.Store) service.Controller {
	return service.Controller{
		Name: "class-catch-up", Topics: []fsm.Topic{fsm.ClustersTopic, fsm.FleetRolloutsTopic}, Pause: time.Second,
		Keys: func(state *fsm.State) service.Keys {
			keys := service.Keys{}
			for class := range state.Classes() {
				if len(missed(state, class)) > 0 {
					keys[service.Key{Name: class.Name}] = state.Index()
				}
			}
			return keys
		},
		Reconcile: func(ctx context.Context, key service.Key) (time.Duration, error) {
			state := store.State()
			class, _ := state.Class(key.Name)
			members := missed(state, class)
			if len(members) == 0 {
				return 0, nil
			}

			rollout := waves.Empty(state, model.FleetClass, class.Name)
			rollout.Waves = []model.Wave{{Clusters: namesOf(members)}} // the others have tried the change
			_, err := server.Commit(ctx, store, waves.Begin(rollout)...)
			return 0, err
		},
	}
}

// missed leaves out the members that a rollout of this version has tried, since they would refuse it again.
func missed(state *fsm.State, class model.Class) []*model.Cluster {
	if _, isRolling := state.UnfinishedRollout(model.FleetClass, class.Name); isRolling {
		return nil
	}

	var excused []string
	for _, r := range state.FleetRollouts() {
		for _, w := range r.Waves {
			if r.Subject == class.Name && r.Revision > class.Revision {
				excused = append(excused, w.Excused...)
			}
		}
	}
	return slices.DeleteFunc(membersBehind(state, class), func(c *model.Cluster) bool {
		return slices.Contains(excused, c.Name)
	})
}
