package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/cmd/pgctl/internal/dev"
	"github.com/pgctl/pgctl/internal/manual"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/provision/contexts"
)

const (
	completionTimeout = time.Second
	// nextDaemonDelay is how long a daemon may stay silent before completion asks the next one too.
	nextDaemonDelay = 150 * time.Millisecond
)

// completer says where the values of a placeholder come from.
type completer struct {
	paths  pathKind
	local  func(options *cli.Context) []string
	remote func(nameQuery, context.Context) ([]string, error)
}

// completers is keyed by the placeholders in the usage of commands and flags.
var completers = map[string]completer{
	"BACKUP":    {remote: nameQuery.backups},
	"CHANGE":    {}, // finding changes reads the WAL archive, which is too much for a key press
	"CLASS":     {remote: nameQuery.classes},
	"CLUSTER":   {remote: nameQuery.clusters},
	"CONTEXT":   {local: completeContexts},
	"DATABASE":  {remote: nameQuery.databases},
	"DC":        {remote: nameQuery.dataCenters},
	"DIR":       {paths: dirPaths},
	"FILE":      {paths: filePaths},
	"HOST":      {remote: nameQuery.hosts},
	"INSTANCE":  {remote: nameQuery.instances},
	"LEFTOVER":  {remote: nameQuery.leftovers},
	"OPERATION": {remote: nameQuery.operations},
	"POOL":      {remote: nameQuery.pools},
	"ROLE":      {remote: nameQuery.roles},
	"ROLLOUT":   {remote: nameQuery.rollouts},
	"SECRET":    {remote: nameQuery.secrets},
	"SETTING":   {local: completeSettings},
	"SLOT":      {remote: nameQuery.slots},
	"SOURCE":    {remote: nameQuery.sources},
	"TEAM":      {remote: nameQuery.teams},
	"TOKEN":     {remote: nameQuery.tokens},
	"TOPIC":     {local: func(*cli.Context) []string { return manual.Names() }},
}

// nameReader is all that completion may ask of a daemon: cheap reads that return no password, key or token.
type nameReader interface {
	Backups(context.Context, string, client.ReadOptions) (api.Backups, error)
	Classes(context.Context) (api.Classes, error)
	Clusters(context.Context, client.ReadOptions) (api.Clusters, error)
	GitSources(context.Context) (api.GitSources, error)
	Hosts(context.Context, client.ReadOptions) (api.Hosts, error)
	Leftovers(context.Context, string) (api.Leftovers, error)
	Operations(context.Context, string, client.ReadOptions) (api.Operations, error)
	Resolve(context.Context, string) (client.Subject, error)
	Rollouts(context.Context) (api.Rollouts, error)
	Secrets(context.Context, model.Owner) (api.Secrets, error)
	Status(context.Context, string, client.ReadOptions) (api.StatusResponse, error)
	Teams(context.Context) (api.Teams, error)
	Tokens(context.Context) (api.Tokens, error)
	VirtualIPPools(context.Context) (api.VirtualIPPools, error)
}

// lookUpNames returns the names for placeholders that it finds within completionTimeout. Errors have no place in the
// middle of a line, and only make it find less.
//
// Nothing waits for the goroutines of a lookup: even opening a file can block, and the process is about to end.
func lookUpNames(ctx context.Context, l line, placeholders []string) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()

	found := make(chan []string, len(placeholders))
	for _, placeholder := range placeholders {
		options := typedOptions(l)
		query := nameQuery{cluster: typedCluster(l), owner: (&session{Context: options}).secretOwner()}
		c := completers[placeholder]
		if placeholder == "HOST" && slices.Contains(l.path, "dev") {
			c = completer{local: completeDevHosts}
		}
		go func() { found <- c.names(ctx, options, query) }()
	}

	for range placeholders {
		select {
		case more := <-found:
			names = append(names, more...)
		case <-ctx.Done():
		}
	}
	return names
}

// typedOptions returns the options of a line as its command would see them, with those of the environment.
func typedOptions(l line) *cli.Context {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	for _, f := range slices.Concat(clientFlags(), l.command.Flags) {
		if set.Lookup(f.Names()[0]) == nil {
			_ = f.Apply(set) // a malformed value counts as absent
		}
	}

	for _, o := range l.options {
		if rest, ok := strings.CutPrefix(o.value, "~/"); ok { // the shell has expanded nothing yet
			o.value = "$HOME/" + rest
		}
		_ = set.Set(o.name, os.ExpandEnv(o.value))
	}
	return cli.NewContext(nil, set, nil)
}

// typedCluster returns the first argument that can name a cluster, if any.
func typedCluster(l line) string {
	for n, argument := range l.arguments {
		if slices.Contains(l.command.argumentValues(n), "CLUSTER") {
			return argument
		}
	}
	return ""
}

func (c completer) names(ctx context.Context, options *cli.Context, query nameQuery) []string {
	switch {
	case c.local != nil:
		return c.local(options)
	case c.remote == nil:
		return nil
	}

	cfg, err := clientConfig(options)
	if err != nil {
		return nil
	}
	if cfg.TokenSource != nil {
		cfg.TokenSource = contexts.StoredToken(cfg.Token)
	}

	// A client passes over a daemon that refuses, but would wait for a silent one for longer than there is.
	answers := make(chan []string, len(cfg.Addresses))
	for n := range cfg.Addresses {
		rotated := cfg
		rotated.Addresses = slices.Concat(cfg.Addresses[n:], cfg.Addresses[:n])
		go func() { answers <- c.ask(ctx, rotated, query) }()

		select {
		case names := <-answers:
			return names
		case <-time.After(nextDaemonDelay):
		}
	}
	return <-answers
}

