package daemon

import (
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/volumes"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/provision/volume"
)

func (d *daemon) newVolumes(deps instance.Deps) *volumes.Manager {
	store := &volume.Store{DataDir: d.config.DataDir, Run: volume.RunDirectly}
	if deps.Units {
		store.Run = volume.RunInUnit
	}
	return &volumes.Manager{
		Host: d.config.Name, Pools: d.config.Pools, Disks: deps.Disks, Volumes: store, Store: d.store,
		CaughtUp: d.catchUp.isDone, DirectorySizes: d.directorySizes, RecordEvent: d.events.record, Log: d.log,
	}
}

// directorySizes returns what pgview has measured of the local instances.
func (d *daemon) directorySizes() map[string]map[model.VolumeKind]int64 {
	all := map[string]map[model.VolumeKind]int64{}
	for _, o := range d.sampler.Overviews() {
		all[o.Instance] = map[model.VolumeKind]int64{}
		for _, p := range o.Partitions {
			if p.Size != nil {
				all[o.Instance][model.VolumeKind(p.Type)] = *p.Size
			}
		}
	}
	return all
}
