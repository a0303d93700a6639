package identity

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/membership"
	"github.com/pgctl/pgctl/node/peer"
	named "github.com/pgctl/pgctl/node/secrets"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/roles"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

const methodPasswords = "passwords"

// Secrets encrypts and decrypts the secrets in the store. Only servers hold the key, so agents ask one to decrypt.
type Secrets struct {
	IsServer bool
	Store    *raftstore.Store
	Servers  *membership.Client
}

// Methods returns the peer RPCs that a server offers to agents.
func (s *Secrets) Methods() map[string]peer.Method {
	return map[string]peer.Method{methodPasswords: peer.Handle(peer.AnyHost, s.servePasswords)}
}

func (s *Secrets) servePasswords(_ context.Context, from, cluster string) (map[string]string, error) {
	for i := range s.Store.State().InstancesOf(from) {
		if i.Cluster == cluster {
			return s.decryptPasswords(cluster)
		}
	}

	state := s.Store.State()
	wanted, exists := state.Cluster(cluster)
	allowed := map[string]bool{}
	for i := range state.InstancesOf(from) {
		local, _ := state.Cluster(i.Cluster)
		if source, copying := state.CopySource(&local); copying && source.Name == cluster {
			allowed[pgconfig.ReplicationRole] = true
		}
		if exists && local.SubscribesTo(&wanted) {
			allowed[pgconfig.SubscriberRole] = true
		}
	}
	if len(allowed) == 0 {
		return nil, model.Errorf(model.CodeUnauthorized, "host %s has no instance of cluster %s", from, cluster)
	}

	passwords, err := s.decryptPasswords(cluster)
	maps.DeleteFunc(passwords, func(role, _ string) bool { return !allowed[role] })
	return passwords, err
}

// Passwords returns the passwords of a cluster's managed roles, by role name. On an agent it fails with
// model.CodeUnauthorized unless an instance of the cluster is assigned to the host. The host of a live clone gets
// the replication password of its source while it copies that, and the host of a subscriber that of SubscriberRole.
func (s *Secrets) Passwords(ctx context.Context, cluster string) (map[string]string, error) {
	if s.IsServer {
		return s.decryptPasswords(cluster)
	}
	passwords := map[string]string{}
	err := s.Servers.CallAny(ctx, methodPasswords, cluster, &passwords)
	return passwords, err
}

func (s *Secrets) decryptPasswords(cluster string) (map[string]string, error) {
	state := s.Store.State()
	passwords := map[string]string{
		pgconfig.PasswordsIndex: strconv.FormatUint(state.Changed(fsm.ClusterTopic(cluster)), 10),
	}
	restore := roles.Restore{Index: state.RestoredAt()}
	for secret := range state.Secrets(model.BaseName(cluster)) {
		plaintext, err := s.Store.Decrypt(secret.Ciphertext)
		if err != nil {
			return nil, err
		}
		passwords[secret.User] = string(plaintext)

		if secret.Revision <= restore.Index {
			restore.Passwords = append(restore.Passwords, secret.UserName())
		}
	}
	if len(restore.Passwords) > 0 { // otherwise the cluster is younger than the restore
		text, _ := json.Marshal(restore) // plain data
		passwords[pgconfig.PasswordsRestore] = string(text)
	}

	if passwords[pgconfig.ReplicationRole] == "" {
		return nil, model.Errorf(model.CodeNotFound, "cluster %s has no replication password yet", cluster)
	}
	return passwords, nil
}

// NewPassword generates a password for a role and returns it with its encrypted form, which the caller must store. It
// returns CodeRefused on an agent, which has no secret key.
func (s *Secrets) NewPassword(cluster, role string) (string, model.Secret, error) {
	password := named.NewPassword()
	ciphertext, err := s.Store.Encrypt([]byte(password))
	return password, model.Secret{Cluster: cluster, User: role, Ciphertext: ciphertext, Since: time.Now().UTC()}, err
}

// GenerateMissing generates passwords for the roles of a cluster that have none in the local state, including the
// replication role and, for a new cluster, the default superuser. A new standby cluster gets those of its source
// instead, if it can. The superuser of an adopted cluster gets one only if it is declared. The caller must store them.
// It fails like [Secrets.NewPassword].
func (s *Secrets) GenerateMissing(cluster model.Cluster) ([]model.Secret, error) {
	exists := map[string]bool{}
	for secret := range s.Store.State().Secrets(cluster.Name) {
		exists[secret.User] = true
	}

	roles := append([]string{pgconfig.ReplicationRole}, cluster.Spec.RolesWithPasswords()...)
	// A standby cluster, also after its cutover, has the password of its source, which must not be replaced unasked.
	isNew := cluster.Revision == 0 && !cluster.Spec.Standby.Enabled()
	ownsDatabase := slices.Contains(slices.Collect(maps.Values(cluster.Spec.Databases)), pgconfig.DefaultSuperuser)
	stored, _ := s.Store.State().Cluster(cluster.Name)
	adopted := cluster.Status.FormerOwner != nil || stored.Status.FormerOwner != nil
	if (isNew || ownsDatabase) && !adopted && !slices.Contains(roles, pgconfig.DefaultSuperuser) {
		roles = append(roles, pgconfig.DefaultSuperuser)
	}
	if cluster.Spec.Pooler.Enabled() {
		roles = append(roles, cluster.Spec.Pooler.User)
	}
	if len(cluster.Spec.Publications) > 0 {
		roles = append(roles, pgconfig.SubscriberRole)
	}

	var secrets []model.Secret
	for _, shared := range s.Store.State().SharedPasswords(&cluster) {
		if !exists[shared.User] {
			secrets = append(secrets, shared)
			exists[shared.User] = true
		}
	}

	for _, role := range roles {
		if exists[role] {
			continue
		}
		_, secret, err := s.NewPassword(cluster.Name, role)
		if err != nil {
			return nil, err
		}
		secrets = append(secrets, secret)
	}
	return secrets, nil
}
