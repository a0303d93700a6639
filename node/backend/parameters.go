package backend

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"log/slog"
	"sync"

	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/peer"
	pgconfig "github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/provision/postgres/control"
	"github.com/pgctl/pgctl/provision/process"
	"github.com/pgctl/pgctl/raftstore"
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
	// accepted holds hashes of the parameter sets that a binary has accepted. Git sources plan the same ones again and
	// again, and each check starts a process.
	accepted map[[sha256.Size]byte]bool
}

const maxAccepted = 10_000

type validationRequest struct {
	Version    int               `json:"version"`
	Parameters map[string]string `json:"parameters"`
}

type validationResult struct {
	Problems     []model.Error   `json:"problems,omitempty"`
	NeedsRestart map[string]bool `json:"restart,omitempty"` // by parameter name
}

// validate checks parameters for a major version. If no reachable host has that version, the result is empty; a
// missing version is reported by placement.
func (v *ParameterValidator) validate(ctx context.Context, major int, parameters map[string]string) validationResult {
	request := validationRequest{Version: major, Parameters: parameters}
	if result, ok := v.validateLocally(ctx, request); ok {
		return result
	}
	for host := range v.Store.State().Hosts() {
		if _, ok := findVersion(host.Postgres, major); !ok || host.Name == v.Config.Name {
			continue
		}
		var result validationResult
		if err := v.Peers.Call(ctx, host.API, methodParameters, request, &result); err == nil {
			return result
		}
	}
	return validationResult{}
}

func (v *ParameterValidator) serve(ctx context.Context, _ string, r validationRequest) (validationResult, error) {
	result, ok := v.validateLocally(ctx, r)
	if !ok {
		return result, model.Errorf(model.CodeNotFound, "PostgreSQL %d is not available on this host", r.Version)
	}
	return result, nil
}

// validateLocally returns false if the version is not available on this host.
func (v *ParameterValidator) validateLocally(ctx context.Context, r validationRequest) (validationResult, bool) {
	catalog, ok := v.catalog(ctx, r.Version)
	if !ok {
		return validationResult{}, false
	}
	result := validationResult{NeedsRestart: map[string]bool{}}
	for name := range r.Parameters {
		result.NeedsRestart[name] = catalog.NeedsRestart(name)
	}
	problems := catalog.Validate(r.Parameters)
	if len(problems) == 0 {
		problems = v.checkWithBinary(ctx, r)
	}
	for _, problem := range problems {
		result.Problems = append(result.Problems, *asModelError(model.CodeInvalid, problem))
	}
	return result, true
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
func (v *ParameterValidator) checkWithBinary(ctx context.Context, r validationRequest) []error {
	postgres, err := v.binaries(r.Version)
	if err != nil {
		return []error{err}
	}
	text, _ := json.Marshal(r) // cannot fail
	key := sha256.Sum256(text)
	v.mu.Lock()
	known := v.accepted[key]
	v.mu.Unlock()
	if known {
		return nil
	}
	if problems := postgres.CheckParameters(ctx, r.Parameters); len(problems) > 0 {
		return problems
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.accepted == nil || len(v.accepted) >= maxAccepted {
		v.accepted = map[[sha256.Size]byte]bool{}
	}
	v.accepted[key] = true
	return nil
}

// binaries returns an instance without data, which can run the binaries of a major version.
func (v *ParameterValidator) binaries(major int) (*control.Instance, error) {
	version, ok := findVersion(v.Versions(), major)
	if !ok {
		return nil, model.Errorf(model.CodeNotFound, "PostgreSQL %d is not available on this host", major)
	}
	return control.New(control.Options{
		Name: "check", Cluster: "check", Incarnation: "checking", Version: version,
		Data: v.Config.DataDir, SocketDir: v.Config.SocketDir, OSUser: v.Config.PostgresUser,
		Processes: process.Local{}, Log: v.Log,
	})
}

func findVersion(versions []model.PostgresVersion, major int) (model.PostgresVersion, bool) {
	return (&model.Host{Postgres: versions}).Installation(major)
}
