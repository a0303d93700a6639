package instance

import (
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/process"
)

// Preview asks the running instance self what changing the cluster's parameters to wanted would do. It uses a
// connection of its own and changes nothing. It fails with model.CodeNotFound if self is on another host or its
// PostgreSQL version is not installed here, like Locate if a disk is missing, and otherwise like
// control.Instance.PreviewParameters.
func (d Deps) Preview(
	ctx context.Context, self model.Instance, cluster model.Cluster, wanted map[string]string,
) (control.Preview, error) {
	version, ok := (&model.Host{Postgres: d.Versions()}).Installation(cluster.Spec.Version)
	if !ok || self.Host != d.Host {
		return control.Preview{}, model.Errorf(model.CodeNotFound, "instance %s does not run on this host", self.Name)
	}

	root, _, err := d.Disks.rootsOf(self.Name)
	if err != nil {
		return control.Preview{}, err
	}
	pg, err := control.New(control.Options{
		Data:        root,
		Name:        self.Name,
		Cluster:     self.Cluster,
		Incarnation: self.Incarnation,
		Version:     version,
		SocketDir:   d.SocketDir,
		Port:        cluster.Status.Port,
		OSUser:      d.OSUser,
		Processes:   process.Local{},
		Log:         d.Log,
	})
	if err != nil {
		return control.Preview{}, err
	}
	return pg.PreviewParameters(ctx, cluster.Spec.Parameters, wanted)
}
