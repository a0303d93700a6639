package features

import (
	"errors"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/raftstore"
)

// maintenanceSettings returns the settings that raftstore.State.Maintenance reads.
func maintenanceSettings() []settings.Declaration {
	return []settings.Declaration{
		settings.Key[[]string]{Name: raftstore.SettingWindows, Check: func(windows []string) error {
			for _, text := range windows {
				if _, err := model.ParseWindow(text); err != nil {
					return err
				}
			}
			return nil
		}},
		settings.Key[bool]{Name: raftstore.SettingEnableWindows},
		settings.Key[int]{Name: raftstore.SettingWorkers, Check: func(n int) error {
			if n < 1 {
				return errors.New("must be at least 1")
			}
			return nil
		}},
	}
}
