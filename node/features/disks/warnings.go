package disks

import (
	"fmt"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/disk"
)

// A reading is the use of the disk of a place.
type reading struct {
	place
	usage model.DiskUsage
}

// fillAlarm has the forecasts for the disks of one instance: those of its data, its WAL and its tablespaces.
type fillAlarm struct {
	instance, host string
	forecasts      map[device]hourForecast
}

// update returns a warning for each disk that is newly expected to be full within the hour. It forgets the disks that
// have no reading.
func (a *fillAlarm) update(c *model.Cluster, readings []reading, now time.Duration) (warnings []string) {
	current := map[device]hourForecast{}
	for _, r := range readings {
		if _, done := current[r.device]; done {
			continue
		}

		forecast := a.forecasts[r.device]
		fullIn, warn := forecast.update(r.usage.SizeBytes-r.usage.FreeBytes, r.usage.FreeBytes, now)
		if warn && r.willGrow(c) {
			forecast.warned = false // the warning is due once it has reached its maximum
		} else if warn {
			warnings = append(warnings, a.describe(r, fullIn))
		}
		current[r.device] = forecast
	}

	a.forecasts = current
	return warnings
}

// willGrow reports whether p is on a volume that can still grow automatically.
func (p place) willGrow(c *model.Cluster) bool {
	return p.volume != "" && model.SizeBytes(c.Spec.Volume(p.volume).AutoGrow.Maximum) > c.VolumeBytes(p.volume)
}

func (a *fillAlarm) describe(r reading, fullIn time.Duration) string {
	subject := "the disk"
	switch r.kind {
	case walPlace:
		subject = "the WAL disk"
	case tablespacePlace:
		subject = "the tablespace disk " + r.usage.Mount
	}

	remedy := "free up space on " + a.host
	if r.volume != "" {
		remedy = "raise " + r.volume.Field() + ".size"
	}
	return fmt.Sprintf(
		"%s of %s has %s free and will be full in %s at the current rate; %s, but never delete WAL files manually",
		subject, a.instance, model.FormatBytes(r.usage.FreeBytes), disk.FormatForecast(fullIn), remedy)
}

// VolumeWarning returns the text that warns of an instance's nearly full volume, or "" if the volume is less than
// model.DiskLowPercent full.
func VolumeWarning(instance string, u model.VolumeUsage) string {
	if u.Percent() < model.DiskLowPercent {
		return ""
	}

	consequence := "writes fail when it is full"
	if !u.Enforced {
		consequence = "the size is not enforced, so it can fill a disk that others use"
	}
	return fmt.Sprintf("%s uses %d%% of its %s volume of %s; %s; raise %s.size",
		instance, u.Percent(), u.Kind, model.FormatBytes(u.SizeBytes), consequence, u.Kind.Field())
}

// A VolumeAlarm warns once each time that a volume becomes nearly full. The zero value is ready for use.
type VolumeAlarm struct{ warned bool }

// Update returns the VolumeWarning for a new reading, or "" if the volume has stayed 80% full since the last one.
func (a *VolumeAlarm) Update(instance string, u model.VolumeUsage) string {
	const calmBelow = 80 // percent
	if a.warned && u.Percent() >= calmBelow {
		return ""
	}

	warning := VolumeWarning(instance, u)
	a.warned = warning != ""
	return warning
}
