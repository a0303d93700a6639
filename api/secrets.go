package api

import (
	"time"

	"github.com/pgctl/pgctl/model"
)

// ConfirmParam is the query parameter that names a secret, setting or cluster whose change may make backups unreadable.
// It can be repeated. Without it, such a change fails with model.CodeRefused.
const ConfirmParam = "confirm"

// Secret is a named set of keys and values. In JSON the values are base64, as in a Kubernetes Secret.
type Secret struct {
	Owner model.Owner       `json:"team,omitempty"` // a team or _installation; empty: the caller's team, if any
	Name  string            `json:"name"`
	Data  map[string][]byte `json:"data"`
}

// SecretDetail is the response to GET /v1/secrets/{name}.
type SecretDetail struct {
	Meta
	Secret
	// Unconfirmed marks a role's password that a restore of the store has brought back, while PostgreSQL may have a
	// later one. It must not replace the one that clients have.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
}

// Secrets is the response to GET /v1/secrets.
type Secrets struct {
	Meta
	Secrets []SecretEntry `json:"secrets"`
}

// SecretEntry describes a secret without its values.
type SecretEntry struct {
	Owner   model.Owner `json:"team,omitempty"`
	Name    string      `json:"name"`
	Keys    []string    `json:"keys"`
	Updated time.Time   `json:"updated,omitzero"` // absent for a password of unknown age
	UsedBy  []string    `json:"usedBy,omitempty"` // clusters, settings and git sources
	// Revision changes whenever the values do, so that a client need not read them, which is audited.
	Revision uint64 `json:"revision,omitempty"`
}

// SecretsRequest is the body of POST /v1/secrets, which stores all of the secrets or none.
type SecretsRequest struct {
	Secrets []Secret `json:"secrets"`
	DryRun  bool     `json:"dryRun,omitempty"`
}

// SecretsResult is the response to POST /v1/secrets.
type SecretsResult struct {
	Meta
	Secrets []SecretPlan `json:"secrets"` // in the order of the request

	Operations []model.OperationID `json:"operations,omitempty"` // they end when the changed passwords are in effect
}

// SecretPlan describes the effect of storing a secret. It contains no values.
type SecretPlan struct {
	Owner  model.Owner `json:"team,omitempty"`
	Name   string      `json:"name"`
	Action Action      `json:"action"`
	Keys   []string    `json:"keys,omitempty"` // that are added, changed or removed
}

// MissingSecret is a secret that a manifest refers to and that does not exist yet.
type MissingSecret struct {
	Owner   model.Owner `json:"team,omitempty"`
	Name    string      `json:"name"`
	Field   string      `json:"field"`
	Message string      `json:"message"`
}

// SettingsResult is the response to POST /v1/settings.
type SettingsResult struct {
	Meta
	Changes  []Change `json:"changes"` // the values are JSON; From is empty for a setting that was not set
	Warnings []string `json:"warnings,omitempty"`
}
