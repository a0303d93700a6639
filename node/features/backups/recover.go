package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
)

// Outcome is what Recover did about one item of a snapshot.
type Outcome string

// Values of Outcome.
const (
	Created Outcome = "created" // or, in a dry run, would be
	Exists  Outcome = "exists"  // and is left alone
	Skipped Outcome = "skipped"
	Failed  Outcome = "failed"
)

// Recovered describes one item of a snapshot.
type Recovered struct {
	Kind    string  `json:"kind"` // secret, setting, PostgresTeam, VIP pool, cluster or git source
	Name    string  `json:"name"`
	Outcome Outcome `json:"outcome"`
	Detail  string  `json:"detail,omitempty"`
	// For a cluster:
	Manifest string `json:"manifest,omitempty"`
	Revision uint64 `json:"revision,omitempty"` // store index of its creation
}

// recovery is the state of Recover.
type recovery struct {
	api    *client.Client
	dryRun bool
	exists map[[2]string]bool // by kind and name
	items  []Recovered
}

// Recover adds what an installation lacks from the result of backup.LoadSnapshot. Clusters are restored from their
// backups, with their passwords. It changes nothing that exists, so it can be repeated after a failure. An item that
// fails does not stop the others, and is no error.
func Recover(ctx context.Context, c *client.Client, snapshot []byte, dryRun bool) ([]Recovered, error) {
	var saved installation
	if json.Unmarshal(snapshot, &saved) != nil { // the error could quote a secret
		return nil, model.Errorf(model.CodeInvalid, "the snapshot is malformed")
	}
	r := &recovery{api: c, dryRun: dryRun, exists: map[[2]string]bool{}}
	if err := r.listExisting(ctx); err != nil {
		return nil, err
	}
	for _, s := range saved.Secrets {
		r.add("secret", secrets.Ref{Team: s.Team, Name: s.Name}.String(), func() error { return r.putSecret(ctx, s) })
	}
	keys := slices.Sorted(maps.Keys(saved.Settings))
	for _, key := range keys {
		if !followsClusters(key) {
			r.addSetting(ctx, key, saved.Settings[key])
		}
	}
	for _, t := range saved.PostgresTeams {
		r.add("PostgresTeam", t.Name, func() error { return r.putTeam(ctx, t) })
	}
	for _, pool := range saved.VirtualIPPools {
		r.addPool(ctx, pool)
	}
	for _, cluster := range saved.Clusters {
		r.addCluster(ctx, cluster)
	}
	failed := slices.ContainsFunc(r.items, func(i Recovered) bool { return i.Outcome == Failed })
	for _, source := range saved.GitSources {
		r.addGitSource(ctx, source, failed)
	}
	for _, key := range slices.DeleteFunc(keys, func(key string) bool { return !followsClusters(key) }) {
		if failed {
			r.items = append(r.items, Recovered{Kind: "setting", Name: key, Outcome: Skipped, Detail: "until nothing fails"})
		} else {
			r.addSetting(ctx, key, saved.Settings[key])
		}
	}
	return r.items, ctx.Err()
}

// followsClusters reports whether a setting must wait until everything else is back. The new installation would
// otherwise save its partial state.
func followsClusters(key string) bool { return key == snapshotRepository.Name }

