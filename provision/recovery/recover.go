package recovery

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/names"
	"github.com/pgctl/pgctl/model/settings"
)

// Outcome is what Recover did about one item of a snapshot.
type Outcome string

// Values of Outcome.
const (
	Created Outcome = "created" // or, in a dry run, would be
	Exists  Outcome = "exists"  // and is left alone
	Listed  Outcome = "listed"  // backups are in the history, or would be
	Skipped Outcome = "skipped"
	Failed  Outcome = "failed"
)

// Recovered describes one item of a snapshot.
type Recovered struct {
	// Kind is revocations, secret, setting, PostgresTeam, VIP pool, backups, cluster, DNS updates or git source.
	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Outcome Outcome  `json:"outcome"`
	Detail  string   `json:"detail,omitempty"`
	Notes   []string `json:"notes,omitempty"` // what is not as it was, such as an address
	// For a cluster:
	Manifest string `json:"manifest,omitempty"`
	Result   string `json:"result,omitempty"` // of its restore, with the last commit; see Await
	// Shortfalls says what its data lacks or may lack, although it is restored.
	Shortfalls []model.Shortfall `json:"shortfalls,omitempty"`

	virtualIPs []model.VirtualIP // that it is expected to get
	addsSeries bool              // to the history, which an earlier run may have done
}

// Changed reports whether the item was added to the installation or, in a dry run, would be.
func (r Recovered) Changed() bool { return r.Outcome == Created || r.addsSeries }

const (
	kindCluster   = "cluster"
	untilComplete = "until the rest is recovered"
)

// requestPause keeps the requests for hundreds of clusters below the default request_limit.
const requestPause = 5 * time.Millisecond

// Options configures Recover. Access and Progress are required.
type Options struct {
	Access       repository.Access // of the snapshots
	Installation string            // the lost one, or one from which that was recovered; empty if unknown
	Snapshot     string            // INSTALLATION or INSTALLATION/TIME, which overrides the choice
	Time         time.Time         // the last moment whose commits to keep; zero for all
	Salvage      bool              // see model.Clone
	Selector     string            // of the clusters to recover now; empty for all
	DryRun       bool
	Progress     func(format string, args ...any) // prints one line
}

// recovery is the state of Recover.
type recovery struct {
	Options
	api      *client.Client
	saved    Installation
	exists   map[[2]string]bool // by kind and name
	settings map[string]string  // that the installation has, or would have after a dry run
	network  network
	selected []string // the clusters that match Selector
	items    []Recovered
}

// Recover adds what an installation lacks from the newest snapshot of a lost one. Clusters are restored from their
// backups, with their passwords, addresses and recovery windows. It changes nothing that exists, so it can be repeated
// after a failure. An item that fails does not stop the others, and is no error; see [Failure].
func Recover(ctx context.Context, c *client.Client, opts Options) ([]Recovered, error) {
	r := &recovery{Options: opts, api: c, exists: map[[2]string]bool{}, settings: map[string]string{}}
	if err := r.listExisting(ctx); err != nil {
		return nil, err
	}
	source, err := r.load()
	if err != nil {
		return nil, err
	}
	if err := r.selectClusters(); err != nil {
		return nil, err
	}
	if err := r.begin(ctx, source); err != nil {
		return nil, err
	}

	if n := len(r.saved.Revoked); n > 0 {
		r.add("revocations", fmt.Sprintf("of %d certificates", n), func() error { return r.revoke(ctx) })
	}
	for _, s := range r.saved.Secrets {
		r.addSecret(ctx, s)
	}
	for _, key := range slices.Sorted(maps.Keys(r.saved.Settings)) {
		if key != settings.SnapshotRepository && key != RecoveredFrom.Name {
			r.addSetting(ctx, key)
		}
	}
	for _, t := range r.saved.PostgresTeams {
		r.add("PostgresTeam", t.Name, func() error { return r.putTeam(ctx, t) })
	}
	for _, class := range r.saved.Classes {
		r.add("class", class.Name, func() error { return r.putClass(ctx, class) })
	}
	for _, pool := range r.saved.VirtualIPPools {
		r.addPool(ctx, pool)
	}

	r.addClusters(ctx)
	r.finish(ctx)
	return r.items, ctx.Err()
}

