package repositories

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

// methodMark is the RPC that serveMark serves.
const methodMark = "mark-repository"

// markRequest is the request of methodMark.
type markRequest struct {
	Use    backups.Use `json:"use"`
	DryRun bool        `json:"dryRun,omitempty"` // write no marker
}

func (k *keeper) routes() []server.Route {
	return []server.Route{{
		Method: "POST", Path: "/repositories/accept", Role: model.Admin, Handler: server.WithBody(k.accept),
		Doc: server.Doc{
			ID: "acceptRepository", Summary: "Accept what is at the location of a lost repository as its replacement",
			Request: api.AcceptRepositoryRequest{}, Response: api.ChangeResult{},
			Params: []string{server.DryRunDoc},
		},
	}}
}

// accept gives the replacement a new identity, so that a host which still has the former repository is noticed.
func (k *keeper) accept(w http.ResponseWriter, r *http.Request, request api.AcceptRepositoryRequest) error {
	server.SetAuditDetail(r.Context(), request)
	state := k.Store.State()
	location := request.Location
	name := cmp.Or(request.Host, k.Config.Name)
	// An agent can read only the secrets of its own clusters, so those come first.
	all := slices.Concat(hostUses(state, name)[location.String()], allUses(state)[location.String()])
	if len(all) == 0 {
		return model.Errorf(model.CodeNotFound, "nothing uses a repository %.300q", location).
			WithHint("spell its URL and endpoint as in the manifest or the setting")
	}
	host, ok := state.Host(name)
	if !ok {
		return model.Errorf(model.CodeNotFound, "host %.80s does not exist", name)
	}

	ctx, cancel := context.WithTimeout(r.Context(), backups.MarkerTimeout)
	defer cancel()
	change := fsm.SetRepositoryIdentity{Location: location, Previous: state.RepositoryIdentity(location).ID}
	mark := markRequest{Use: all[0], DryRun: dryrun.Is(ctx)}
	if err := k.Peers.Call(ctx, host.API, methodMark, mark, &change.ID); err != nil {
		return err
	}
	if change.ID == change.Previous {
		message := fmt.Sprintf("%s on host %s is already the repository", location, name)
		return server.WriteResult(w, r, state.Index(), api.ChangeResult{Message: message})
	}

	message := fmt.Sprintf("%s on host %s is now the repository; clusters whose backups it lacks take new ones",
		location, name)
	event := model.Event{
		Severity: model.SeverityWarning, Host: name, Kind: model.EventRepositoryAccepted, Message: message,
	}
	return server.CommitChange(w, r, k.Store, message, change, fsm.RecordEvents{Events: []model.Event{event}})
}

// serveMark returns the ID of what this host has at the location of a repository. It marks that first, unless it is the
// known repository.
func (k *keeper) serveMark(ctx context.Context, _ string, request markRequest) (string, error) {
	if err := k.Store.Linearize(ctx); err != nil {
		return "", err
	}

	u := request.Use
	id := k.Store.State().RepositoryIdentity(u.Repository.Location()).ID
	fault, err := new(finder).find(ctx, k, u)
	if err == nil && (id == "" || fault != "") {
		id = rand.Text()
		if !request.DryRun {
			err = k.markers.Write(ctx, u, id)
		}
	}
	if err != nil {
		return "", model.Errorf(model.CodeRefused, "host %s cannot mark the repository: %.600w",
			k.Config.Name, err)
	}
	return id, nil
}