func (c completer) ask(ctx context.Context, cfg client.Config, query nameQuery) []string {
	daemon, err := client.New(cfg)
	if err != nil {
		return nil
	}
	defer daemon.Close()

	query.daemon = daemon
	names, err := c.remote(query, ctx)
	if err != nil {
		return nil
	}
	return names
}

func completeContexts(options *cli.Context) []string {
	cfg, err := readContexts(options)
	if err != nil {
		return nil
	}
	return cfg.Names()
}

func completeSettings(*cli.Context) []string {
	return slices.Collect(maps.Keys(settings.NewRegistry(features.Declared().Settings...)))
}

func completeDevHosts(options *cli.Context) []string {
	dir, err := devDir(options.String("dir"), "")
	if err != nil {
		return nil
	}
	playground, err := dev.Open(dir)
	if err != nil {
		return nil
	}
	return pluck(playground.Hosts(), func(h dev.Host) string { return h.Name })
}

func pluck[T any](items []T, name func(T) string) (names []string) {
	for _, item := range items {
		names = append(names, name(item))
	}
	return names
}

// nameQuery asks a daemon for the names that fit what is already on the line.
type nameQuery struct {
	daemon  nameReader
	cluster string      // may be empty, or an instance where the command takes either
	owner   model.Owner // of secrets
}

func (q nameQuery) clusters(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Clusters(ctx, client.ReadOptions{})
	return pluck(out.Clusters, func(c api.ClusterSummary) string { return c.Name }), err
}

func (q nameQuery) instances(ctx context.Context) (names []string, err error) {
	if q.cluster != "" {
		out, err := q.daemon.Resolve(ctx, q.cluster)
		return pluck(out.Instances, func(i api.InstanceDetail) string { return i.Name }), err
	}

	out, err := q.daemon.Hosts(ctx, client.ReadOptions{})
	for _, h := range out.Hosts {
		names = append(names, h.Instances...)
	}
	return names, err
}

func (q nameQuery) hosts(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Hosts(ctx, client.ReadOptions{})
	return pluck(out.Hosts, func(h api.HostDetail) string { return h.Name }), err
}

func (q nameQuery) dataCenters(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Hosts(ctx, client.ReadOptions{})
	return pluck(out.Hosts, func(h api.HostDetail) string { return h.DataCenter }), err
}

func (q nameQuery) roles(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Resolve(ctx, q.cluster)
	return slices.AppendSeq([]string{"postgres"}, maps.Keys(out.Cluster.Spec.Roles())), err
}

func (q nameQuery) databases(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Resolve(ctx, q.cluster)
	return slices.AppendSeq([]string{"postgres"}, maps.Keys(out.Cluster.Spec.AllDatabases())), err
}

func (q nameQuery) teams(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Clusters(ctx, client.ReadOptions{})
	declared, _ := q.daemon.Teams(ctx) // not every caller may list them
	return slices.Concat(
		pluck(out.Clusters, func(c api.ClusterSummary) string { return c.Team }),
		pluck(declared.Teams, func(t api.TeamAccess) string { return t.ID }),
		pluck(declared.PostgresTeams, func(t model.PostgresTeam) string { return t.Name }),
	), err
}

func (q nameQuery) backups(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Backups(ctx, q.cluster, client.ReadOptions{})
	backups := out.Backups
	if out.SecondRepository != nil {
		backups = append(backups, out.SecondRepository.Backups...)
	}
	for _, series := range out.Earlier {
		backups = append(backups, series.Backups...)
	}

	return slices.Concat(
		pluck(backups, func(b model.BaseBackup) string { return b.ID }),
		pluck(out.Dumps, func(d model.Dump) string { return d.ID }),
	), err
}

func (q nameQuery) operations(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Operations(ctx, q.cluster, client.ReadOptions{})
	return pluck(out.Operations, func(op model.Operation) string { return fmt.Sprint(op.ID) }), err
}

func (q nameQuery) slots(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Status(ctx, q.cluster, client.ReadOptions{})
	return pluck(out.Slots, func(slot api.SlotStatus) string { return slot.Name }), err
}

func (q nameQuery) leftovers(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Leftovers(ctx, q.cluster)
	return pluck(out.Leftovers, func(l api.Leftover) string { return l.ID }), err
}

func (q nameQuery) secrets(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Secrets(ctx, q.owner)
	return pluck(out.Secrets, func(e api.SecretEntry) string { return e.Name }), err
}

func (q nameQuery) tokens(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Tokens(ctx)
	return pluck(out.Tokens, func(e api.TokenEntry) string { return e.Name }), err
}

func (q nameQuery) sources(ctx context.Context) ([]string, error) {
	out, err := q.daemon.GitSources(ctx)
	return pluck(out.Sources, func(source model.GitSync) string { return source.Config.Name }), err
}

func (q nameQuery) classes(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Classes(ctx)
	return pluck(out.Classes, func(class api.ClassDetail) string { return class.Name }), err
}

func (q nameQuery) rollouts(ctx context.Context) ([]string, error) {
	out, err := q.daemon.Rollouts(ctx)
	return pluck(out.Rollouts, func(r model.FleetRollout) string { return r.Name }), err
}

func (q nameQuery) pools(ctx context.Context) ([]string, error) {
	out, err := q.daemon.VirtualIPPools(ctx)
	return pluck(out.Pools, func(pool api.VirtualIPPoolDetail) string { return pool.Name }), err
}
