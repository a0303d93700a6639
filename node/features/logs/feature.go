package logs

import (
	"path/filepath"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

// New returns the feature that shows and exports the logs of instances.
func New(env feature.Env, reader *Reader) feature.Feature {
	exporter := &Exporter{
		Reader:      reader,
		DataDir:     env.Config.DataDir,
		ConfigDir:   filepath.Dir(env.Config.Path),
		RecordEvent: env.RecordEvent,
	}
	check := func(name, value string) error { return CheckSetting(name, []byte(value)) }

	return feature.Feature{
		Routes:          Routes(reader),
		Methods:         reader.Methods(),
		HostControllers: []service.Controller{exporter.Controller()},
		Reconcilers:     []instance.BackgroundReconciler{TableReconciler()},
		Settings: []settings.Declaration{
			settings.Raw{
				Name: SettingSyslog, Check: check,
				Doc: "tcp://, tls:// or udp:// URL that receives the logs, or off",
			},
			settings.Raw{
				Name: SettingHTTP, Check: check,
				Doc: "https:// or http:// URL that receives the logs, or off",
			},
		},
	}
}

// NewReader returns the Reader of a daemon.
func NewReader(env feature.Env) *Reader {
	disks := instance.NewDisks(env.Config)
	locate := func(i model.Instance) (userfs.Files, string) {
		var user model.OSUser
		if c, _ := env.Store.State().Cluster(i.Cluster); env.Postgres.Units { // only units have a cluster's own user
			user = c.Status.OSUser
		}

		path := disks.ServerLog(i)
		return control.FilesOf(filepath.Dir(filepath.Dir(path)), env.Config.PostgresUser, user), path
	}
	return &Reader{Host: env.Config.Name, Store: env.Store, Peers: env.Peers, Locate: locate}
}