// begin records the source, so that a repetition finds it among this installation's own snapshots, and reserves the
// names and addresses of all clusters before any is created.
func (r *recovery) begin(ctx context.Context, source repository.SnapshotName) error {
	var missing []model.Reservation
	taken := map[string]bool{}
	for _, c := range r.saved.Clusters {
		own := c.Addresses
		own.VirtualIPs = slices.DeleteFunc(slices.Clone(own.VirtualIPs), func(ip model.VirtualIP) bool {
			return taken[ip.Address] // it has passed on from a cluster that was deleted
		})
		for _, ip := range own.VirtualIPs {
			taken[ip.Address] = true
		}
		if !r.exists[[2]string{kindCluster, c.Name}] {
			missing = append(missing, own)
		}
	}
	isPending := r.settings[RecoveredFrom.Name] == strconv.Quote(Pending)
	if r.DryRun || (len(missing) == 0 && !isPending) {
		return nil
	}

	for some := range slices.Chunk(missing, 100) {
		if _, err := r.api.ReserveAddresses(ctx, api.ReservationRequest{Reservations: some}); err != nil {
			return err
		}
	}
	_, err := r.api.PutSetting(ctx, RecoveredFrom.Name, json.RawMessage(strconv.Quote(string(source))), nil)
	return err
}

// finish adds what must wait until everything else is back. A git source would act on the partial state, and a
// snapshot of it would supersede the complete one.
func (r *recovery) finish(ctx context.Context) {
	// A shortfall holds nothing back: no later run can make it up.
	failed := slices.ContainsFunc(r.items, func(item Recovered) bool { return item.Outcome == Failed })
	isPartial := failed || r.hasPostponed()
	for _, source := range r.saved.GitSources {
		r.addGitSource(ctx, source, isPartial)
	}

	switch key := settings.SnapshotRepository; {
	case r.saved.Settings[key] == "":
	case isPartial && !r.exists[[2]string{"setting", key}]:
		r.items = append(r.items, Recovered{Kind: "setting", Name: key, Outcome: Skipped, Detail: untilComplete})
	default:
		r.addSetting(ctx, key)
	}

	if updates := r.saved.DNSUpdates; updates != nil {
		r.exists[[2]string{"DNS updates", updates.Server}] = r.exists[[2]string{"setting", names.SettingUpdates}]
		r.add("DNS updates", updates.Server, func() (err error) {
			if !r.DryRun {
				_, err = r.api.EnableDNSUpdates(ctx, *updates)
			}
			return err
		})
	}
}

// Failure returns CodeRefused for the first of items that has failed, or else model.Incomplete of their shortfalls.
func Failure(items []Recovered) error {
	var shortfalls []model.Shortfall
	for _, i := range items {
		for _, short := range i.Shortfalls {
			short.Message = i.Name + ": " + short.Message
			shortfalls = append(shortfalls, short)
		}
		if i.Outcome == Failed {
			return model.Errorf(model.CodeRefused, "not everything was recovered: %s %s: %s",
				i.Kind, i.Name, cmp.Or(i.Result, i.Detail)).
				WithHint("fix the causes and run this again; -o json shows the manifests")
		}
	}
	return model.Incomplete(shortfalls...)
}

func (r *recovery) listExisting(ctx context.Context) error {
	clusters, err := r.api.Clusters(ctx, client.ReadOptions{Consistent: true})
	if err != nil {
		return err
	}
	for _, c := range clusters.Clusters {
		r.exists[[2]string{kindCluster, c.Name}] = true
		time.Sleep(requestPause)
		detail, err := r.api.Cluster(ctx, c.Name, client.ReadOptions{})
		if err != nil {
			return err
		}
		r.network.clusters = append(r.network.clusters, detail.Cluster)
	}

	hosts, err := r.api.Hosts(ctx, client.ReadOptions{})
	if err != nil {
		return err
	}
	for _, h := range hosts.Hosts {
		r.network.hosts = append(r.network.hosts, h.Host)
	}

	stored, err := r.api.Secrets(ctx, "")
	if err != nil {
		return err
	}
	for _, s := range stored.Secrets {
		r.exists[[2]string{"secret", s.Owner.Qualify(s.Name)}] = true
	}

	settings, err := r.api.Settings(ctx)
	if err != nil {
		return err
	}
	for _, s := range settings.Settings {
		r.exists[[2]string{"setting", s.Key}] = true
		r.settings[s.Key] = compactJSON(s.Value)
	}

	pools, err := r.api.VirtualIPPools(ctx)
	if err != nil {
		return err
	}
	for _, p := range pools.Pools {
		r.exists[[2]string{"VIP pool", p.Name}] = true
		r.network.pools = append(r.network.pools, p.VirtualIPPool)
	}

	sources, err := r.api.GitSources(ctx)
	if err != nil {
		return err
	}
	for _, s := range sources.Sources {
		r.exists[[2]string{"git source", s.Config.Name}] = true
	}

	classes, err := r.api.Classes(ctx)
	if err != nil {
		return err
	}
	for _, class := range classes.Classes {
		r.exists[[2]string{"class", class.Name}] = true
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
		item.Outcome = Failed
		item.Detail = oneLine(err)
	}
	r.items = append(r.items, item)
	return &r.items[len(r.items)-1]
}

