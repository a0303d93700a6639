package logs

import (
	"path/filepath"

	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/service"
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
	return &Reader{
		Host:  env.Config.Name,
		Store: env.Store,
		Peers: env.Peers,
		Path:  instance.NewDisks(env.Config).ServerLog,
	}
}
