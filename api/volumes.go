package api

import (
	"fmt"

	"github.com/pgctl/pgctl/model"
)

// VolumeWarning returns the text that warns of an instance's nearly full volume.
func VolumeWarning(instance string, u model.VolumeUsage) string {
	consequence := "writes fail when it is full"
	if !u.Enforced {
		consequence = "the size is not enforced, so it can fill a disk that others use"
	}
	return fmt.Sprintf("%s uses %d%% of its %s volume of %s; %s; raise %s.size",
		instance, u.Percent(), u.Kind, model.FormatBytes(u.SizeBytes), consequence, u.Kind.Field())
}
