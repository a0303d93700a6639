package volumes

import (
	"fmt"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/features/disks"
	"github.com/pgctl/pgctl/node/health"
)

var problems health.Catalog

var (
	codeVolumeFailed = problems.Declare("volume-failed",
		"A host cannot create, mount or grow a volume.")
	codeVolumeGrowing = problems.Declare("volume-growing",
		"A volume is still smaller than declared.")
)

func healthRules() health.Rules {
	return health.Rules{
		Owner:    "volumes",
		Problems: problems,
		Checks:   health.Checks{health.StageStorage: checkVolumes},
		Describe: describeStatus,
	}
}

func describeStatus(h *health.Check, status *api.ClusterStatus) {
	status.Volumes = describeVolumes(h)
	status.Notes = append(status.Notes, volumeNotes(h)...)
}

// checkVolumes reports volumes that a host fails to provide, and those that are still smaller than the spec says.
func checkVolumes(h *health.Check) {
	for _, i := range h.Instances {
		p := api.Problem{Level: api.LevelDegraded, Instance: i.Name, Host: i.Host}
		live := h.LiveOf(i.Incarnation)
		reported := live.Incarnation != ""
		p.Reason = h.Cluster.Status.Volumes.Errors[i.Name]
		if p.Reason != "" {
			if !reported && !h.NoHeartbeats && i.Incarnation == h.Leadership.Primary {
				p.Level = api.LevelDown
			}
			p.Code = codeVolumeFailed
			p.Message = "a volume of " + i.Name + " on " + i.Host + " is not as declared"
			p.NeedsOperator = true
			p.Hint = "remove the cause; the host keeps trying"
			h.Add(p)
			continue
		}

		for _, u := range live.Volumes {
			if size := h.Cluster.Spec.Volume(u.Kind).Size; u.Enforced && u.SizeBytes < model.SizeBytes(size) {
				p.Code = codeVolumeGrowing
				p.Message = fmt.Sprintf("the %s volume of %s is growing to %s", u.Kind, i.Name, size)
				h.Add(p)
			}
		}
	}
}

func volumeNotes(h *health.Check) (notes []string) {
	for _, i := range h.Instances {
		for _, u := range h.LiveOf(i.Incarnation).Volumes {
			if warning := disks.VolumeWarning(i.Name, u); warning != "" {
				notes = append(notes, warning)
			}
		}
	}
	return notes
}

// describeVolumes returns the use of the fullest enforced volume of each kind, or "" if there is none.
func describeVolumes(h *health.Check) string {
	var parts []string
	for _, kind := range model.VolumeKinds {
		text := ""
		highest := -1
		for _, i := range h.Instances {
			for _, u := range h.LiveOf(i.Incarnation).Volumes {
				if u.Kind == kind && u.Enforced && u.Percent() > highest {
					highest = u.Percent()
					text = fmt.Sprintf("%s %d%% of %s on %s", kind, highest, model.FormatBytes(u.SizeBytes), i.Name)
				}
			}
		}
		if text == "" {
			continue
		}

		if maximum := h.Cluster.Spec.Volume(kind).AutoGrow.Maximum; maximum != "" {
			text += " (grows up to " + maximum + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}