func (r *recovery) revoke(ctx context.Context) error {
	if r.DryRun {
		return nil
	}
	for _, fingerprint := range r.saved.Revoked {
		time.Sleep(requestPause)
		if _, err := r.api.RevokeCertificate(ctx, fingerprint); err != nil {
			return err
		}
	}
	return nil
}

// addSecret creates a secret. If it exists, it gets the encryption keys that it lacks, after its own: pgctl up makes
// keys under the same names, with which the backups could not be read.
func (r *recovery) addSecret(ctx context.Context, s api.Secret) {
	name := s.Owner.Qualify(s.Name)
	item := r.add("secret", name, func() error { return r.putSecret(ctx, s) })
	if item.Outcome != Exists || len(s.Data[repository.SecretIdentity]) == 0 {
		return
	}

	stored, err := r.api.Secret(ctx, s.Owner, s.Name)
	own := string(stored.Data[repository.SecretIdentity])
	missing := slices.DeleteFunc(strings.Fields(string(s.Data[repository.SecretIdentity])), func(key string) bool {
		return !strings.HasPrefix(key, "AGE-SECRET-KEY-") || strings.Contains(own, key)
	})
	if err == nil && len(missing) > 0 {
		s.Data = map[string][]byte{}
		maps.Copy(s.Data, stored.Data)
		s.Data[repository.SecretIdentity] = []byte(strings.TrimLeft(own+"\n", "\n") + strings.Join(missing, "\n") + "\n")
		item.Detail = "the encryption keys of the snapshot are added to it"
		err = r.putSecret(ctx, s)
	}
	if err != nil {
		item.Outcome = Failed
		item.Detail = oneLine(err)
	}
}

func (r *recovery) putSecret(ctx context.Context, s api.Secret) error {
	time.Sleep(requestPause)
	_, err := r.api.PutSecrets(ctx, []api.Secret{s}, r.DryRun)
	return err
}

func (r *recovery) addSetting(ctx context.Context, key string) {
	value := compactJSON([]byte(r.saved.Settings[key]))
	item := r.add("setting", key, func() (err error) {
		if !r.DryRun {
			_, err = r.api.PutSetting(ctx, key, json.RawMessage(value), new(uint64))
		}
		return err
	})

	if item.Outcome == Created {
		r.settings[key] = value
	} else if item.Outcome == Exists && r.settings[key] != value {
		item.Detail = fmt.Sprintf("it was %.200s", value)
	}
}

// oneLine returns an error with its hint, for a cell of a table.
func oneLine(err error) string { return model.InlineHints(model.Message(err)) }

func compactJSON(text []byte) string {
	var out bytes.Buffer
	if json.Compact(&out, text) != nil {
		return string(text)
	}
	return out.String()
}

// addPool skips a pool that does not suit the new hosts, which may well be in another network.
func (r *recovery) addPool(ctx context.Context, pool model.VirtualIPPool) {
	var err error
	item := r.add("VIP pool", pool.Name, func() error {
		if !r.network.reaches(pool.First) {
			err = model.Errorf(model.CodeInvalid, "no host has an interface in %s", pool.Subnet)
		} else if !r.DryRun {
			_, err = r.api.AddVirtualIPPool(ctx, api.VirtualIPPoolRequest{Name: pool.Name, Range: pool.First + "-" + pool.Last})
		}
		return err
	})

	if item.Outcome == Created {
		r.network.pools = append(r.network.pools, pool)
	} else if err != nil && model.CodeOf(err) != model.CodeUnavailable {
		item.Outcome = Skipped
	}
}

// addGitSource adds a source unless the recovery is partial.
func (r *recovery) addGitSource(ctx context.Context, source model.GitConfig, isPartial bool) {
	const kind = "git source"
	if isPartial && !r.exists[[2]string{kind, source.Name}] {
		r.items = append(r.items, Recovered{Kind: kind, Name: source.Name, Outcome: Skipped, Detail: untilComplete})
		return
	}

	item := r.add(kind, source.Name, func() (err error) {
		if !r.DryRun {
			_, err = r.api.AddGitSource(ctx, api.GitSourceRequest{Config: source})
		}
		return err
	})
	if item.Outcome == Created {
		item.Detail = "once its clusters are restored, run pgctl manifest git run " + source.Name + " --take-over"
	}
}

func (r *recovery) putClass(ctx context.Context, class model.Class) error {
	text, err := manifest.EncodeClass(class)
	if err != nil || r.DryRun {
		return err
	}
	_, err = r.api.ApplyClasses(ctx, text)
	return err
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
	if err != nil {
		return err
	}

	_, err = r.api.ApplyPostgresTeams(ctx, api.PostgresTeamsRequest{Manifest: string(text), DryRun: r.DryRun})
	return err
}
