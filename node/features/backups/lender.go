package backups

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
)

// sweepInterval is how long a grant may outlast the file with its ticket.
const sweepInterval = 10 * time.Second

// Lender gives the OS users of clusters access to parts of repositories, through the relay of this host. Every result
// of ReadAccess passes through it before a process of a cluster gets it. It is safe for concurrent use.
type Lender struct {
	place  relay.Place
	grants *relay.Grants

	starting sync.Mutex
}

// NewLender returns the lender for a relay. It does no I/O.
func NewLender(at relay.Place) *Lender { return &Lender{place: at, grants: relay.NewGrants(at)} }

// Controller returns the controller that ends the grants which nobody holds, and keeps the relay running for the
// others. It needs no quorum.
func (l *Lender) Controller() service.Controller {
	return service.Controller{
		Name: "repository-relay", MaxBackoff: sweepInterval,
		Reconcile: func(ctx context.Context, _ service.Key) (time.Duration, error) {
			left, err := l.grants.Sweep()
			if left > 0 {
				err = errors.Join(err, l.ensureRelay(ctx))
			}
			return service.Aligned(sweepInterval), err
		},
	}
}

func (l *Lender) ensureRelay(ctx context.Context) error {
	l.starting.Lock()
	defer l.starting.Unlock()
	return l.place.Ensure(ctx)
}

// borrower says who gets which part of a repository.
type borrower struct {
	user  *syscall.Credential // nil for the daemon's
	scope repository.Scope
	file  string // into which the access will be written; see relay.Grant.Holder
	// hurried leaves the start of the relay to the controller, for a caller that a failover may be waiting for.
	hurried bool
	// unmarked says why the repository has no identity, for a borrower that would write to it.
	unmarked error
}

// lend returns what a borrower gets instead of own, a result of ReadAccess.
func (l *Lender) lend(ctx context.Context, own []byte, to borrower) (access repository.Access, err error) {
	if err := json.Unmarshal(own, &access); err != nil {
		return access, err
	}
	if access.ID == "" && to.unmarked != nil {
		access.Unmarked = model.AsError(to.unmarked)
	}
	if !access.NeedsRelay() {
		return access, nil
	}

	lent, err := access.Lent()
	if err == nil && !to.hurried {
		err = l.ensureRelay(ctx)
	}
	if err != nil {
		return repository.Access{}, err
	}

	grant := relay.Grant{User: uint32(os.Getuid()), Holder: to.file, Location: access.URL + " " + access.Endpoint}
	if to.user != nil {
		grant.User = to.user.Uid
	}
	grant.Target, err = json.Marshal(repository.Loan{Access: access, Scope: to.scope})
	if err == nil {
		lent.Relay, err = l.grants.Issue(grant)
	}
	return lent, err
}

// readerOf returns the borrower for an instance that reads a path through an access file.
func readerOf(path string, pg *control.Handle, file string) borrower {
	return borrower{user: pg.Credential(), scope: repository.Scope{Path: path}, file: file}
}

// accessFile returns the content of a borrower's access file for r. It fails like ReadAccess, and with CodeUnavailable
// if the relay does not start.
func (a *Agent) accessFile(ctx context.Context, r model.Repository, owner model.Owner, to borrower) ([]byte, error) {
	own, err := ReadAccess(ctx, a.Secrets, r, owner)
	if err != nil {
		return nil, err
	}
	access, err := a.Lender.lend(ctx, own, to)
	if err != nil {
		return nil, err
	}
	return json.Marshal(access) //nolint:gosec // it has only the ticket
}

// jobLoans are the accesses that a child job gets in its request. They last until end is called.
type jobLoans struct {
	*Agent
	to      borrower
	tickets []relay.Ticket
}

// loansFor returns the loans for a job that runs as a user.
func (a *Agent) loansFor(user *syscall.Credential, scope repository.Scope) *jobLoans {
	return &jobLoans{Agent: a, to: borrower{user: user, scope: scope}}
}

// add returns the job's access to r. It fails like accessFile.
func (j *jobLoans) add(ctx context.Context, r model.Repository, owner model.Owner) (repository.Access, error) {
	own, err := ReadAccess(ctx, j.Secrets, r, owner)
	if err != nil {
		return repository.Access{}, err
	}
	access, err := j.Lender.lend(ctx, own, j.to)
	if access.Relay.Grant != "" {
		j.tickets = append(j.tickets, access.Relay)
	}
	return access, err
}

// addIfPossible is like add for a repository that the job can do without. It returns nil if r has no URL, or on a
// failure.
func (j *jobLoans) addIfPossible(ctx context.Context, r model.Repository, owner model.Owner) *repository.Access {
	if r.URL == "" {
		return nil
	}
	access, err := j.add(ctx, r, owner)
	if err != nil {
		return nil
	}
	return &access
}

// addForWriting is like addIfPossible, and gives the repository an identity if it has none.
func (j *jobLoans) addForWriting(ctx context.Context, u Use) *repository.Access {
	if !(model.Backup{Repository: u.Repository}).Enabled() {
		return nil
	}
	j.to.unmarked = j.Markers.Identify(ctx, u)
	return j.addIfPossible(ctx, u.Repository, u.Owner)
}

func (j *jobLoans) end() {
	for _, t := range j.tickets {
		j.Lender.grants.Revoke(t)
	}
}
