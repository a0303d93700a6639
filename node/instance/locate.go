package instance

import (
	"syscall"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
)

// Locate returns a handle with which a feature can find the files of a local instance and connect to it. It changes
// nothing and shares no state with the instance's manager. The path of an instance that has no data yet may change.
//
// It fails with node.ErrVolumePending while a volume of the instance is not mounted, with model.CodeUnavailable if
// another of its disks is missing, and otherwise like control.NewHandle.
func (d Deps) Locate(i model.Instance, cluster model.Cluster) (*control.Handle, error) {
	root, walRoot, err := d.Disks.rootsOf(i.Name)
	if err != nil {
		return nil, err
	}
	return control.NewHandle(control.Options{
		Data:        root,
		WALRoot:     walRoot,
		Name:        i.Name,
		Cluster:     i.Cluster,
		Incarnation: i.Incarnation,
		Version:     model.PostgresVersion{Major: cluster.Spec.Version},
		SocketDir:   d.SocketDir,
		Port:        cluster.Status.Port,
		OSUser:      d.OSUser,
		User:        d.userOf(&cluster),
		Log:         d.Log.With("instance", i.Name),
		OtherPort:   cluster.Status.OtherPort,
		Processes:   d.processes(i.Name, func() model.Resources { return cluster.Spec.Resources }),

		HostCertificates: cluster.Spec.HasHostCertificates,
	})
}

// Credential returns that of the processes of a cluster with the given OS user, which may be 0. It is nil if they run
// as the daemon's user. In a daemon that runs as root, it fails with model.CodeInvalid if Deps.OSUser does not exist.
func (d Deps) Credential(user model.OSUser) (*syscall.Credential, error) {
	return control.CredentialOf(d.OSUser, d.userOf(&model.Cluster{Status: model.Status{OSUser: user}}))
}
