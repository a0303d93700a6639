package defaults

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/postgres/tuning"
)

var (
	sourceRanges = settings.Key[[]string]{
		Name: settings.DefaultSourceRanges, Check: manifest.CheckNetworks,
		Doc: "allowedSourceRanges of new clusters that have neither these nor pg_hba",
	}
	virtualIP = settings.Key[bool]{
		Name: settings.DefaultVirtualIP, Doc: "Whether new clusters get a virtual IP for the primary",
	}
	memory = settings.Key[string]{
		Name: settings.DefaultMemory, Default: "1Gi", Check: manifest.CheckMemory,
		Doc: "Memory per instance of new clusters that get the default tuning profile and name no memory",
	}
	profile = settings.Key[string]{
		Name: settings.DefaultTuningProfile, Doc: "Tuning profile of new clusters that name none",
		Check: func(name string) error {
			if !slices.Contains(tuning.Profiles(), name) {
				return fmt.Errorf("must be one of %s", strings.Join(tuning.Profiles(), ", "))
			}
			return nil
		},
	}
	verifySchedule = settings.Key[string]{
		Name: settings.DefaultVerifySchedule, Doc: "Cron expression for the restore drills of new clusters",
		Check: func(schedule string) error {
			if _, err := manifest.NextTime(schedule, time.Unix(0, 0)); err != nil {
				return err
			}
			if strings.ContainsAny(schedule, "\t\r\n") {
				return errors.New("must be one line")
			}
			return nil
		},
	}
)

// declaredSettings returns the installation settings of this package.
func declaredSettings() []settings.Declaration {
	return []settings.Declaration{sourceRanges, virtualIP, memory, profile, verifySchedule}
}

// Offered returns a spec that has only the defaults of the installation, except for the backup repository.
func Offered(get settings.Lookup) model.ClusterSpec {
	spec := model.ClusterSpec{SourceRanges: sourceRanges.Get(get), TuningProfile: profile.Get(get)}
	spec.Backup.VerifySchedule = verifySchedule.Get(get)
	spec.Resources.MemoryRequest = model.SizeBytes(memory.Get(get))
	if virtualIP.Get(get) {
		spec.VirtualIPs = map[model.Service][]string{model.ServicePrimary: nil}
	}
	return spec
}
