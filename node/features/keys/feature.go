package keys

import (
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/identity"
)

// New returns the feature that rotates the keys of the installation.
func New(env feature.Env, secretKeys *identity.SecretKeys) feature.Feature {
	return feature.Feature{Routes: Deps{SecretKeys: secretKeys, HostStatus: env.HostStatus}.Routes()}
}
