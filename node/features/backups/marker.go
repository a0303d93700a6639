package backups

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
)

// MarkerTimeout bounds one attempt to write or find the marker of a repository.
const MarkerTimeout = 15 * time.Second

// Use is one way to reach a repository. Many clusters, and the installation, can use the same location.
type Use struct {
	Repository model.Repository `json:"repository"`
	Owner      model.Owner      `json:"owner"`  // of its secrets
	OSUser     model.OSUser     `json:"osUser"` // of the cluster; the installation writes as the daemon's user
}

// UseBy returns how a cluster reaches r.
func UseBy(c *model.Cluster, r model.Repository) Use {
	return Use{Repository: r, Owner: c.Owner(), OSUser: c.Status.OSUser}
}

// IsS3 reports whether the repository is in a bucket.
func (u Use) IsS3() bool { return isS3(u.Repository) }

// Markers writes the markers by which repositories are recognized. It is safe for concurrent use.
type Markers struct {
	store      fsm.Store
	secrets    *secrets.Reader
	credential func(model.OSUser) (*syscall.Credential, error)
	pending    sync.Map // *firstMarking by model.RepositoryLocation
}

// NewMarkers returns the Markers that all features of a daemon share.
func NewMarkers(env feature.Env) *Markers {
	return &Markers{store: env.Store, secrets: env.Secrets, credential: env.Postgres.Credential}
}

// firstMarking is shared by all attempts to give a location its identity, so that they leave one marker.
type firstMarking struct {
	id   string
	turn chan struct{} // full during an attempt
}

// Identify gives a repository its identity, unless it has one. Every writer calls it first: if a share were unmounted
// between a write and the marker, the mount point would become the repository, without what was written.
//
// It fails like Write and server.Commit, within MarkerTimeout.
func (m *Markers) Identify(ctx context.Context, u Use) error {
	location := u.Repository.Location()
	isIdentified := func() bool { return m.store.State().RepositoryIdentity(location).ID != "" }
	if isIdentified() {
		return nil
	}

	ctx, cancel := withMarkerTimeout(ctx)
	defer cancel()
	shared, _ := m.pending.LoadOrStore(location, &firstMarking{id: rand.Text(), turn: make(chan struct{}, 1)})
	marking, _ := shared.(*firstMarking)
	select {
	case marking.turn <- struct{}{}:
		defer func() { <-marking.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if isIdentified() {
		return nil
	}

	if err := m.Write(ctx, u, marking.id); err != nil {
		return err
	}
	_, err := server.Commit(ctx, m.store, fsm.SetRepositoryIdentity{Location: location, ID: marking.id})
	if model.CodeOf(err) == model.CodeConflict { // another host was faster
		err = m.store.Linearize(ctx)
	}
	if err == nil {
		m.pending.Delete(location)
	}
	return err
}

// Write writes the marker for id, and fails like ReadAccess and repository.Mark. In a shared directory the marker
// belongs to the daemon's user, so that no cluster can remove it and thereby stop the archiving of the others.
func (m *Markers) Write(ctx context.Context, u Use, id string) error {
	ctx, cancel := withMarkerTimeout(ctx)
	defer cancel()
	access, err := m.Access(ctx, u)
	if err != nil {
		return err
	}
	access.ID = id

	child := process.Child{Name: "mark-" + id, Dir: "/"}
	isTenant := u.Owner != model.Installation
	_, err = backup.RunAs(ctx, child, repository.Mark{Access: access, OnlyShared: isTenant})
	if err == nil || !isTenant || u.IsS3() {
		return err
	}

	child.Credential, err = m.credential(u.OSUser)
	if err != nil {
		return err
	}
	_, err = backup.RunAs(ctx, child, repository.Mark{Access: access})
	return err
}

// Access returns what finds or writes the marker, with the ID that the store knows. It fails like ReadAccess.
func (m *Markers) Access(ctx context.Context, u Use) (access repository.Access, err error) {
	text, err := ReadAccess(ctx, m.secrets, u.Repository.WithoutKeys(), u.Owner)
	if err != nil {
		return access, err
	}
	err = json.Unmarshal(text, &access)
	return access, err
}

func withMarkerTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, MarkerTimeout,
		model.Errorf(model.CodeUnavailable, "the repository does not respond in time"))
}

// prepareWriting lets an instance give the repository of u its identity, and returns why that still has none, or
// nil. Only a primary marks, since the host of a standby may not have mounted the share yet.
func (a *Agent) prepareWriting(ctx context.Context, i model.Instance, u Use) (unmarked error) {
	switch state := a.Store.State(); {
	case mustIdentify(state, i, u.Repository):
		return a.Markers.Identify(ctx, u)
	case state.RepositoryIdentity(u.Repository.Location()).ID == "":
		return model.Errorf(model.CodeUnavailable, "the primary has yet to write it")
	}
	return nil
}

// mustIdentify reports whether r has no identity, and i is the instance that gives it one.
func mustIdentify(state *fsm.State, i model.Instance, r model.Repository) bool {
	l, _ := state.Leadership(i.Cluster)
	return l.Primary == i.Incarnation && state.RepositoryIdentity(r.Location()).ID == ""
}