func (r *recovery) listExisting(ctx context.Context) error {
	clusters, err := r.api.Clusters(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	for _, c := range clusters.Clusters {
		r.exists[[2]string{"cluster", c.Name}] = true
	}
	stored, err := r.api.Secrets(ctx, "")
	if err != nil {
		return err
	}
	for _, s := range stored.Secrets {
		r.exists[[2]string{"secret", secrets.Ref{Team: s.Team, Name: s.Name}.String()}] = true
	}
	settings, err := r.api.Settings(ctx)
	if err != nil {
		return err
	}
	for _, s := range settings.Settings {
		r.exists[[2]string{"setting", s.Key}] = true
	}
	pools, err := r.api.VirtualIPPools(ctx)
	if err != nil {
		return err
	}
	for _, p := range pools.Pools {
		r.exists[[2]string{"VIP pool", p.Name}] = true
	}
	sources, err := r.api.GitSources(ctx)
	if err != nil {
		return err
	}
	for _, s := range sources.Sources {
		r.exists[[2]string{"git source", s.Config.Name}] = true
	}
	teams, err := r.api.Teams(ctx)
	for _, t := range teams.PostgresTeams {
		r.exists[[2]string{"PostgresTeam", t.Name}] = true
	}
	return err
}

// add calls create unless the item exists, and records the outcome.
func (r *recovery) add(kind, name string, create func() error) *Recovered {
	item := Recovered{Kind: kind, Name: name, Outcome: Created}
	if r.exists[[2]string{kind, name}] {
		item.Outcome = Exists
	} else if err := create(); err != nil {
		item.Outcome, item.Detail = Failed, model.Message(err)
	}
	r.items = append(r.items, item)
	return &r.items[len(r.items)-1]
}

func (r *recovery) putSecret(ctx context.Context, s api.Secret) error {
	_, err := r.api.PutSecrets(ctx, []api.Secret{s}, r.dryRun)
	return err
}

func (r *recovery) addSetting(ctx context.Context, key, value string) {
	r.add("setting", key, func() (err error) {
		if !r.dryRun {
			_, err = r.api.PutSetting(ctx, key, json.RawMessage(value), new(uint64))
		}
		return err
	})
}

// addPool skips a pool that does not suit the new hosts, which may well be in another network.
func (r *recovery) addPool(ctx context.Context, pool model.VirtualIPPool) {
	var err error
	item := r.add("VIP pool", pool.Name, func() error {
		if !r.dryRun {
			_, err = r.api.AddVirtualIPPool(ctx, api.VirtualIPPoolRequest{Name: pool.Name, Range: pool.First + "-" + pool.Last})
		}
		return err
	})
	if err != nil && model.CodeOf(err) != model.CodeUnavailable {
		item.Outcome = Skipped
	}
}

// addGitSource adds a source unless something has failed: it would create the missing clusters without their data.
func (r *recovery) addGitSource(ctx context.Context, source model.GitConfig, failed bool) {
	const kind = "git source"
	if failed && !r.exists[[2]string{kind, source.Name}] {
		r.items = append(r.items, Recovered{Kind: kind, Name: source.Name, Outcome: Skipped, Detail: "until nothing fails"})
		return
	}
	item := r.add(kind, source.Name, func() (err error) {
		if !r.dryRun {
			_, err = r.api.AddGitSource(ctx, api.GitSourceRequest{Config: source})
		}
		return err
	})
	if item.Outcome == Created {
		item.Detail = "once its clusters are restored, run pgctl sync run " + source.Name + " --take-over"
	}
}

func (r *recovery) putTeam(ctx context.Context, t model.PostgresTeam) error {
	spec := map[string]map[string][]string{
		"additionalTeams": t.AdditionalTeams, "additionalSuperuserTeams": t.AdditionalSuperuserTeams,
		"additionalMembers": t.AdditionalMembers,
	}
	maps.DeleteFunc(spec, func(_ string, lists map[string][]string) bool { return len(lists) == 0 })
	text, err := json.Marshal(map[string]any{
		"apiVersion": "acid.zalan.do/v1", "kind": "PostgresTeam", "metadata": map[string]string{"name": t.Name},
		"spec": spec,
	})
	if err == nil {
		_, err = r.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(text), DryRun: r.dryRun})
	}
	return err
}

func (r *recovery) addCluster(ctx context.Context, c savedCluster) {
	if !c.HasBackups {
		r.items = append(r.items, Recovered{
			Kind: "cluster", Name: c.Name, Outcome: Skipped, Detail: "it had no backup", Manifest: c.Manifest,
		})
		return
	}
	var revision uint64
	item := r.add("cluster", c.Name, func() (err error) {
		revision, err = r.createCluster(ctx, c)
		return err
	})
	if item.Manifest, item.Revision = c.Manifest, revision; item.Outcome != Created || r.dryRun {
		return
	}
	created, err := r.api.Cluster(ctx, c.Name, client.ReadOptions{Consistent: true})
	if err == nil && created.Cluster.Port != c.Port {
		item.Detail = fmt.Sprintf("its port is now %d instead of %d", created.Cluster.Port, c.Port)
	}
}

// createCluster stores the passwords under the names from which a new cluster adopts them, and applies the manifest.
func (r *recovery) createCluster(ctx context.Context, c savedCluster) (revision uint64, err error) {
	for _, s := range c.Passwords {
		if !r.exists[[2]string{"secret", secrets.Ref{Team: s.Team, Name: s.Name}.String()}] {
			if err := r.putSecret(ctx, s); err != nil {
				return 0, err
			}
		}
	}
	result, err := r.api.Apply(ctx, c.Name, []byte(c.Manifest), r.dryRun)
	return result.Index, err
}
