package backend

import (
	"context"
	"maps"
	"slices"

	"github.com/pgctl/pgctl/node/api/server"
	"github.com/pgctl/pgctl/node/identity"
	"github.com/pgctl/pgctl/node/model"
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
	// Standbys could not connect until every instance had the new password, and pg_hba.conf admits this role only
	// from the cluster's own hosts.
	if user == pgconfig.ReplicationRole {
		return "", 0, model.Errorf(model.CodeRefused,
			"the replication password of cluster %s is used internally and cannot be rotated", cluster).At("user")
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
