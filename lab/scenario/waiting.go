package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/lab/drivers"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

const (
	// knownAfter is how long a connection must be open for the next holder of its virtual IP to know it.
	knownAfter = 2 * time.Second
	// savedAfter is that time for a holder that reboots.
	savedAfter = 7 * time.Second
	// freedWithin is far below the two hours of the kernel's keepalive, which would free some clients anyway.
	freedWithin = 20 * time.Second
)

// waitingScenarios have clients that send nothing, and so cannot find out by themselves that their server is gone.
func waitingScenarios() []Scenario {
	return []Scenario{
		{
			Name: "waiting clients: power loss of the primary", MaxGap: failoverGap, causes: primaryLost, route: viaVIP,
			fault: freesClients(drivers.Waits, losePrimary),
		},
		throughVIP("waiting clients: power loss of the pooler", viaPoolerVIP,
			freesClients(drivers.Waits, losePoolerVIPHolder)),
		{
			Name: "waiting clients: reboot of the only instance", MaxGap: time.Minute, causes: allLost, route: viaVIP,
			size: 1, fault: freesClients(drivers.Waits, powerCyclePrimary),
		},
		{
			Name: "waiting clients: documented listeners with a host list", MaxGap: failoverGap, causes: primaryLost,
			route: viaHostList, fault: freesClients(drivers.Listens, losePrimary),
		},
		{
			Name: "waiting clients: one of three applications never reconnects", MaxGap: failoverGap, causes: primaryLost,
			fresh: true, fault: namesMissingApplication,
		},
	}
}

func powerCyclePrimary(ctx context.Context, r *run) error {
	if err := harness.Sleep(ctx, savedAfter-knownAfter); err != nil {
		return err
	}
	return errors.Join(r.powerOff(ctx, r.primaryHost()), r.powerOn(ctx, r.primaryHost()), r.waitForWrites(ctx))
}

// freesClients injects f, and requires that it ends all sessions of the real drivers on the scenario's route.
func freesClients(behavior drivers.Behavior, f fault) fault {
	return func(ctx context.Context, r *run) error {
		clients, err := r.startWaitingClients(ctx, behavior)
		for _, c := range clients {
			defer c.Stop()
		}
		if err != nil {
			return err
		}
		sockets, err := r.socketsOf(ctx, clients)
		if err != nil {
			return err
		}

		if err := f(ctx, r); err != nil {
			return err
		}
		err = harness.Poll(ctx, freedWithin, "the sessions to end", func(ctx context.Context) error {
			left, err := r.socketsOf(ctx, clients)
			if left > 0 {
				return fmt.Errorf("%d of %d are still established", left, sockets)
			}
			return errors.Join(err, drivers.AreAt(drivers.Freed, clients)(ctx))
		})
		if err != nil {
			return err
		}

		writes := r.client.Report()
		took := time.Since(writes.GapBegan).Seconds()
		r.logf("all %d sessions ended within %.2f s, %.2f times the write gap",
			sockets, took, took/writes.LongestGap.Seconds())
		return nil
	}
}

// startWaitingClients returns once the clients have waited for knownAfter. The caller must stop them, also after an
// error.
func (r *run) startWaitingClients(ctx context.Context, behavior drivers.Behavior) ([]*drivers.Client, error) {
	programs, err := r.buildDrivers(ctx)
	if err != nil {
		return nil, err
	}

	var clients []*drivers.Client
	for _, driver := range behavior.Drivers() {
		request := r.route
		request.Driver = driver
		out, err := r.DriverDSN(ctx, request)
		if err != nil {
			return clients, err
		}
		if behavior == drivers.Waits {
			out.DSN = withDefaultTimeouts(out.DSN)
		}

		c, err := programs.Start(ctx, drivers.Config{
			Driver:   driver,
			Behavior: behavior,
			DSN:      out.DSN,
			Password: r.application.Password,
			Command:  r.Lab.ClientCommand,
		})
		if err != nil {
			return clients, err
		}
		clients = append(clients, c)
	}

	allWait := drivers.AreAt(drivers.Waiting, clients)
	if err := r.poll(ctx, "the clients to connect", allWait); err != nil {
		return clients, err
	}
	return clients, errors.Join(harness.Sleep(ctx, knownAfter), allWait(ctx))
}

// withDefaultTimeouts removes the keepalives and timeouts from a URI of pgctl dsn.
func withDefaultTimeouts(dsn string) string {
	address, query, _ := strings.Cut(dsn, "?")
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(parameter string) bool {
		parameter = strings.ToLower(parameter)
		return strings.Contains(parameter, "keepalive") || strings.Contains(parameter, "timeout")
	})
	return address + "?" + strings.Join(kept, "&")
}

// socketsOf counts the established connections of the clients, which includes those that no driver is watching.
func (r *run) socketsOf(ctx context.Context, clients []*drivers.Client) (count int, err error) {
	out, err := r.Lab.ClientCommand(ctx, "ss", "--tcp", "--numeric", "--processes", "state", "established").Output()
	for _, c := range clients {
		count += strings.Count(string(out), fmt.Sprintf("pid=%d,", c.PID))
	}
	return count, err
}

// namesMissingApplication powers off the primary under three listeners, of which two reconnect after an error.
func namesMissingApplication(ctx context.Context, r *run) error {
	var applications sync.WaitGroup
	defer applications.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()

	want := map[string]api.ReturnState{
		"web":     api.ReturnReturned,
		"billing": api.ReturnReturned,
		"mailer":  api.ReturnMissing,
	}
	for name, state := range want {
		applications.Go(func() {
			r.listenAs(running, name)
			for state == api.ReturnReturned && harness.Sleep(running, 100*time.Millisecond) == nil {
				r.listenAs(running, name)
			}
		})
	}

	err := errors.Join(harness.Sleep(ctx, savedAfter), losePrimary(ctx, r))
	if err := errors.Join(err, r.waitForEvent(ctx, model.EventClientsMissing, `"mailer"`)); err != nil {
		return err
	}
	clients, err := r.api.Clients(ctx, r.cluster)
	if err != nil || clients.Failover == nil {
		return errors.Join(err, errors.New("pgctl client list shows no failover"))
	}

	for _, a := range clients.Failover.Applications {
		if a.State == want[a.Name] {
			delete(want, a.Name)
		}
	}
	if len(want) > 0 {
		return fmt.Errorf("pgctl client list lacks %v: %+v", want, clients.Failover.Applications)
	}
	return nil
}

// listenAs waits in one session of an application until that fails.
func (r *run) listenAs(ctx context.Context, application string) {
	config, err := pgx.ParseConfig(r.application.ConnString() + "&application_name=" + application)
	if err != nil {
		return
	}
	config.DialFunc = r.Lab.Dial
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return
	}
	defer conn.Close(ctx)

	_, _ = conn.WaitForNotification(ctx) // none is sent
}
