package features

import (
	"maps"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/capacity"
	"github.com/pgctl/pgctl/node/features/imports"
	"github.com/pgctl/pgctl/node/features/migrations"
	"github.com/pgctl/pgctl/node/features/scrub"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/node/operations/core"
)

// Operations returns how each kind of operation is tracked and canceled.
func Operations() operations.Kinds {
	kinds := operations.Kinds{
		model.OpBackup:       {Cancel: backups.Cancel},
		model.OpDrill:        {Cancel: backups.Cancel},
		model.OpDump:         {Cancel: backups.Cancel},
		model.OpDeleteBackup: {Cancel: backups.Cancel},
		model.OpRestore:      {Track: backups.TrackRestore, Cancel: backups.CancelRestore},
		model.OpClone:        {Track: backups.TrackClone, Cancel: backups.CancelClone},
		model.OpUpgrade:      {Cancel: operations.Withdraw},
		model.OpMove:         {Track: capacity.TrackMove, Cancel: capacity.CancelMove},
		model.OpScrub:        {Cancel: operations.Withdraw, Track: scrub.Track},
		model.OpCutover:      {Track: imports.TrackCutover, Cancel: migrations.CancelCutover},
		model.OpCopy:         {Track: migrations.TrackCopy, Cancel: migrations.CancelCopy},

		model.OpRestoreObject: {Track: backups.TrackObject, Cancel: operations.Withdraw},
	}
	maps.Copy(kinds, core.Kinds())
	return kinds
}
