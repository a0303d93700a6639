package imports

import (
	"context"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/source"
	"github.com/pgctl/pgctl/system/userfs"
)

// MethodProbe is the peer RPC that Prober.Probe serves.
const MethodProbe = "probe-source"

// ProbeRequest asks a host whether it could hold a copy of a source.
type ProbeRequest struct {
	Standby     model.Standby     `json:"standby"`
	Credentials map[string]string `json:"credentials"`
	Tablespaces []string          `json:"tablespaces,omitempty"` // locations
}

// HostProbe is the response to a ProbeRequest.
type HostProbe struct {
	Failure            string   `json:"failure,omitempty"` // why the host cannot connect for replication
	CLibrary           string   `json:"cLibrary"`          // version of glibc, such as 2.36; empty if unknown
	FreeBytes          int64    `json:"freeBytes"`
	MissingTablespaces []string `json:"missingTablespaces,omitempty"`
}

// Prober examines this host.
type Prober struct {
	DataDir  string
	Versions func() []model.PostgresVersion
}

// Probe connects to the source as a standby on this host would. Only servers may call it. It fails if the credentials
// or addresses are malformed, or the data directory cannot be measured. A connection that fails is no error; see
// HostProbe.Failure.
func (p Prober) Probe(ctx context.Context, _ string, request ProbeRequest) (out HostProbe, err error) {
	login, err := source.ParseLogin(request.Credentials)
	if err != nil {
		return out, err
	}
	addresses, err := request.Standby.Addresses()
	if err != nil {
		return out, err
	}

	if link, err := login.Find(ctx, addresses); err != nil {
		out.Failure = model.Message(err)
	} else {
		link.Close()
	}

	version, _ := exec.CommandContext(ctx, "getconf", "GNU_LIBC_VERSION").Output() // other C libraries have none
	out.CLibrary = strings.TrimPrefix(strings.TrimSpace(string(version)), "glibc ")
	for _, location := range request.Tablespaces {
		if _, err := userfs.Own.Stat(location); os.IsNotExist(err) {
			out.MissingTablespaces = append(out.MissingTablespaces, location)
		}
	}

	space, err := userfs.Own.Space(p.DataDir)
	out.FreeBytes = space.Free
	return out, err
}

// methodInstallation is the peer RPC that Prober.describeInstallation serves.
const methodInstallation = "installation"

// installation is what a host's PostgreSQL offers, beyond its inventory in the store.
type installation struct {
	Parameters []string                            `json:"parameters"` // that a manifest can name, in lower case
	Extensions map[string]model.AvailableExtension `json:"extensions"`
}

func (p Prober) describeInstallation(ctx context.Context, _ string, major int) (installation, error) {
	v, found := (&model.Host{Postgres: p.Versions()}).Installation(major)
	if !found {
		return installation{}, model.Errorf(model.CodeNotFound, "PostgreSQL %d is not installed", major)
	}

	catalog, err := control.LoadCatalog(ctx, v.Bin)
	return installation{slices.Sorted(maps.Keys(catalog)), control.AvailableExtensions(v)}, err
}
