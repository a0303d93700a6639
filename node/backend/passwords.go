package backend

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/dryrun"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	pgconfig "github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

func (h *handlers) password(w http.ResponseWriter, r *http.Request) error {
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	user := r.PathValue("user")
	role, key := resolveUser(view.State, c.Name, user)
	if err := secrets.CheckPasswordAccess(r, c, role); err != nil {
		return err
	}
	text, err := h.passwordOf(r.Context(), c.Name, key)
	if err != nil {
		return err
	}

	w.Header().Set("Cache-Control", "no-store")
	m := view.Meta
	out := api.Password{Meta: m, Cluster: c.Name, User: user, Password: text}
	if login := secrets.CurrentLogin(view.State, c, role); login != user {
		out.NewerLogin = login
	}
	if c.Spec.Standby.Enabled() && !view.State.HasSourcePassword(c, user) {
		out.Warning = c.Name + " is a standby cluster: until its promotion, role " + user +
			" has the password that it has in the source, which may differ from the stored one"
	}
	isHeld := func(s api.LiveStatus) bool { return slices.Contains(strings.Split(s.HeldPasswords, ", "), user) }
	if slices.ContainsFunc(h.Live.Instances(c.Name), isHeld) {
		out.Warning = "this password is from a restored store, and not in effect; see pgctl status " + c.Name
	}
	return server.WriteJSON(w, m, out)
}

// resolveUser returns the role for which a user name stands, and the key of its password. They differ for a login.
func resolveUser(state *fsm.State, cluster, user string) (role, key string) {
	if _, isRole := state.Secret(cluster, user); !isRole {
		for s := range state.Secrets(cluster) {
			if login, ok := model.ParseLogin(s.User); ok && login.Name() == user {
				return login.Role, s.User
			}
		}
	}
	return user, user
}

func (h *handlers) rotatePassword(w http.ResponseWriter, r *http.Request) error {
	view, c, err := server.ReadCluster(r)
	if err != nil {
		return err
	}
	user := r.PathValue("user")
	if err := secrets.CheckPasswordAccess(r, c, user); err != nil {
		return err
	}
	text, index, err := h.rotate(r.Context(), view.State, c, user)
	if err != nil {
		return err
	}

	w.Header().Set("Cache-Control", "no-store")
	m := api.Meta{Index: index}
	if dryrun.Is(r.Context()) {
		return server.WriteJSON(w, m, api.Password{Meta: m, Cluster: c.Name, User: user})
	}
	return server.WriteJSON(w, m, api.Password{
		Meta:      m,
		Cluster:   c.Name,
		User:      user,
		Password:  text,
		Operation: h.Store.State().RotationOf(c.Name, user, index),
	})
}

func (h *handlers) passwordOf(ctx context.Context, cluster, user string) (string, error) {
	byRole, err := h.Secrets.Passwords(ctx, cluster)
	if err != nil {
		return "", err
	}
	delete(byRole, pgconfig.PasswordsIndex)
	delete(byRole, pgconfig.PasswordsRestore)
	if byRole[user] == "" {
		return "", model.Errorf(model.CodeNotFound, "cluster %s has no role %q with a managed password", cluster, user).
			WithHint("add `%s: []` to spec.users, or `%[1]s: [superuser]` for a superuser, and apply the manifest", user).
			Suggest(user, slices.Sorted(maps.Keys(byRole)))
	}
	return byRole[user], nil
}

// rotate returns once the new password is committed; it takes effect in PostgreSQL shortly afterwards.
func (h *handlers) rotate(
	ctx context.Context, state *fsm.State, c *model.Cluster, user string,
) (string, uint64, error) {
	if user == pgconfig.ReplicationRole {
		return h.rotateReplication(ctx, c.Name)
	}
	if strings.Contains(user, "/") {
		return "", 0, model.Invalid("user", "%.80q is not the name of a role", user)
	}
	if _, err := h.passwordOf(ctx, c.Name, user); err != nil {
		return "", 0, err
	}

	rotated, err := secrets.Rotate(h.Store, state, c, user, api.StepReplace, time.Now())
	if err != nil {
		return "", 0, err
	}
	index, err := server.Commit(ctx, h.Store, fsm.PutSecrets{Secrets: rotated.Rows, Replace: true})
	return rotated.Password, index, err
}

// rotateReplication keeps the previous password, which members use for those that have not replayed the change.
func (h *handlers) rotateReplication(ctx context.Context, cluster string) (string, uint64, error) {
	state := h.Store.State()
	current, ok := state.Secret(cluster, pgconfig.ReplicationRole)
	if !ok {
		return "", 0, model.Errorf(model.CodeNotFound, "cluster %s has no replication password yet", cluster)
	}
	password, next, err := h.Secrets.NewPassword(cluster, pgconfig.ReplicationRole)
	if err != nil {
		return "", 0, err
	}

	older, _ := state.Secret(cluster, pgconfig.PreviousPassword)
	previous := model.Secret{
		Cluster:    cluster,
		User:       pgconfig.PreviousPassword,
		Ciphertext: current.Ciphertext,
		Revision:   older.Revision,
	}
	next.Revision = current.Revision
	put := fsm.PutSecrets{Secrets: []model.Secret{next, previous}, IfUnchanged: true}
	index, err := server.Commit(ctx, h.Store, put)
	return password, index, err
}
