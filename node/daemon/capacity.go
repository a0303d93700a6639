package daemon

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/provision/volume"
)

// poolSpace returns the size of a storage pool, or of the data directory for "".
func (d *daemon) poolSpace(pool string) (model.PoolSpace, error) {
	if pool == "" {
		return capacity.DirectorySpace(d.config.DataDir)
	}
	switch config := d.config.Pools[pool]; config.Type {
	case volume.LVM:
		total, free, err := d.volumes.GroupSpace(context.Background(), pool) // it has a timeout
		return model.PoolSpace{Total: total, Free: free, Enforced: true}, err
	case volume.Loop:
		space, err := capacity.DirectorySpace(config.Path)
		usable := func(n int64) int64 { return max(n-volume.LoopReserve, 0) }
		return model.PoolSpace{Total: usable(space.Total), Free: usable(space.Free), Enforced: true}, err
	default:
		return capacity.DirectorySpace(config.Path)
	}
}
