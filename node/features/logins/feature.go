// Package logins supplies the bind password for LDAP, and decides who may have a cluster serve the certificates of its
// hosts.
package logins

import (
	"cmp"
	"context"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/instance"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const passwordKey = "password"

// New returns the feature.
func New(env feature.Env) feature.Feature {
	option := func(ctx context.Context, c *model.Cluster) (string, error) {
		password, err := env.Secrets.Value(ctx, ldapSecret(c), passwordKey)
		if err != nil {
			return "", err
		}
		return config.LDAPOption(password)
	}

	return feature.Feature{
		Planner: feature.Planner{Prepare: []feature.Step{checkHostTLS}, Review: []feature.ReviewFunc{showGeneratedRules}},
		Secrets: secrets.Checks{Clusters: ldapUses},
		Hooks:   feature.Hooks{Instance: instance.Hooks{LDAPOption: option}},
	}
}

func ldapSecret(c *model.Cluster) secrets.Ref {
	return secrets.Ref{Owner: c.Owner(), Name: c.Spec.LDAPSecret}
}

func ldapUses(_ *fsm.State, c *model.Cluster) []secrets.Use {
	if c.Spec.LDAPSecret == "" {
		return nil
	}

	check := func(read secrets.ReadFunc) error {
		data, err := read(ldapSecret(c))
		if err == nil {
			_, err = config.LDAPOption(string(data[passwordKey]))
		}
		return err
	}
	return []secrets.Use{{Ref: ldapSecret(c), Field: model.LDAPSecretField, Keys: []string{passwordKey}, Check: check}}
}

// checkHostTLS leaves changes to admins, since the cluster's superusers can read the key.
func checkHostTLS(p *feature.Plan) (warnings []string, err error) {
	spec := &p.Wanted.Spec
	if spec.HostTLS != cmp.Or(p.Current, &model.Cluster{}).Spec.HostTLS && !p.Caller.IsAdmin() {
		return nil, server.Forbidden("permission denied: only an admin of all teams may set, change or remove %s",
			model.HostTLSField)
	}
	if spec.HasHostCertificates() && spec.TLS.SecretName != "" {
		return nil, model.Invalid(model.HostTLSField, "cannot be combined with spec.tls")
	}
	return nil, nil
}
