package disks

import (
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

func TestFillAlarm(t *testing.T) {
	steady := func(at time.Duration) int64 { return int64((4*time.Hour-at)/time.Second) * mib }
	recycled := func(at time.Duration) int64 { return 10*gib - int64(at/time.Second%300)*gib/300 }
	oneFile := func(at time.Duration) int64 { return 20*gib - min(1, int64(at/time.Hour))*2*gib }

	const filling, idle = 1, 2
	data := place{kind: dataPlace, device: filling}
	var cluster model.Cluster
	cluster.Spec.AutoGrow.Maximum = "1Ti"

	for name, c := range map[string]struct {
		free   func(time.Duration) int64
		places []place
		want   string // how the only warning begins
	}{
		"steady":           {steady, []place{data}, "the disk of shop-0"},
		"WAL recycling":    {recycled, []place{data}, ""},
		"one large file":   {oneFile, []place{data}, ""},
		"one disk for all": {steady, []place{data, {kind: walPlace, device: filling}}, "the disk of shop-0"},
		"automatic growth": {steady, []place{{kind: dataPlace, device: filling, volume: model.DataVolume}}, ""},
		"WAL volume": {
			steady,
			[]place{{kind: dataPlace, device: idle}, {kind: walPlace, device: filling, volume: model.WALVolume}},
			"the WAL disk of shop-0",
		},
	} {
		alarm := fillAlarm{instance: "shop-0"}
		var warnings []string
		for at := measureInterval; at < 4*time.Hour; at += measureInterval {
			free := map[device]int64{filling: c.free(at), idle: gib}
			var readings []reading
			for _, p := range c.places {
				readings = append(readings, reading{p, model.DiskUsage{SizeBytes: 100 * gib, FreeBytes: free[p.device]}})
			}
			warnings = append(warnings, alarm.update(&cluster, readings, at)...)
		}

		if c.want == "" && len(warnings) == 0 {
			continue
		}
		want := c.want + " has 3590 MiB free and will be full in 59 minutes"
		if len(warnings) != 1 || !strings.HasPrefix(warnings[0], want) {
			t.Errorf("%s: got %q", name, warnings)
		}
	}
}

func TestDisksAndVolumesAreLowAtTheSameUse(t *testing.T) {
	for used, want := range map[int64]bool{890: false, 891: true, 900: true} {
		disk := isLow(model.DiskUsage{SizeBytes: 1000, FreeBytes: 1000 - used}, false, false)
		volume := VolumeWarning("shop-0", model.VolumeUsage{SizeBytes: 1000, UsedBytes: used}) != ""
		if disk != want || volume != want {
			t.Errorf("%d of 1000: the disk is low: %t; the volume: %t", used, disk, volume)
		}
	}
}
