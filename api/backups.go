package api

import (
	"github.com/pgctl/pgctl/model"
)

// Backups is the response of GET /v1/clusters/{name}/backups.
type Backups struct {
	Meta
	model.BackupState
	// Windows are the periods of the current series to which the cluster can be restored, oldest first.
	Windows []model.RecoveryWindow `json:"windows,omitempty"`
	// Unverified is why the repository cannot be checked at present. Windows are then those of the last check.
	Unverified string `json:"unverified,omitempty"`
	// Version and Repository are those of the current series, and omitted if the cluster is purged or has no repository.
	Version    int              `json:"version,omitempty"`
	Repository model.Repository `json:"repository,omitzero"`
	// SecondRepository is omitted unless the cluster has one.
	SecondRepository *RepositoryBackups `json:"secondRepository,omitempty"`
	// Earlier are the other series in the history of the cluster, beginning with the last to end.
	Earlier []BackupSeries `json:"earlier,omitempty"`
	// Verdicts has the verdict on each base backup of all these series, by its ID. That of an unproven one is empty.
	Verdicts map[string]model.Verdict `json:"verdicts,omitempty"`
	// Suspects says why some that are not bad may have wrong data, by their IDs. Restores prefer the others.
	Suspects map[string]string `json:"suspects,omitempty"`
	// LongTerm has the backups that keepMonthly and keepYearly retain, by their IDs.
	LongTerm map[string]model.LongTerm `json:"longTerm,omitempty"`
	// Instances has the verdict on the data of each instance, by its name. That of an unproven one is empty.
	Instances map[string]model.Verdict `json:"instances,omitempty"`

	Operations []model.Operation `json:"operations,omitempty"` // backups, drills, dumps and deletions that have not ended
}

// RepositoryBackups is the current series of a second repository. The fields are like those of Backups.
type RepositoryBackups struct {
	model.BackupState
	Windows    []model.RecoveryWindow `json:"windows,omitempty"`
	Unverified string                 `json:"unverified,omitempty"`
	Repository model.Repository       `json:"repository"`
}

// AcceptRepositoryRequest is the body of POST /v1/repositories/accept.
type AcceptRepositoryRequest struct {
	Location model.RepositoryLocation `json:"location"`
	Host     string                   `json:"host,omitempty"` // that has the replacement; by default, a Raft server
}
