package backend

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/placement"
	"github.com/pgctl/pgctl/node/peer"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/system/process"
)

// ParameterValidator validates PostgreSQL configuration parameters with the postgres binary of the requested major
// version, on this host or on another one that has it installed. It is safe for concurrent use.
type ParameterValidator struct {
	Config   config.Daemon
	Store    *raftstore.Store
	Peers    *peer.Client
	Versions func() []model.PostgresVersion // installed on this host
	// Preview asks a local instance about a change of its parameters.
	Preview func(context.Context, model.Instance, model.Cluster, map[string]string) (control.Preview, error)
	Log     *slog.Logger

	mu       sync.Mutex
	catalogs map[int]pgconfig.Catalog // by major version
	// accepted holds hashes of what a binary has accepted, in the parts of Catalog.SplitNumbers. Git sources plan
	// similar parameters again and again, and each check starts a process.
	accepted map[[sha256.Size]byte]bool
}

const (
	maxAccepted       = 10_000
	numbersPerProcess = 250
)

type validationRequest struct {
	Version    int               `json:"version"`
	Parameters map[string]string `json:"parameters"`
	// ForSessions means that they are the defaults of a role or database.
	ForSessions bool `json:"forSessions,omitempty"`
}

type validationResult struct {
	Problems     []model.Error   `json:"problems,omitempty"`
	NeedsRestart map[string]bool `json:"restart,omitempty"` // by parameter name
}

// validate checks parameters for a major version. If no reachable host has that version, the result is empty; a
// missing version is reported by placement.
func (v *ParameterValidator) validate(ctx context.Context, major int, parameters map[string]string) validationResult {
	return v.ask(ctx, validationRequest{Version: major, Parameters: parameters})
}

// validateSessionDefaults checks those settings of roles and databases that are new in wanted, or meet a new version.
func (v *ParameterValidator) validateSessionDefaults(
	ctx context.Context, current, wanted *model.Cluster,
) (refused []*model.Error) {
	ctx, cancel := context.WithTimeout(ctx, parseTimeout)
	defer cancel()

	var checked map[string]map[string]string
	if current != nil && current.Spec.Version == wanted.Spec.Version {
		checked = current.Spec.SessionDefaults()
	}

	all := wanted.Spec.SessionDefaults()
	for _, field := range slices.Sorted(maps.Keys(all)) {
		if maps.Equal(all[field], checked[field]) || len(refused) > 0 {
			continue
		}
		request := validationRequest{Version: wanted.Spec.Version, Parameters: all[field], ForSessions: true}
		for _, problem := range v.ask(ctx, request).Problems {
			refused = append(refused, problem.At(field+strings.TrimPrefix(problem.Field, "parameters")))
		}
	}
	return refused
}

func (v *ParameterValidator) ask(ctx context.Context, request validationRequest) validationResult {
	if result, err := v.serve(ctx, v.Config.Name, request); err == nil {
		return result
	}

	for host := range v.Store.State().Hosts() {
		if _, ok := findVersion(host.Postgres, request.Version); !ok || host.Name == v.Config.Name {
			continue
		}
		var result validationResult
		if err := v.Peers.Call(ctx, host.API, methodParameters, request, &result); err == nil {
			return result
		}
	}
	return validationResult{}
}

// serve validates parameters on this host. It fails if the version is not available here.
func (v *ParameterValidator) serve(ctx context.Context, _ string, r validationRequest) (validationResult, error) {
	catalog, ok := v.catalog(ctx, r.Version)
	if !ok {
		return validationResult{}, model.Errorf(model.CodeNotFound, "PostgreSQL %d is not available on this host", r.Version)
	}

	result := validationResult{NeedsRestart: map[string]bool{}}
	for name := range r.Parameters {
		result.NeedsRestart[name] = catalog.NeedsRestart(name)
	}

	problems := catalog.Validate(r.Parameters)
	if r.ForSessions {
		problems = append(problems, catalog.ValidateContexts(r.Parameters)...)
	}
	if _, known := catalog[pgconfig.OutputPlugins]; !known {
		r.Parameters, _ = pgconfig.WithoutOutputPlugins(r.Parameters)
	}
	// This host need not be one of the cluster's, so its locales say nothing.
	r.Parameters = maps.Clone(r.Parameters)
	maps.DeleteFunc(r.Parameters, func(name, _ string) bool { return placement.IsLocaleParameter(name) })
	if len(problems) == 0 {
		problems = v.checkWithBinary(ctx, catalog, r)
	}
	for _, problem := range problems {
		result.Problems = append(result.Problems, *asModelError(model.CodeInvalid, problem))
	}
	return result, nil
}

