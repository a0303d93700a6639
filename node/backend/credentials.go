package backend

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/provision/pki"
	pgconfig "github.com/pgctl/pgctl/provision/postgres/config"
	"github.com/pgctl/pgctl/raftstore"
)

// passwords implements [server.Passwords].
type passwords struct {
	store   *raftstore.Store
	secrets *identity.Secrets
}

func (p *passwords) Password(ctx context.Context, cluster, user string) (string, error) {
	byRole, err := p.secrets.Passwords(ctx, cluster)
	if err != nil {
		return "", err
	}
	if byRole[user] == "" {
		e := model.Errorf(model.CodeNotFound, "cluster %s has no role %q with a managed password", cluster, user)
		e = e.WithHint("add `%s: []` to spec.users, or `%[1]s: [superuser]` for a superuser, and apply the manifest", user)
		if suggestion := model.Nearest(user, slices.Sorted(maps.Keys(byRole))); suggestion != "" {
			e = e.WithHint("did you mean %s?", suggestion)
		}
		return "", e
	}
	return byRole[user], nil
}

func (p *passwords) Rotate(ctx context.Context, cluster, user string) (string, uint64, error) {
	if user == pgconfig.ReplicationRole {
		return p.rotateReplication(ctx, cluster)
	}
	if strings.Contains(user, "/") {
		return "", 0, model.Invalid("user", "%.80q is not the name of a role", user)
	}
	if _, err := p.Password(ctx, cluster, user); err != nil {
		return "", 0, err
	}
	password, secret, err := p.secrets.NewPassword(ctx, cluster, user)
	if err != nil {
		return "", 0, err
	}
	index, err := server.Commit(ctx, p.store, raftstore.PutSecrets{Secrets: []model.Secret{secret}, Replace: true})
	return password, index, err
}

// rotateReplication keeps the previous password, which members use for those that have not replayed the change.
func (p *passwords) rotateReplication(ctx context.Context, cluster string) (string, uint64, error) {
	state := p.store.State()
	current, ok := state.Secret(cluster, pgconfig.ReplicationRole)
	if !ok {
		return "", 0, model.Errorf(model.CodeNotFound, "cluster %s has no replication password yet", cluster)
	}
	password, next, err := p.secrets.NewPassword(ctx, cluster, pgconfig.ReplicationRole)
	if err != nil {
		return "", 0, err
	}
	older, _ := state.Secret(cluster, pgconfig.PreviousPassword)
	previous := model.Secret{
		Cluster: cluster, User: pgconfig.PreviousPassword, Ciphertext: current.Ciphertext, Revision: older.Revision,
	}
	next.Revision = current.Revision
	put := raftstore.PutSecrets{Secrets: []model.Secret{next, previous}, IfUnchanged: true}
	index, err := server.Commit(ctx, p.store, put)
	return password, index, err
}

// certificates implements [server.CA].
type certificates struct {
	store    *raftstore.Store
	identity *pki.Identity
	secrets  *identity.Secrets
}

func (c *certificates) CA() (string, error) {
	ca, ok := c.store.State().CA()
	if !ok {
		return "", model.Errorf(model.CodeNotFound, "the servers have no intermediate CA to sign host certificates")
	}
	return string(ca.Certificate), nil
}

// SetCA stores an intermediate CA, provided that it chains to the root that the hosts trust.
func (c *certificates) SetCA(ctx context.Context, certificate, key string) (uint64, error) {
	if err := c.identity.VerifyPEM([]byte(certificate)); err != nil {
		return 0, err
	}
	if _, err := pki.ParseCA("the certificate", []byte(certificate), "the key", []byte(key)); err != nil {
		return 0, err
	}
	sealed, err := c.secrets.Encrypt(ctx, []byte(key))
	if err != nil {
		return 0, err
	}
	ca := raftstore.CA{Certificate: []byte(certificate), Key: sealed}
	return server.Commit(ctx, c.store, raftstore.SetCA{CA: ca})
}

func (c *certificates) Revoke(ctx context.Context, fingerprint string) (uint64, error) {
	return server.Commit(ctx, c.store, raftstore.RevokeCertificate{Fingerprint: fingerprint})
}
