package api

import "github.com/pgctl/pgctl/model"

// RotationStep is one way to change the credentials of a role now.
type RotationStep string

// Values of RotationStep.
const (
	// StepAddLogin gives the role a new login. The earlier credentials keep working.
	StepAddLogin RotationStep = "add-login"
	// StepRetire ends the credentials that precede the newest login.
	StepRetire RotationStep = "retire"
	// StepReplace replaces the password and ends all earlier credentials at once.
	StepReplace RotationStep = "replace"
)

// RotationRequest is the body of POST /v1/clusters/{name}/rotations.
type RotationRequest struct {
	Step RotationStep `json:"step"`
	// Role is a declared one. If it is empty, the step applies to all that can log in, except postgres and those of
	// usersIgnoringSecretRotation.
	Role string `json:"role,omitempty"`
	// Force retires credentials although clients still use them, or although that is unknown.
	Force bool `json:"force,omitempty"`
}

// Rotations is the response to POST /v1/clusters/{name}/rotations. It has no passwords.
type Rotations struct {
	Meta
	Cluster string         `json:"cluster"`
	Roles   []RoleRotation `json:"roles" output:"items"`
	// Operation ends when the changes are in effect. It is absent in a dry run, and if nothing has changed.
	Operation model.OperationID `json:"operation,omitempty"`
}

// RoleRotation is what a step does to one role.
type RoleRotation struct {
	Role    string   `json:"role"`
	Changed bool     `json:"changed"`
	Login   string   `json:"login"`           // the user name that applications should have afterwards
	Secret  string   `json:"secret"`          // the name of the secret with that login and its password
	Ended   []string `json:"ended,omitempty"` // the user names whose earlier passwords stop working
	// Clients still use the credentials that StepRetire ends.
	Clients []Client `json:"clients,omitempty"`
	// Refusal says why the role was left as it is.
	Refusal string `json:"refusal,omitempty"`
	Hint    string `json:"hint,omitempty"` // for Refusal
}

// Changes counts the roles that have changed.
func (r Rotations) Changes() (count int) {
	for _, role := range r.Roles {
		if role.Changed {
			count++
		}
	}
	return count
}

// Shortfalls implements model.Result.
func (r Rotations) Shortfalls() (all []model.Shortfall) {
	for _, role := range r.Roles {
		if role.Refusal != "" {
			all = append(all, model.Shortf(model.ShortMissing, "role %s: %s", role.Role, role.Refusal).
				WithHint("%s", role.Hint))
		}
	}
	return all
}
