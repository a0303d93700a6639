package health

import (
	"fmt"
	"strings"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

// checkVolumes reports volumes that a host fails to provide, and those that are still smaller than the spec says.
func (h *checker) checkVolumes() {
	defer h.refer(runbookDisk, len(h.problems))
	for _, i := range h.Instances {
		p := api.Problem{Level: api.LevelDegraded, Instance: i.Name, Host: i.Host}
		live, reported := h.live[i.Incarnation]
		p.Reason = h.Cluster.Status.Volumes.Errors[i.Name]
		if p.Reason != "" {
			if !reported && !h.NoHeartbeats && i.Incarnation == h.Leadership.Primary {
				p.Level = api.LevelDown
			}
			p.Message = "a volume of " + i.Name + " on " + i.Host + " is not as declared"
			p.NeedsOperator = true
			p.Hint = "remove the cause; the host keeps trying"
			h.add(p)
			continue
		}

		for _, u := range live.Volumes {
			if size := h.Cluster.Spec.Volume(u.Kind).Size; u.Enforced && u.SizeBytes < model.SizeBytes(size) {
				p.Message = fmt.Sprintf("the %s volume of %s is growing to %s", u.Kind, i.Name, size)
				h.add(p)
			}
		}
	}
}

func (h *checker) volumeNotes() (notes []string) {
	for _, i := range h.Instances {
		for _, u := range h.live[i.Incarnation].Volumes {
			if u.NearlyFull() {
				notes = append(notes, api.VolumeWarning(i.Name, u))
			}
		}
	}
	return notes
}

// describeVolumes returns the use of the fullest enforced volume of each kind, or "" if there is none.
func (h *checker) describeVolumes() string {
	var parts []string
	for _, kind := range model.VolumeKinds {
		text := ""
		highest := -1
		for _, i := range h.Instances {
			for _, u := range h.live[i.Incarnation].Volumes {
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
