package control

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// Validation runs the postgres binary and would prolong an outage, so the steps of a failover must change
// only generatedSettings.
func TestFailoverSkipsConfigValidation(t *testing.T) {
	for major := config.OldestMajor; major <= config.NewestMajor; major++ {
		s := config.Settings{
			Major: major, Instance: "shop-1", Listen: "10.1.0.7", Port: 5432, SocketDir: "/run/pgctl",
			Archive: true, SyncNames: config.BlockCommits,
			Parameters: map[string]string{"max_wal_size": "9GB", "wal_level": "logical"}, SyncSlots: true,
		}
		checked := ""
		for step, change := range []func(){
			func() {},
			func() { s.ReplayNow = true },
			func() {
				s.PrimaryConninfo = config.Conninfo(config.Upstream{
					Host: "10.1.0.8", Port: 5432, Name: "pgctl.abcdefgh@3",
				})
				s.PrimarySlot = "pgctl_abcdefgh"
			},
			func() {
				s.Open = true
				s.ReplayNow = false
				s.RestoreCommand = "pgctl wal get"
			},
			func() {
				s.Open = false
				s.PrimaryConninfo = ""
				s.PrimarySlot = ""
				s.RestoreCommand = ""
			},
			func() {
				s.Open = true
				s.ArchiveCommand = "pgctl wal push"
				s.SyncNames = config.SyncNames(1, []string{model.Incarnation("abcdefgh").MemberName(3)})
			},
		} {
			change()
			files, err := config.Render(s)
			if err != nil {
				t.Fatal(err)
			}
			rest := withoutGenerated(files.Conf)
			if checked != "" && rest != checked {
				t.Errorf("version %d, step %d needs validation:\n%s\nprevious:\n%s", major, step, rest, checked)
			}
			checked = rest
		}
	}
}
