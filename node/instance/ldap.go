package instance

import (
	"context"
	"sync"

	"github.com/pgctl/pgctl/node"
)

// ldapKeeper gives PostgreSQL the bind password of the cluster's LDAPSecret.
type ldapKeeper struct {
	env
	cluster *clusterCache

	writing sync.Mutex
	loaded  *string // the option that PostgreSQL has loaded, if known; used only by Reconcile
}

// prepareStart fetches the password for an instance that has none. Later starts do not wait for a server.
func (k *ldapKeeper) prepareStart(ctx context.Context) {
	c := k.cluster.get()
	if c.Spec.LDAPSecret == "" || k.pg.HasLDAPOption() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	option, err := k.hooks.LDAPOption(ctx, c)
	if err == nil {
		err = k.write(option)
	}
	if err != nil {
		k.log.Warn("failed to provide the LDAP bind password; will retry", "error", err)
	}
}

// Reconcile follows changes of the password, and erases one that the spec no longer names.
func (k *ldapKeeper) Reconcile(ctx context.Context, task node.Task) (err error) {
	var option string
	if task.Cluster.Spec.LDAPSecret != "" {
		option, err = k.hooks.LDAPOption(ctx, &task.Cluster)
	}
	if err != nil || (k.loaded != nil && *k.loaded == option) {
		return err
	}

	if option != "" || k.pg.HasLDAPOption() {
		if err := k.write(option); err != nil {
			return err
		}
		if err := k.pg.Reload(ctx); err != nil {
			return err
		}
	}
	k.loaded = &option
	return nil
}

func (k *ldapKeeper) write(option string) error {
	k.writing.Lock()
	defer k.writing.Unlock()
	return k.pg.WriteLDAPOption(option)
}
