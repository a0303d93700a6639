package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision/host"
)

// bootWithin is how long a host may take to boot, its firmware included.
const bootWithin = 15 * time.Minute

func rebootHosts(c *cli.Context) error {
	r, err := openFleet(c)
	if err != nil {
		return err
	}
	defer r.leave()
	ctx := c.Context
	chosen, err := r.named(c.Args().Slice())
	if err != nil {
		return err
	}
	if err := r.each(r.crews, func(w *crew) error { return r.login(ctx, w) }); err != nil {
		return err
	}
	if _, err := r.connect(ctx); err != nil {
		return err
	}
	leads, err := r.leaders(ctx)
	if err != nil {
		return err
	}
	if err := r.print(leads, func(out io.Writer) {
		fmt.Fprintln(out, "HOST\tHANDS OVER")
		for _, w := range chosen {
			fmt.Fprintf(out, "%s\t%s\n", w.entry.Name, strings.Join(leads[w.entry.Name], ", "))
		}
	}); err != nil || c.Bool("dry-run") {
		return err
	}
	if !c.Bool("yes") && !r.logins.Person.Confirm("Reboot "+strings.Join(c.Args().Slice(), ", ")+", one after the other?") {
		return model.Errorf(model.CodeRefused, "nothing was done").WithHint("--yes does it without asking")
	}
	before, err := r.api.Statuses(ctx, client.Read{})
	if err != nil {
		return err
	}
	for _, w := range chosen {
		err := r.dispensable(ctx, w.entry.Name)
		if err == nil {
			err = r.reboot(ctx, w, before.Clusters)
		}
		if err == nil {
			err = r.recovered(ctx, w, before.Clusters)
		}
		if err != nil {
			return r.failed(w, err)
		}
		r.say("%s is back", w.entry.Name)
	}
	return nil
}

// heardWithin is how lately a server must have been heard to count as there.
const heardWithin = 5 * time.Second

// dispensable says why a host may not go down now, or nil.
func (r *fleet) dispensable(ctx context.Context, host string) error {
	out, err := r.api.Servers(ctx)
	if err != nil {
		return err
	}
	return majorityWithout(host, out.Servers)
}

func lately(s api.Server) bool {
	return s.HeardMs != nil && time.Duration(*s.HeardMs)*time.Millisecond <= heardWithin
}

// majorityWithout refuses to take a server from the others when too few of them are heard.
func majorityWithout(host string, servers []api.Server) error {
	votes, left, votesToo := 0, 0, false
	for _, s := range servers {
		switch {
		case s.Role == "joining":
			continue
		case s.Name == host:
			votesToo = true
		case lately(s):
			left++
		}
		votes++
	}
	if !votesToo || left > votes/2 || votes < 3 { // fewer bear no loss anyway
		return nil
	}
	return model.Errorf(model.CodeRefused, "%s is one of %d servers, and only %d of the others are heard: without it there would be no majority, and no failover", host, votes, left).
		WithHint("bring the others back first; pgctl servers lists them")
}

// named are the crews of hosts, in the order in which they are named.
func (r *fleet) named(hosts []string) ([]*crew, error) {
	if len(hosts) == 0 {
		return nil, usageError("which hosts?").WithHint("usage: pgctl host reboot HOST...")
	}
	var chosen []*crew
	for _, name := range hosts {
		i := slices.IndexFunc(r.crews, func(w *crew) bool { return w.entry.Name == name })
		if i < 0 {
			return nil, model.Errorf(model.CodeNotFound, "there is no host %s in the list", name).At("HOST")
		}
		if !slices.Contains(chosen, r.crews[i]) {
			chosen = append(chosen, r.crews[i])
		}
	}
	return chosen, nil
}

// leaders are the clusters whose leader is on a host, by host.
func (r *fleet) leaders(ctx context.Context) (map[string][]string, error) {
	list, err := r.api.Clusters(ctx, client.Read{Consistent: true})
	if err != nil {
		return nil, err
	}
	leads := map[string][]string{}
	for _, c := range list.Clusters {
		detail, err := r.api.Cluster(ctx, c.Name, client.Read{})
		if err != nil {
			return nil, err
		}
		at := slices.IndexFunc(detail.Instances, func(i api.InstanceDetail) bool { return i.Name == c.Primary })
		if at >= 0 {
			on := detail.Instances[at].Host
			leads[on] = append(leads[on], c.Name)
		}
	}
	return leads, nil
}

// reboot moves the leaders away, and returns when the host has booted again.
func (r *fleet) reboot(ctx context.Context, w *crew, before []api.ClusterStatus) error {
	leads, err := r.leaders(ctx) // anew: the host before it may have handed over to this one
	if err != nil {
		return err
	}
	for _, cluster := range leads[w.entry.Name] {
		r.say("%s: %s hands over", w.entry.Name, cluster)
		// One that has no standby to lead goes down with its host: that is refused, as any switchover is that cannot work.
		out, err := r.api.Switchover(ctx, cluster, "")
		if err == nil {
			err = r.asBefore(ctx, cluster, out.Index, before)
		}
		if err != nil {
			return err
		}
	}
	answer, err := w.hand.Ask(ctx, host.Request{Look: &host.Question{}})
	if err != nil {
		return err
	}
	boot := answer.Facts.Boot
	r.say("%s: reboots", w.entry.Name)
	if _, err := w.hand.Ask(ctx, host.Request{Do: &host.Step{Do: host.Reboot}}); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, bootWithin)
	defer cancel()
	for {
		err := r.booted(limited, w, boot)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-limited.Done():
			return model.Errorf(model.CodeUnavailable, "it is not back after %s: %s", bootWithin, model.Message(err)).
				WithHint("look at its console; its clusters go on without it")
		case <-time.After(time.Second):
		}
	}
}

// booted logs in anew. It fails as long as the host has not left the boot that it was in.
func (r *fleet) booted(ctx context.Context, w *crew, boot string) error {
	old, hand := w.remote.Load(), w.hand
	if err := r.login(ctx, w); err != nil {
		return err
	}
	_ = hand.Close() // both ended with the host
	_ = old.Close()
	answer, err := w.hand.Ask(ctx, host.Request{Look: &host.Question{}})
	if err == nil && answer.Facts.Boot == boot {
		err = model.Errorf(model.CodeUnavailable, "it has not gone down yet")
	}
	return err
}
