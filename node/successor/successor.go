// Package successor is the check that a planned operation makes before it stops a serving cluster: the host on which
// the cluster is to go on must confirm that it could start PostgreSQL there now. Silence is no confirmation.
//
// Fencing, failover and a stop that was asked for never make this check.
package successor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/node/service"
)

// Method is the peer RPC that [Host.Serve] answers.
const Method = "confirm-successor"

// Timeout is how long a host may take to answer.
const Timeout = 10 * time.Second

// ErrNoAnswer is wrapped by a refusal that is due to a silent host. Its daemon may only be restarting.
var ErrNoAnswer = errors.New("the host does not answer")

var errDeleted = errors.New("its directories have been deleted")

// Peers makes RPCs to other daemons.
type Peers interface {
	CallIdempotent(ctx context.Context, address, method string, in, out any) error
}

// Hosts looks up hosts in the store.
type Hosts interface {
	Host(name string) (model.Host, bool)
}

// A Successor is what is to serve after a stop.
type Successor struct {
	// Instance is a current one, or one of a model.Generation that was replaced.
	Instance model.Instance
	// NewVersion is set if new data of that major version is to take the place of the instance's. Only the programs can
	// then be tried.
	NewVersion int
}

// Question is the request of Method.
type Question struct {
	Cluster     string            `json:"cluster"`
	Incarnation model.Incarnation `json:"incarnation"`
	NewVersion  int               `json:"newVersion,omitempty"`
}

// Answer is the response of Method. The zero value confirms.
type Answer struct {
	Obstacle string `json:"obstacle,omitempty"` // why PostgreSQL would not start
	Deleted  bool   `json:"deleted,omitempty"`  // the incarnation has no directory
}

// Confirm returns nil if the hosts of all successors confirm that they could start them now. Otherwise it returns
// model.CodeRefused with the instance, its host and the cause.
func Confirm(ctx context.Context, peers Peers, hosts Hosts, successors ...Successor) error {
	for _, s := range successors {
		if err := ask(ctx, peers, hosts, s); err != nil {
			return refusal(err)
		}
	}
	return nil
}

// ConfirmReturn is like [Confirm] for a return to the last of c.Status.Replaced. That needs its primary, or enough
// standbys to replace it.
//
// If c is not serving, the return may be its recovery, and is refused only if all the data has been deleted. That does
// not apply to the rollback of an upgrade, which cannot be taken back.
func ConfirmReturn(ctx context.Context, peers Peers, hosts Hosts, c *model.Cluster, serving bool) error {
	g := c.Status.Replaced[len(c.Status.Replaced)-1]
	failures := make([]error, len(g.Instances))
	service.Each(g.Instances, func(n int, i model.Instance) {
		failures[n] = ask(ctx, peers, hosts, Successor{Instance: i})
	})

	ready := ha.IncarnationSet{}
	var obstacles []error
	for n, i := range g.Instances {
		if failures[n] == nil {
			ready[i.Incarnation] = true
		} else if !slices.Contains(g.Discarded, i.Incarnation) {
			obstacles = append(obstacles, failures[n])
		}
	}

	mayExist := func(err error) bool { return !errors.Is(err, errDeleted) }
	isRecovery := !serving && c.VersionOf(g) == c.Spec.Version && slices.ContainsFunc(failures, mayExist)
	if isRecovery || canLead(&g, ready) {
		return nil
	}
	if len(obstacles) == 0 {
		return refusal(errors.New("no instance of the previous data could become its primary"))
	}
	return refusal(obstacles...)
}

// canLead reports whether the ready incarnations of g would have a primary.
func canLead(g *model.Generation, ready ha.IncarnationSet) bool {
	l := &g.Leadership
	if slices.Contains(g.Discarded, l.Primary) { // an upgrade has linked its files, and left only complete standbys
		return slices.ContainsFunc(l.Rule.Standbys, func(i model.Incarnation) bool { return ready[i] })
	}
	return ready[l.Primary] || ha.HasQuorum(ha.ElectionRule(l), ready)
}

func ask(ctx context.Context, peers Peers, hosts Hosts, s Successor) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()

	i := s.Instance
	host, _ := hosts.Host(i.Host)
	question := Question{Cluster: i.Cluster, Incarnation: i.Incarnation, NewVersion: s.NewVersion}
	var answer Answer
	var cause error
	switch err := peers.CallIdempotent(ctx, host.API, Method, question, &answer); {
	case err != nil:
		cause = fmt.Errorf("%w (%.300s)", ErrNoAnswer, model.Message(err))
	case answer.Deleted:
		cause = errDeleted
	case answer.Obstacle != "":
		cause = fmt.Errorf("%.600s", answer.Obstacle)
	default:
		return nil
	}
	return fmt.Errorf("%s on %s is not ready to start: %w", i.Name, i.Host, cause)
}

func refusal(obstacles ...error) error {
	var causes []any
	for _, err := range obstacles {
		causes = append(causes, err)
	}
	format := strings.Repeat("%w; ", len(causes)) + "nothing was stopped"
	return model.Errorf(model.CodeRefused, format, causes...)
}
