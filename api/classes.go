package api

import "github.com/pgctl/pgctl/model"

// Classes is the response to GET /v1/classes.
type Classes struct {
	Meta
	Classes []ClassDetail `json:"classes" output:"items"` // by name
	// Violations has those of the caller's clusters, which were there before the rule.
	Violations []Violation `json:"violations,omitempty"`
}

// ClassDetail is a class with those of its members that the caller may see. A viewer gets no likely secrets.
type ClassDetail struct {
	model.Class
	Manifest string        `json:"manifest"`          // the class as YAML
	Default  bool          `json:"default,omitempty"` // new clusters get it unless they name another
	Members  []ClassMember `json:"members"`           // by name
}

// ClassMember is a cluster of a class, with the ways in which it deviates.
type ClassMember struct {
	Cluster   string   `json:"cluster"`
	Behind    bool     `json:"behind,omitempty"`    // it has an earlier version of the class
	Overrides []string `json:"overrides,omitempty"` // the paths at which its manifest replaces a value of the class
}

// Violation is a value of a cluster that its class or the limits of its team do not allow.
type Violation struct {
	Cluster string `json:"cluster"`
	Path    string `json:"path"`
	Value   string `json:"value"`
	Rule    string `json:"rule"` // such as "is fixed by class gold"
}

// ClassesRequest is the body of POST /v1/classes.
type ClassesRequest struct {
	Manifest string `json:"manifest"` // YAML or JSON with objects of kind PostgresClass
}

// ClassesResult is the response to a change of classes.
type ClassesResult struct {
	Meta
	Classes []ClassPlan `json:"classes" output:"items"`
}

// ClassPlan is what a change of a class does.
type ClassPlan struct {
	Name    string   `json:"name"`
	Action  Action   `json:"action"`
	Changes []Change `json:"changes,omitempty"`
	// Members has the plan of each cluster that gets another version of the class.
	Members []ClusterPlan `json:"members,omitempty"`
	// Rollout brings it to them. It is absent if there are none.
	Rollout *model.FleetRollout `json:"rollout,omitempty"`
}

// Rollouts is the response to GET /v1/rollouts.
type Rollouts struct {
	Meta
	Rollouts []model.FleetRollout `json:"rollouts" output:"items"` // the unfinished and the last 20, latest last
}

// RolloutRequest is the body of POST /v1/rollouts. The clusters that are stopped are left out.
type RolloutRequest struct {
	Selector string `json:"selector"`          // see GET /v1/clusters
	Upgrade  bool   `json:"upgrade,omitempty"` // the restarts are for a minor upgrade
	Now      bool   `json:"now,omitempty"`     // they wait for no maintenance window
}

// RolloutResult is the response to a request about one rollout.
type RolloutResult struct {
	Meta
	Changed bool               `json:"changed"` // in a dry run, whether it would
	Rollout model.FleetRollout `json:"rollout"`
}
