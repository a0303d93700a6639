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

// TeamUsages is the response of GET /v1/team-usage.
type TeamUsages struct {
	Meta
	Teams []TeamUsage `json:"teams" output:"items"` // those that have clusters, by name
}

// TeamUsage is what the clusters of a team take, the stopped and deleted ones included.
type TeamUsage struct {
	Team       string `json:"team"` // empty for the clusters without one
	Clusters   Quota  `json:"clusters"`
	Instances  Quota  `json:"instances"`
	Ports      Quota  `json:"ports"`
	VirtualIPs Quota  `json:"virtualIPs"`
	CPU        Quota  `json:"cpu"`     // reserved millicores
	Memory     Quota  `json:"memory"`  // reserved bytes
	Storage    Quota  `json:"storage"` // bytes of the declared volumes
	// UsedBytes is the data and WAL of all instances, as they have last reported it.
	UsedBytes int64 `json:"usedBytes"`
	// UsedCPU is the mean millicores of about the last day. A restart of a daemon begins the mean of its host again.
	UsedCPU int64 `json:"usedCPU"`
	// UsedMemoryBytes is the shared buffers and the private memory of the running instances, without the page cache.
	UsedMemoryBytes int64 `json:"usedMemoryBytes"`
	// Unmeasured is the number of instances that the use lacks, because their hosts have not reported it.
	Unmeasured int `json:"unmeasured,omitempty"`
	// BackupBytes is the size of backups and archived WAL in all repositories, also of purged clusters. It is measured
	// hourly and after each backup.
	BackupBytes int64 `json:"backupBytes"`
	// UnmeasuredSeries is the number of series that BackupBytes lacks, because no host that answers has measured them.
	UnmeasuredSeries int `json:"unmeasuredSeries,omitempty"`
	// GrowthBytes is by how much one copy of each cluster grows in 30 days, at the rate between its oldest backup and
	// its newest. It counts the clusters whose backups span at least a day, and is absent if there are none.
	GrowthBytes *int64 `json:"growthBytes,omitempty"`
}

// Quota is an amount that counts towards a limit of the setting team_limits. It exceeds a limit that was lowered later.
type Quota struct {
	Counted int64  `json:"counted"`
	Limit   *int64 `json:"limit,omitempty"` // absent if there is none
}
