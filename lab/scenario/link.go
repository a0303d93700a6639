package scenario

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/lab/hosts"
	"github.com/pgctl/pgctl/lab/promise"
	"github.com/pgctl/pgctl/model"
)

// linkScenarios have a primary whose host answers, but whose network is of no use.
func linkScenarios() []Scenario {
	lost := codes{"link-faulty", "commits-blocked", "election-running", "promotion-running"}
	large := Scenario{
		Name: "large packets lost", MaxGap: promise.FailoverLimit, causes: lost, spoils: true,
		fault: dropLargePackets(""),
	}
	return append(large.on(primaryRole, leadingPrimaryRole),
		Scenario{
			Name: "large packets lost on PostgreSQL's port", MaxGap: promise.FailoverLimit, causes: lost, spoils: true,
			fault: dropLargePackets("tcp sport $PORT"),
		},
		Scenario{
			Name: "primary without a default route", MaxGap: time.Minute, causes: codes{"primary-no-route"},
			fault: losePrimarysRoute,
		},
		Scenario{
			Name: "primary and one standby cut apart", NoFailover: true, MaxGap: steadyGap, victim: standbyRole,
			fault: cutFromVictim,
		},
	)
}

// dropLargePackets drops full packets that match an nftables expression between the primary's host and the others, as a
// wrong MTU does. Small commits still pass, until a large one is in their way.
func dropLargePackets(match string) fault {
	large := match + " meta length > 1400 drop; "
	hole := change{rules: "add rule inet fw in ip saddr { $OTHERS } " + large +
		"add rule inet fw out ip daddr { $OTHERS } " + large}

	return func(ctx context.Context, r *run) error {
		return r.withChange(ctx, []hosts.Host{r.primaryHost()}, hole, func() error {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if _, err := r.app(brief, "create table big as select generate_series(1, 5000)"); err == nil {
				return errors.New("a large commit has passed")
			}

			if err := r.expectFailover(ctx); err != nil {
				return err
			}
			return r.poll(ctx, "the status to name the link", func(ctx context.Context) error {
				status, err := r.serverAPIs[r.standbyHosts()[0].Name].Status(ctx, r.cluster, client.ReadOptions{})
				if err == nil && (len(status.Problems) == 0 || status.Problems[0].Code != "link-faulty") {
					return errors.New(status.Summary)
				}
				return err
			})
		})
	}
}

// expectFailover waits until another instance has been promoted and accepts writes.
func (r *run) expectFailover(ctx context.Context) error {
	err := r.poll(ctx, "a failover", func(ctx context.Context) error {
		status, err := r.serverAPIs[r.standbyHosts()[0].Name].Status(ctx, r.cluster, client.ReadOptions{})
		if err == nil && (status.Phase != model.Steady || status.Primary == r.before.primary.name) {
			return errors.New("no other instance is the primary")
		}
		return err
	})
	return errors.Join(err, r.waitForWrites(ctx))
}

func losePrimarysRoute(ctx context.Context, r *run) error {
	return r.withChange(ctx, []hosts.Host{r.primaryHost()}, noDefaultRoute, func() error {
		if _, err := r.waitForProblem(ctx, "primary-no-route"); err != nil {
			return err
		}
		if err := r.runRemedy(ctx); err != nil {
			return err
		}
		return r.expectFailover(ctx)
	})
}

// cutFromVictim requires the same story from every server, although the victim's has no heartbeats of the primary.
func cutFromVictim(ctx context.Context, r *run) error {
	if err := r.Lab.Cut(ctx, r.primaryHost(), []hosts.Host{r.victim.host}, hosts.BothWays, hosts.Ports{}); err != nil {
		return err
	}
	return r.poll(ctx, "every server to name the partition", func(ctx context.Context) error {
		for name, server := range r.serverAPIs {
			status, err := server.Status(ctx, r.cluster, client.ReadOptions{})
			if err != nil {
				return err
			}
			if status.Health != api.LevelDegraded || status.Problems[0].Code != "hosts-partitioned" {
				return fmt.Errorf("%s says %s: %s", name, status.Health, status.Summary)
			}
		}
		return nil
	})
}
