package scenario

import (
	"context"
	"errors"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
)

// DriverDSN returns the connection string of the cluster under test for a driver.
func (env *Env) DriverDSN(ctx context.Context, request api.DSNRequest) (api.DSN, error) {
	return env.api.DSN(ctx, env.cluster, request)
}

// underDrivers injects f while every installed driver writes with its own connection string.
func underDrivers(f fault) fault {
	return func(ctx context.Context, r *run) error {
		dir, err1 := os.MkdirTemp(r.dir, "drivers")
		text, err2 := r.DSN(ctx)
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		programs, err1 := drivers.Build(ctx, dir)
		admin, err2 := pgx.ParseConfig(text)
		if err := errors.Join(err1, err2); err != nil {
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
