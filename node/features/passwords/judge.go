package passwords

import (
	"slices"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/postgres/hba"
)

// usage is the recent clients of a cluster, or why they are unknown.
type usage struct {
	clients []api.Client
	err     error
}

// judge returns r with its clients, or without its changes if those would lock an application out.
func judge(r secrets.Rotated, request api.RotationRequest, c *model.Cluster, seen usage) secrets.Rotated {
	var refusal *model.Error
	switch {
	case !r.Changed:
	case request.Step == api.StepAddLogin:
		refusal = obstacleToLogin(c, r.Role)
	case request.Step == api.StepRetire:
		r.Clients = stillUsing(r, seen.clients)
		if !request.Force {
			refusal = obstacleToRetirement(r, seen.err)
		}
	}
	if refusal == nil {
		return r
	}

	return secrets.Rotated{RoleRotation: api.RoleRotation{
		Role: r.Role, Login: r.Former, Secret: r.Secret, Clients: r.Clients, Refusal: refusal.Message, Hint: refusal.Hint,
	}}
}

// obstacleToLogin returns why a new login could not do what its role does, or nil.
func obstacleToLogin(c *model.Cluster, role string) *model.Error {
	const inPlace = "replace its password instead"
	refuse := func(hint, format string, args ...any) *model.Error {
		return model.Errorf(model.CodeRefused, format, args...).WithHint("%s", hint)
	}

	switch flags := c.Spec.Roles()[role]; {
	case c.Spec.Standby.Enabled() || c.IsSubscriber():
		return refuse("rotate it in the source", "the cluster has the roles of its source")
	case slices.Contains(flags, "NOLOGIN"):
		return refuse("it needs no password", "it cannot log in")
	case slices.Contains(flags, "REPLICATION"):
		return refuse(inPlace, "a login would not inherit REPLICATION")
	case len(role) > model.MaxRotatedRole:
		return refuse(inPlace, "its name has more than %d bytes, which leaves no room for a date", model.MaxRotatedRole)
	}

	for _, rule := range hba.ParseValid(c.Spec.UserHBA()) {
		if rule.DependsOnName(role) {
			return refuse("write +"+role+" as its role, and name its databases",
				"the pg_hba rule %q would not apply to a new login", hba.Redact(rule.String()))
		}
	}
	return nil
}

// stillUsing returns the clients that have a session with credentials that r ends, or have had one since the new login
// exists and have not come back with that.
func stillUsing(r secrets.Rotated, recent []api.Client) []api.Client {
	hasMoved := func(old api.Client) bool {
		return slices.ContainsFunc(recent, func(c api.Client) bool {
			return c.Role == r.Login && c.Name == old.Name && c.Database == old.Database && !c.LastSeen.Before(old.LastSeen)
		})
	}
	return slices.DeleteFunc(slices.Clone(recent), func(c api.Client) bool {
		isActive := c.Sessions > 0 || (c.LastSeen.After(r.Since) && !hasMoved(c))
		return !isActive || !slices.Contains(r.Ended, c.Role)
	})
}

func obstacleToRetirement(r secrets.Rotated, clientsErr error) *model.Error {
	switch {
	case clientsErr != nil:
		return model.Errorf(model.CodeRefused, "its clients are unknown: %s", model.Message(clientsErr)).
			WithHint("try again, or add --lock-out")
	case len(r.Clients) > 0:
		return model.Errorf(model.CodeRefused, "%s",
			api.LockoutWarning("if "+strings.Join(r.Ended, " and ")+" is retired", r.Clients)).
			WithHint("give them the login %s from the secret %s, or add --lock-out", r.Login, r.Secret)
	}
	return nil
}
