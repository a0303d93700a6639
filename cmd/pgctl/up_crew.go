package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

// groupWithin is how long the daemons may take to find each other.
const groupWithin = time.Minute

// crew is who works on one host.
type crew struct {
	entry  provision.ListEntry
	remote atomic.Pointer[provision.Remote] // another one after a reboot
	hand   hand
	facts  *host.Facts
	steps  []host.Step
}

// hand works on a host as root.
type hand interface {
	Ask(ctx context.Context, request host.Request) (host.Answer, error)
	Close() error
}

// api is where the host's daemon answers. It is asked from the host itself: it need not be reachable from here.
func (w *crew) api() string { return net.JoinHostPort(w.entry.Address, strconv.Itoa(apiPort)) }

// each works on several hosts at once, and shows what went wrong with any of them.
func (r *fleet) each(crews []*crew, do func(*crew) error) error {
	failures := make([]error, len(crews))
	var work sync.WaitGroup
	for i, w := range crews {
		work.Go(func() { failures[i] = do(w) })
	}
	work.Wait()
	if err := r.Context.Context.Err(); err != nil {
		return err // somebody interrupted it: no host is to blame
	}
	var failed []error
	for i, err := range failures {
		if err != nil {
			failed = append(failed, r.failed(crews[i], err))
		}
	}
	if len(failed) < 2 {
		return errors.Join(failed...)
	}
	for _, err := range failed {
		r.say("%s", model.Message(err))
	}
	return model.Errorf(model.CodeOf(failed[0]), "%d of %d hosts failed", len(failed), len(crews)).
		WithHint("run this again when that is put right: it does what is missing")
}

// leave logs out everywhere.
func (r *fleet) leave() {
	for _, w := range r.crews {
		if w.hand != nil {
			_ = w.hand.Close() // all that counts was answered
		}
		if remote := w.remote.Load(); remote != nil {
			_ = remote.Close()
		}
	}
}

// login starts the program on a host, as root.
func (r *fleet) login(ctx context.Context, w *crew) error {
	if r.here {
		w.hand = &host.Hand{}
		return nil
	}
	remote, err := r.logins.Dial(ctx, w.entry.SSH)
	if err != nil {
		return err
	}
	w.remote.Store(remote)
	system, err := remote.System(ctx)
	if err != nil {
		return err
	}
	if system != r.system {
		return model.Errorf(model.CodeInvalid, "the host is %s, the program for it %s", system, r.system).
			WithHint("--binary names a pgctl that was built for it").At("binary")
	}
	if err := remote.Upload(ctx, r.program); err != nil {
		return err
	}
	started, err := r.logins.Start(ctx, remote, r.program)
	if err == nil {
		w.hand = started
	}
	return err
}

// look logs in, and finds out what is missing.
func (r *upRun) look(ctx context.Context, w *crew) error {
	if err := r.login(ctx, w); err != nil {
		return err
	}
	wish, err := r.keys.wish(w.entry, nil, time.Now())
	if err != nil {
		return err
	}
	answer, err := w.hand.Ask(ctx, host.Request{Look: wish.Question()})
	if err != nil {
		return err
	}
	w.facts = answer.Facts
	if problems := wish.Problems(w.facts, time.Now(), r.keys.Certificate); len(problems) > 0 {
		for _, p := range problems[1:] {
			r.say("%s: %s", w.entry.Name, model.Message(p))
		}
		return problems[0]
	}
	if wish, err = r.keys.wish(w.entry, w.facts, time.Now()); err != nil {
		return err
	}
	w.steps = wish.Plan(w.facts)
	return nil
}

// reach lets a host try the ports of all others. Where a daemon runs already, datagrams are not answered by us.
func (r *upRun) reach(ctx context.Context, w *crew) error {
	var ports []host.Port
	owner := map[string]string{}
	for _, other := range r.crews {
		if other == w {
			continue
		}
		for _, p := range r.keys.ports(other.entry) {
			if p.Network == "udp" && other.facts.Units[host.Daemon].Active {
				continue
			}
			ports, owner[p.String()] = append(ports, p), other.entry.Name
		}
	}
	return w.reaches(ctx, ports, owner)
}

// reaches lets a host try ports of others, whose names are known by port.
func (w *crew) reaches(ctx context.Context, ports []host.Port, owner map[string]string) error {
	if len(ports) == 0 {
		return nil
	}
	answer, err := w.hand.Ask(ctx, host.Request{Reach: ports})
	if err != nil {
		return err
	}
	for _, p := range ports {
		if why := answer.Unreached[p.String()]; why != "" {
			return model.Errorf(model.CodeUnavailable, "it cannot reach %s on %s: %s (%d of %d ports of the others)",
				owner[p.String()], p, why, len(answer.Unreached), len(ports)).
				WithHint("open the ports of docs/ports.md between all hosts")
		}
	}
	return nil
}

// carryOut does the steps of one host.
func (r *fleet) carryOut(ctx context.Context, w *crew) error {
	for n, s := range w.steps {
		r.say("%s: %s (%d of %d)", w.entry.Name, s, n+1, len(w.steps))
		if _, err := w.hand.Ask(ctx, host.Request{Do: &s}); err != nil {
			return err
		}
	}
	return nil
}

// disown lets the machine that was replaced open nothing any more: only the certificate counts that the new one has.
func (r *upRun) disown(ctx context.Context) error {
	i := slices.IndexFunc(r.crews, func(w *crew) bool { return w.entry.Name == r.replaced })
	if i < 0 {
		return nil
	}
	certificate := []byte(r.crews[i].facts.Certificate) // a run before this one may have written it
	for _, step := range r.crews[i].steps {
		if step.File != nil && step.File.Path == host.Certificate {
			certificate = step.File.Text
		}
	}
	_, err := r.api.ReplacedHost(ctx, r.replaced, pki.Fingerprint(certificate))
	return err
}

// delegate has the servers renew the hosts' certificates from now on.
func (r *upRun) delegate(ctx context.Context) error {
	err := delegate(ctx, r.api, r.keys.authority)
	if model.CodeOf(err) == model.CodeRefused { // an authority that may have none below it
		r.say("%s", model.Message(err))
		return nil
	}
	return err
}

// await waits until the daemon of a host answers, and knows all hosts of the list.
func (r *fleet) await(ctx context.Context, w *crew) error {
	daemon, err := client.New(r.access([]string{w.api()}, r.through))
	if err != nil {
		return err
	}
	defer daemon.Close()
	return r.known(ctx, daemon)
}

// known waits until a daemon knows all hosts of the list.
func (r *fleet) known(ctx context.Context, daemon *client.Client) error {
	limited, cancel := context.WithTimeout(ctx, groupWithin)
	defer cancel()
	for {
		missing, err := r.missing(limited, daemon)
		if err == nil && missing == "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-limited.Done():
			if err == nil {
				err = fmt.Errorf("it does not know %s", missing)
			}
			return model.Errorf(model.CodeUnavailable, "its daemon is not in the group after %s: %s", groupWithin, model.Message(err)).
				WithHint("`journalctl -u pgctl` there says why")
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// missing is a host of the list that a daemon does not know, or "".
func (r *fleet) missing(ctx context.Context, daemon *client.Client) (string, error) {
	known, err := daemon.Hosts(ctx, client.Read{Consistent: true})
	if err != nil {
		return "", err
	}
	for _, w := range r.crews {
		if !slices.ContainsFunc(known.Hosts, func(h api.HostDetail) bool { return h.Name == w.entry.Name }) {
			return w.entry.Name, nil
		}
	}
	return "", nil
}
