package instance

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/system/userfs"
)

const (
	// maxServerLag is how long after a rotation an answer with the previous password is put down to a server's lag.
	maxServerLag = 30 * time.Second
	// refetchInterval is the time between fetches of the replication password while the cluster does not change. Each
	// makes a server decrypt all of the cluster's passwords.
	refetchInterval = 5 * time.Minute
	fetchTimeout    = 2 * time.Second // for work that can go on with the existing files
	// rotationDelay is how long a primary waits before it applies a rotation. Members fetch one in their next pass.
	rotationDelay     = 5 * time.Second
	loginProbeTimeout = time.Second
)

// secretWriter gives PostgreSQL the replication password and its TLS certificate. It is safe for concurrent use.
type secretWriter struct {
	env
	passwords  func(ctx context.Context, cluster string) (map[string]string, error)
	tls        func(model.Incarnation) (cert, key, ca []byte, err error)
	clientCA   func(model.Incarnation) []byte        // may be nil
	prepareTLS func(context.Context, model.Instance) // may be nil
	ldap       *ldapKeeper

	mu        sync.Mutex      // not held during requests to other hosts
	current   string          // the replication password, once fetched
	previous  string          // the one before its last rotation, if any
	changedAt time.Duration   // when current was first fetched
	index     uint64          // of the store, as of which current is the password
	accepts   map[string]bool // whether members accept current, by address; absent if one has not answered
	loaded    string          // the certificates that PostgreSQL has loaded
}

// write fetches the password and writes all files, creating the incarnation's directory if necessary.
func (w *secretWriter) write(ctx context.Context) (err error) {
	if w.prepareTLS != nil {
		w.prepareTLS(ctx, w.self)
	}

	var files control.Secrets
	if err = w.fetch(ctx); err == nil {
		files, err = w.certificates()
	}
	if _, statErr := userfs.Own.Stat(w.pg.Passfile()); err != nil && statErr == nil {
		w.log.Info("cannot fetch credentials; using the existing files", "error", err)
		return nil
	}
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	files.Passwords = w.passfile()
	_, err = w.pg.WriteSecrets(files)
	return err
}

// passfile returns the content of the password file. The caller holds mu.
func (w *secretWriter) passfile() control.Passwords {
	answered := slices.Sorted(maps.Keys(w.accepts))
	behind := slices.DeleteFunc(answered, func(address string) bool { return w.accepts[address] })
	return control.Passwords{Current: w.current, Previous: w.previous, Behind: behind}
}

func (w *secretWriter) certificates() (files control.Secrets, err error) {
	files.Cert, files.Key, files.CA, err = w.tls(w.self.Incarnation)
	if w.clientCA != nil {
		files.ClientCA = w.clientCA(w.self.Incarnation)
	}
	return files, err
}

// reloadCertificate makes a running PostgreSQL use a changed certificate.
func (w *secretWriter) reloadCertificate(ctx context.Context) error {
	files, err := w.certificates()
	if err != nil {
		return nil //nolint:nilerr // without a certificate from the host, PostgreSQL keeps the one that it has
	}

	wanted := string(slices.Concat(files.Cert, files.CA, files.ClientCA))
	w.mu.Lock()
	first := w.loaded == ""
	loaded := w.loaded == wanted
	changed := false
	if !loaded {
		changed, err = w.pg.WriteCertificates(files)
	}
	w.mu.Unlock()
	if loaded || err != nil {
		return err
	}

	if changed || !first { // write may have replaced the files in the meantime
		if err := w.pg.Reload(ctx); err != nil {
			return err
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.loaded = wanted
	return nil
}

// known returns the replication password as last fetched, and the one before it.
func (w *secretWriter) known() (current, previous string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.current, w.previous
}

// replicationPassword returns the password of config.ReplicationRole. It is cached, so that a promotion need not wait
// for the store.
func (w *secretWriter) replicationPassword(ctx context.Context) (string, error) {
	if current, _ := w.known(); current != "" {
		return current, nil
	}
	err := w.fetch(ctx)
	current, _ := w.known()
	return current, err
}

func (w *secretWriter) fetch(ctx context.Context) error {
	passwords, err := w.passwords(ctx, w.self.Cluster)
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	// Servers lag and fetches overlap, so an answer can be older than the last one. If it persists, the store has been
	// restored from a snapshot.
	next := passwords[config.ReplicationRole]
	if stale := next == w.previous && w.now() < w.changedAt+maxServerLag; !stale && next != w.current {
		w.current = next
		w.previous = passwords[config.PreviousPassword]
		w.changedAt = w.now()
		clear(w.accepts)
	}
	if next == w.current {
		w.index = indexOf(passwords)
	}
	return nil
}

// indexOf returns the store index as of which fetched passwords are current, or 0.
func indexOf(passwords map[string]string) uint64 {
	index, _ := strconv.ParseUint(passwords[config.PasswordsIndex], 10, 64)
	return index
}

// currentAt returns the store index as of which password is the replication password, or 0.
func (w *secretWriter) currentAt(password string) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if password != w.current {
		return 0
	}
	return w.index
}

// rotationIsKnown reports whether there has been a rotation, and the other members have had time to fetch it.
func (w *secretWriter) rotationIsKnown() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.previous != "" && w.now() >= w.changedAt+rotationDelay
}

