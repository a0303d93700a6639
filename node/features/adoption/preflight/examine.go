package preflight

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/adoption/outcome"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/system/netif"
	"github.com/pgctl/pgctl/system/systemd"
)

// A target names a member on a host by one of its fields.
type target struct {
	API     string // host:port of its Patroni
	DataDir string
}

type jobRequest struct {
	Target target
	User   foreign.User      // the host's postgres_user
	Pools  map[string]string // directories by the name of the pool
}

// examine gathers the facts about a member of this host.
func examine(ctx context.Context, request jobRequest) (f facts, err error) {
	user := request.User
	if err := user.CheckUnprivileged(); err != nil {
		return f, err
	}
	p, dir, err := request.Target.locate(user)
	if err != nil {
		return f, err
	}
	f.Directory, err = examineDirectory(user.Files().RealPath(dir), request)
	if err != nil {
		return f, err
	}
	d := &f.Directory

	if p != nil {
		f.Patroni, err = examinePatroni(ctx, p)
		if err != nil {
			return f, err
		}
		f.Unit = unitOf(ctx, p.PID)
		f.Companions = companionsOf(ctx, p)
		f.Strangers = user.Strangers(companionPrograms...)
	} else if pid, _, _, running := user.Postmaster(d.Path); running {
		f.Unit = unitOf(ctx, pid)
	}

	units := []string{f.Unit.Name}
	for _, c := range f.Companions {
		units = append(units, c.Unit)
	}
	f.Dependents = systemd.StoppedWith(ctx, units...)

	if d.ready() && !d.OfPgctl && d.Major >= config.OldestMajor {
		err = f.examineRunning(ctx, user, p)
	}
	return f, err
}

func (f *facts) examineRunning(ctx context.Context, user foreign.User, p *foreign.Patroni) (err error) {
	dir := f.Directory.Path
	f.Server, err = examineServer(ctx, user, dir, p)
	if err != nil {
		return err
	}
	f.Directory.ConfigFile = f.Server.Current["config_file"]
	pid, _, _, _ := user.Postmaster(dir)
	f.Environment = ownVariables(pid)
	ofHost, err := netif.Addresses()
	if err != nil {
		return err
	}
	f.FurtherAddresses = furtherAddresses(ofHost, f.Server.Addresses)

	conn, err := user.Connect(ctx, dir, p, "postgres")
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	s := outcome.Server{Conn: conn, Files: user.Files(), API: p}
	if p != nil {
		for _, m := range f.Patroni.Cluster.Members {
			s.MemberSlots = append(s.MemberSlots, model.Member{Name: m.Name}.Slot())
		}
	}
	for _, c := range f.Companions {
		if c.VirtualIP != "" {
			s.VirtualIPs = append(s.VirtualIPs, c.VirtualIP)
		}
	}
	f.Appearance, err = outcome.Record(ctx, s)
	f.Appearance.Passwords = nil
	return err
}

// locate returns the data directory, and its Patroni if it has one.
func (t target) locate(user foreign.User) (p *foreign.Patroni, dataDir string, err error) {
	if t.API == "" {
		p, err = user.FindPatroni(t.DataDir)
		if model.CodeOf(err) == model.CodeNotFound {
			err = nil
		}
		return p, t.DataDir, err
	}

	all, err := user.Patronis()
	var matches []*foreign.Patroni
	for _, p := range all {
		if _, port := p.API.Endpoint(); p.API.Address == t.API || strings.HasSuffix(t.API, fmt.Sprint(":", port)) {
			matches = append(matches, p)
		}
	}
	if len(matches) > 1 { // they listen on different addresses
		matches = slices.DeleteFunc(matches, func(p *foreign.Patroni) bool { return p.API.Address != t.API })
	}

	switch len(matches) {
	case 0:
		missing := fmt.Errorf("no Patroni with a data directory is running at %s as the host's postgres_user, %s",
			t.API, user)
		return nil, "", errors.Join(missing, err)
	case 1:
		return matches[0], matches[0].DataDir, nil
	}
	return nil, "", fmt.Errorf("both %s and %s claim to be the Patroni at %s", matches[0], matches[1], t.API)
}

func examinePatroni(ctx context.Context, p *foreign.Patroni) (*patroniFacts, error) {
	status, err := p.Status(ctx)
	if err != nil {
		return nil, err
	}
	f := &patroniFacts{
		Scope: p.Scope, Name: p.Name, API: p.API, Citus: p.Citus, Callbacks: p.Callbacks,
		StuckWatchdog: hasStuckWatchdog(p.PID), Status: status,
	}

	if _, err := p.Ctl(ctx, nil, "show-config", p.Scope); err != nil {
		f.CtlError = err.Error()
	}
	return f, errors.Join(p.Get(ctx, "/cluster", &f.Cluster), p.Get(ctx, "/config", &f.Config))
}
