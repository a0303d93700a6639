package api

import "github.com/pgctl/pgctl/model"

// Teams is the response of GET /v1/teams.
type Teams struct {
	Meta
	Teams []TeamAccess `json:"teams" output:"items"`
	// PostgresTeams is omitted for a caller that is restricted to a team.
	PostgresTeams []model.PostgresTeam `json:"postgresTeams,omitempty"`
}

// TeamAccess lists the people who have access to the clusters of a team.
type TeamAccess struct {
	ID         string   `json:"id"`
	Members    []string `json:"members,omitempty"` // except the superusers
	Superusers []string `json:"superusers,omitempty"`
	Problem    string   `json:"problem,omitempty"` // of the last request to the teams API
}

// PostgresTeamsRequest is the body of POST /v1/postgres-teams.
type PostgresTeamsRequest struct {
	Manifest string `json:"manifest"` // YAML or JSON with objects of kind PostgresTeam
	DryRun   bool   `json:"dryRun,omitempty"`
}

// PostgresTeamsResult describes the changes that a PostgresTeamsRequest has made or would make.
type PostgresTeamsResult struct {
	Meta
	Changed  bool     `json:"changed"`
	Changes  []string `json:"changes"`
	Warnings []string `json:"warnings,omitempty"`
}
