package daemon

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"math/big"
	"slices"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/raftstore"
)

// Secrets are encrypted with a key that only servers hold. An agent asks a server for those of its own
// instances, and has a server encrypt those that are new.
func (d *daemon) secretMethods() map[string]peer.Method {
	if !d.config.Cluster.Server {
		return nil
	}
	return map[string]peer.Method{"secrets": d.serveSecrets, "seal": d.serveSeal, "renew": d.serveRenewal, "postgres-certificate": d.servePostgresCertificate, "keyring": d.serveKeyring}
}

func (d *daemon) serveSecrets(_ context.Context, from string, body json.RawMessage) (any, error) {
	var cluster string
	if err := json.Unmarshal(body, &cluster); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	for i := range d.store.State().InstancesOf(from) {
		if i.Cluster == cluster {
			return d.unseal(cluster)
		}
	}
	return nil, model.Errorf(model.CodeUnauthorized, "host %s carries no instance of %s", from, cluster)
}

func (d *daemon) serveSeal(_ context.Context, _ string, body json.RawMessage) (any, error) {
	var plain []byte
	if err := json.Unmarshal(body, &plain); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "unreadable request")
	}
	return d.store.Encrypt(plain)
}

// passwordsOf are the passwords of a cluster's roles.
func (d *daemon) passwordsOf(ctx context.Context, cluster string) (map[string]string, error) {
	if d.config.Cluster.Server {
		return d.unseal(cluster)
	}
	passwords := map[string]string{}
	return passwords, d.askServer(ctx, "secrets", cluster, &passwords)
}

func (d *daemon) unseal(cluster string) (map[string]string, error) {
	passwords := map[string]string{}
	for s := range d.store.State().Secrets(cluster) {
		plain, err := d.store.Decrypt(s.Ciphertext)
		if err != nil {
			return nil, err
		}
		passwords[s.User] = string(plain)
	}
	if passwords[config.ReplicationRole] == "" {
		return nil, model.Errorf(model.CodeNotFound, "cluster %s has no password for replication yet", cluster)
	}
	return passwords, nil
}

// askServer asks the servers in turn until one answers.
func (d *daemon) askServer(ctx context.Context, method string, in, out any) error {
	err := error(model.Errorf(model.CodeUnavailable, "no server of the group is known"))
	alive := map[string]bool{}
	for _, m := range d.gossip.Members() {
		alive[m.Name] = m.Alive
	}
	for _, first := range []bool{true, false} { // who is gone answers late, or never
		for host := range d.store.State().Hosts() {
			if !host.Server || alive[host.Name] != first {
				continue
			}
			if err = d.peers.Call(ctx, host.API, method, in, out); err == nil || ctx.Err() != nil {
				return err
			}
		}
	}
	return err
}

// electionTimeout is how long a request waits for a new leader of the Raft group.
const electionTimeout = 5 * time.Second

// askLeader asks the leader of the Raft group, wherever it is. When that one does not answer, or there is none,
// the next one is asked as soon as it is elected: an operator need not know of such a moment.
func (d *daemon) askLeader(ctx context.Context, method string, in, out any) error {
	err := error(model.Errorf(model.CodeUnavailable, "the Raft group has no leader now").WithHint("pgctl servers shows who is missing"))
	asked, patience := "", time.Now().Add(electionTimeout)
	for {
		servers, unknown := d.store.Servers()
		if unknown != nil {
			return unknown
		}
		leader := ""
		for _, s := range servers {
			if s.Leader {
				leader = s.Name
			}
		}
		if leader != asked { // who was asked before its election, and is elected then, is asked again
			asked = ""
		}
		if host, ok := d.store.State().Host(leader); ok && asked == "" {
			asked = leader
			if err = d.peers.Call(ctx, host.API, method, in, out); model.CodeOf(err) != model.CodeUnavailable {
				return err
			}
		}
		if time.Now().After(patience) || clock.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// seal makes a secret of a password.
func (d *daemon) seal(ctx context.Context, cluster, user, password string) (model.Secret, error) {
	s := model.Secret{Cluster: cluster, User: user}
	var err error
	if d.config.Cluster.Server {
		s.Ciphertext, err = d.store.Encrypt([]byte(password))
	} else {
		err = d.askServer(ctx, "seal", []byte(password), &s.Ciphertext)
	}
	return s, err
}

// newSecrets are passwords for the roles of a declaration that have none, the replication role's among
// them.
func (d *daemon) newSecrets(ctx context.Context, cluster model.Cluster) ([]model.Secret, error) {
	var known []string
	for s := range d.store.State().Secrets(cluster.Name) {
		known = append(known, s.User)
	}
	var secrets []model.Secret
	for _, user := range append([]string{config.ReplicationRole}, sortedKeys(cluster.Spec.Users)...) {
		if slices.Contains(known, user) {
			continue
		}
		s, err := d.seal(ctx, cluster.Name, user, newPassword())
		if err != nil {
			return nil, err
		}
		secrets = append(secrets, s)
	}
	return secrets, nil
}

// rotate replaces a role's password.
func (d *daemon) rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	password := newPassword()
	s, err := d.seal(ctx, cluster, user, password)
	if err != nil {
		return "", 0, err
	}
	index, err := apiDaemon{d}.commit(ctx, raftstore.PutSecrets{Secrets: []model.Secret{s}, Replace: true})
	return password, index, err
}

// newPassword draws 32 letters and digits: 190 bits, and nothing that a URL or a file must escape.
func newPassword() string {
	const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	text := make([]byte, 32)
	for i := range text {
		n, _ := rand.Int(rand.Reader, big.NewInt(int64(len(letters)))) // fails only if reading does, which never does
		text[i] = letters[n.Int64()]
	}
	return string(text)
}