// updateAccepts changes the record of which members accept the current password, and writes the password file.
func (w *secretWriter) updateAccepts(change func(accepts map[string]bool)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(w.accepts)
	return w.pg.WritePassfile(w.passfile())
}

// probe asks a member whether it accepts the current password, and records the answer.
func (w *secretWriter) probe(ctx context.Context, address string, port int) error {
	password, _ := w.known()
	accepted, err := w.pg.AcceptsPassword(ctx, w.pg.Upstream(address, port, "pgctl-password"), password)
	return w.updateAccepts(func(accepts map[string]bool) {
		switch {
		case password != w.current || accepts[address]: // a later answer has overtaken this one
		case err != nil:
			delete(accepts, address)
		default:
			accepts[address] = accepted
		}
	})
}

// prepareLogin makes the password file right for a member that the instance is about to connect to, so that a failover
// does not wait for the credentialKeeper. It does nothing unless a rotation may still be on its way to that member.
func (w *secretWriter) prepareLogin(ctx context.Context, address string, port int) {
	w.mu.Lock()
	accepted, answered := w.accepts[address]
	uncertain := w.previous != "" && !accepted && (answered || w.now() < w.changedAt+maxServerLag)
	w.mu.Unlock()
	if !uncertain {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, loginProbeTimeout)
	defer cancel()
	if err := w.probe(ctx, address, port); err != nil {
		w.log.Warn("failed to update the password file; will retry", "error", err)
	}
}

// credentialKeeper follows rotations of the replication password and changes to the cluster's own certificate.
//
// A role has one password, and its change reaches each standby with the WAL. Established connections are not affected,
// but during a failover any member may have to connect to any other. So the password file gives the previous password
// to each member that does not accept the current one yet. See also accessKeeper.mayRotate and prepareLogin.
type credentialKeeper struct {
	env
	secrets     *secretWriter
	changeIndex func(cluster string) uint64

	fetchedIndex uint64
	fetchedAt    time.Duration
	password     string        // as of the last run
	epoch        model.Epoch   // likewise; a new primary may lack the change
	retryAt      time.Duration // for the members that have not answered
	ownTLS       bool          // the spec has had its own certificate
}

// Reconcile implements Reconciler.
func (k *credentialKeeper) Reconcile(ctx context.Context, task node.Task) error {
	// Members must trust a new CA soon after the first of them serves it, which is too long to wait for an audit pass.
	k.ownTLS = k.ownTLS || task.Cluster.Spec.HasOwnCertificate()
	if k.ownTLS {
		if err := k.secrets.reloadCertificate(ctx); err != nil {
			return err
		}
	}

	index := k.changeIndex(k.self.Cluster)
	if index != k.fetchedIndex || k.now()-k.fetchedAt >= refetchInterval {
		fetchCtx, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		if k.secrets.fetch(fetchCtx) == nil { // a lost quorum is reported elsewhere
			current, _ := k.secrets.known() // if the server was behind, the next run asks again
			k.fetchedIndex = min(index, cmp.Or(k.secrets.currentAt(current), index))
			k.fetchedAt = k.now()
		}
	}

	return k.followRotation(ctx, task)
}

func (k *credentialKeeper) followRotation(ctx context.Context, task node.Task) error {
	current, previous := k.secrets.known()
	if current == k.password && previous == "" {
		return nil
	}

	epoch := task.View.Leadership.Epoch
	retry := current != k.password || epoch != k.epoch || k.now() >= k.retryAt
	if retry {
		k.retryAt = k.now() + auditInterval
	}

	var before map[string]bool
	err := k.secrets.updateAccepts(func(accepts map[string]bool) {
		if epoch != k.epoch {
			maps.DeleteFunc(accepts, func(_ string, accepted bool) bool { return accepted })
		}
		for _, h := range task.Hosts { // the primary has not applied a rotation that has only just been fetched
			if previous != "" && previous == k.password && !accepts[h.Address] {
				accepts[h.Address] = false
			}
		}
		before = maps.Clone(accepts)
	})
	k.password = current
	k.epoch = epoch

	hosts := slices.Collect(maps.Values(task.Hosts))
	failures := make([]error, len(hosts))
	service.Each(hosts, func(n int, h model.Host) {
		accepts, answered := before[h.Address]
		if previous != "" && !accepts && (answered || retry) {
			failures[n] = k.secrets.probe(ctx, h.Address, task.Cluster.Status.Port)
		}
	})
	return errors.Join(append(failures, err)...)
}
