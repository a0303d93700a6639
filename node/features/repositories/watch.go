package repositories

import (
	"context"
	"maps"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/internal/panics"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// The times between two looks for a marker. They decide only how soon the status knows, since each write looks itself.
const (
	directoryInterval = 5 * time.Second
	bucketInterval    = 30 * time.Second // requests cost money
	faultSpeedup      = 5                // while the marker is missing
)

// hostController returns the controller that has a key for each location which a local instance uses.
func (k *keeper) hostController() service.Controller {
	return service.Controller{
		Name:   "repository-markers",
		Pause:  keysPause,
		Topics: []fsm.Topic{fsm.HostTopic(k.Config.Name), fsm.RepositoriesTopic},
		Keys:   k.hostKeys,
		New:    func(key service.Key) service.Step { return (&watcher{keeper: k, location: key.Name}).step },
	}
}

// hostKeys also forgets the faults of other locations.
func (k *keeper) hostKeys(state *fsm.State) service.Keys {
	local := hostUses(state, k.Config.Name)
	keys := service.Keys{}
	for location, all := range local {
		id := state.RepositoryIdentity(all[0].Repository.Location()).ID
		keys[service.Key{Name: location}] = service.Version(id)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.faults, func(location string, _ model.RepositoryFault) bool { return local[location] == nil })
	return keys
}

// watcher follows one location on one host.
type watcher struct {
	*keeper
	location string
	finder   finder
	failures int // of looks; each moves on to the credentials of another cluster
}

func (w *watcher) step(ctx context.Context) (time.Duration, error) {
	state := w.Store.State()
	all := hostUses(state, w.Config.Name)[w.location]
	if len(all) == 0 {
		return directoryInterval, nil // until the key disappears
	}
	u := all[w.failures%len(all)]
	if state.RepositoryIdentity(u.Repository.Location()).ID == "" {
		w.setFault("")
		return 0, nil // until its first writer marks it
	}

	fault, err := w.finder.find(ctx, w.keeper, u)
	if err != nil {
		w.failures++ // archiving and checks report a repository that cannot be reached
	}
	w.setFault(fault)

	interval := directoryInterval
	if u.IsS3() {
		interval = bucketInterval
	}
	if fault != "" {
		interval /= faultSpeedup
	}
	return service.Aligned(interval), nil
}

func (w *watcher) setFault(fault model.RepositoryFault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if fault == "" {
		delete(w.faults, w.location)
	} else {
		w.faults[w.location] = fault
	}
}

// finder looks for a marker without waiting for a file system that hangs. A process would be too expensive for that, so
// it abandons a goroutine, and starts no other until that has ended.
type finder struct {
	pending chan finding
}

type finding struct {
	fault model.RepositoryFault
	err   error
}

func (f *finder) find(ctx context.Context, k *keeper, u backups.Use) (model.RepositoryFault, error) {
	ctx, cancel := context.WithTimeout(ctx, backups.MarkerTimeout)
	defer cancel()
	access, err := k.markers.Access(ctx, u)
	if err != nil {
		return "", err
	}

	if f.pending == nil {
		result := make(chan finding, 1)
		f.pending = result
		go func() {
			var found finding
			defer func() { result <- found }()
			defer panics.ToError(&found.err)
			found.fault, found.err = repository.FindMarker(ctx, access)
		}()
	}
	select {
	case found := <-f.pending:
		f.pending = nil
		return found.fault, found.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

func (k *keeper) addDetails(i model.Instance, _ bool, details *model.InstanceDetails) {
	details.RepositoryFault = k.faultOf(i, model.FirstRepository)
	details.SecondRepositoryFault = k.faultOf(i, model.SecondRepository)
}

func (k *keeper) faultOf(i model.Instance, name model.RepositoryName) model.RepositoryFault {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.faults) == 0 {
		return ""
	}

	c, _ := k.Store.State().Cluster(i.Cluster)
	return k.faults[c.Spec.Backup.Of(name).Repository.Location().String()]
}
