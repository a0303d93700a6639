package scenario

import (
	"context"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
)

// DriverDSN returns the connection string of the cluster under test for a driver. It returns the error of
// client.Client.DSN.
func (env *Env) DriverDSN(ctx context.Context, request api.DSNRequest) (api.DSN, error) {
	return env.api.DSN(ctx, env.cluster, request)
}

func (r *run) buildDrivers(ctx context.Context) (drivers.Programs, error) {
	dir, err := os.MkdirTemp(r.dir, "drivers")
	if err != nil {
		return "", err
	}
	return drivers.Build(ctx, dir)
}

// underDrivers injects f while every installed driver writes with its own connection string.
func underDrivers(f fault) fault {
	return func(ctx context.Context, r *run) error {
		text, err := r.DSN(ctx)
		if err != nil {
			return err
		}
		programs, err := r.buildDrivers(ctx)
		if err != nil {
			return err
		}
		admin, err := pgx.ParseConfig(text)
		if err != nil {
			return err
		}
		admin.DialFunc = r.Lab.Dial

		var configs []drivers.Config
		for _, driver := range api.Drivers {
			out, err := r.DriverDSN(ctx, api.DSNRequest{Driver: driver, Pooler: r.route.Pooler})
			if err != nil {
				return err
			}
			if programs.Installed(driver) {
				configs = append(configs, drivers.Config{Driver: driver, DSN: out.DSN, Command: r.Lab.ClientCommand})
			}
		}

		gaps, err := programs.Measure(ctx, admin, configs,
			func(ctx context.Context) error { return f(ctx, r) }, func(context.Context) error { return nil })
		r.logf("longest write gap by driver: %v", gaps)
		return err
	}
}