// catalog returns the parameters that a locally installed major version supports, loading them on first use.
func (v *ParameterValidator) catalog(ctx context.Context, major int) (pgconfig.Catalog, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if catalog, ok := v.catalogs[major]; ok {
		return catalog, true
	}

	version, ok := findVersion(v.Versions(), major)
	if !ok {
		return nil, false
	}
	catalog, err := control.LoadCatalog(ctx, version.Bin)
	if err != nil {
		v.Log.Warn("failed to list PostgreSQL parameters", "directory", version.Bin, "error", err)
		return nil, false
	}

	if v.catalogs == nil {
		v.catalogs = map[int]pgconfig.Catalog{}
	}
	v.catalogs[major] = catalog
	return catalog, true
}

// checkWithBinary has the postgres binary parse the values.
func (v *ParameterValidator) checkWithBinary(
	ctx context.Context, catalog pgconfig.Catalog, r validationRequest,
) []error {
	postgres, err := v.binaries(r.Version)
	if err != nil {
		return []error{err}
	}

	rest, numbers := catalog.SplitNumbers(r.Parameters)
	text, _ := json.Marshal(rest) // cannot fail
	parts := append(numbers, string(text))
	if len(v.unseen(r.Version, parts)) == 0 {
		return nil
	}

	problems := postgres.CheckParameters(ctx, r.Parameters)
	if len(problems) == 0 {
		v.accept(r.Version, parts)
	}
	return problems
}

// Prepare checks the numbers in the parameters of many clusters with few processes, so that validating each cluster
// rarely needs another. It leaves all errors to that validation.
func (v *ParameterValidator) Prepare(ctx context.Context, major int, sets []map[string]string) {
	catalog, ok := v.catalog(ctx, major)
	postgres, err := v.binaries(major)
	if !ok || err != nil {
		return
	}

	var all []string
	for _, parameters := range sets {
		if len(catalog.Validate(parameters)) == 0 {
			_, numbers := catalog.SplitNumbers(parameters)
			all = append(all, numbers...)
		}
	}

	slices.Sort(all)
	for batch := range slices.Chunk(v.unseen(major, slices.Compact(all)), numbersPerProcess) {
		if postgres.CheckNumbers(ctx, batch) == nil {
			v.accept(major, batch)
		}
	}
}

func acceptedKey(major int, part string) [sha256.Size]byte {
	return sha256.Sum256(fmt.Append(nil, major, " ", part))
}

// unseen returns the parts that the binary has not accepted yet.
func (v *ParameterValidator) unseen(major int, parts []string) []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(parts), func(part string) bool { return v.accepted[acceptedKey(major, part)] })
}

func (v *ParameterValidator) accept(major int, parts []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.accepted == nil || len(v.accepted) >= maxAccepted {
		v.accepted = map[[sha256.Size]byte]bool{}
	}
	for _, part := range parts {
		v.accepted[acceptedKey(major, part)] = true
	}
}

// binaries returns an instance without data, which can run the binaries of a major version.
func (v *ParameterValidator) binaries(major int) (*control.Handle, error) {
	version, ok := findVersion(v.Versions(), major)
	if !ok {
		return nil, model.Errorf(model.CodeNotFound, "PostgreSQL %d is not available on this host", major)
	}
	return control.NewHandle(control.Options{
		Name:        "check",
		Cluster:     "check",
		Incarnation: "checking",
		Version:     version,
		Data:        v.Config.DataDir,
		SocketDir:   v.Config.SocketDir,
		OSUser:      v.Config.PostgresUser,
		CheckOnly:   true,
		Processes:   process.Local{},
		Log:         v.Log,
	})
}

func findVersion(versions []model.PostgresVersion, major int) (model.PostgresVersion, bool) {
	return (&model.Host{Postgres: versions}).Installation(major)
}
