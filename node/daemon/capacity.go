package daemon

import (
	"github.com/pgctl/pgctl/node/capacity"
	"github.com/pgctl/pgctl/node/model"
)

// poolSpace returns the size of a storage pool, or of the data directory for "".
func (d *daemon) poolSpace(pool string) (model.PoolSpace, error) {
	if pool == "" {
		return capacity.DirectorySpace(d.config.DataDir)
	}
	return capacity.DirectorySpace(d.config.Pools[pool])
}
