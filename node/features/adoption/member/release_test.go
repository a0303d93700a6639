package member

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
)

// checkedRelease returns a primary's job after model.StepCheck. Since the adoption, the manifest has changed work_mem.
func checkedRelease(t *testing.T, pgdata string) *job {
	former := filepath.Join(pgtest.TempDir(t), "main")
	j := &job{self: model.Member{Host: "db1", DataDir: former, ConfigFile: former + "/postgresql.conf"}}
	j.Request = Request{Host: "db1", PGData: pgdata, RecordFile: t.TempDir() + "/shop.json"}
	j.User.Credential = pgtest.Credential(t)
	j.Cluster.Spec = model.ClusterSpec{
		Instances:  3,
		Durability: model.Durability{Mode: model.Quorum},
		Parameters: map[string]string{"work_mem": "16MB"},
	}
	j.Cluster.Status.OwnerChange = &model.OwnerChange{Kind: model.OpRelease, Scope: "old", Members: []model.Member{j.self}}

	j.record = record{PGData: pgdata, Parameters: map[string]string{"work_mem": "8MB"}, Files: map[string][]byte{
		j.self.ConfigFile:                []byte("cluster_name = 'old'\nprimary_conninfo = 'host=db2'\n"),
		former + "/postgresql.auto.conf": []byte("work_mem = '8MB'\nlock_timeout = '5s'\n"),
	}}
	must(t, j.save())
	return j
}

func TestMoveOutRestoresPathAndConfiguration(t *testing.T) {
	for name, isRenamed := range map[string]bool{"at once": false, "interrupted after the rename": true} {
		t.Run(name, func(t *testing.T) {
			s, _ := pgtest.StartForAgent(t, pgtest.Options{Name: "shop-1"})
			j := checkedRelease(t, s.Data)
			if _, err := runStep(j.Request, model.StepMoveOut); err == nil {
				t.Fatal("the directory of a running server was moved")
			}

			s.Stop()
			if isRenamed {
				must(t, os.Rename(s.Data, j.self.DataDir))
			}
			complete(t, j.Request, model.StepMoveOut)

			_, err := os.Stat(filepath.Dir(s.Data) + control.ReleasedSuffix)
			must(t, err)
			for parameter, want := range map[string]string{
				"cluster_name":              "old",
				"lock_timeout":              "5000",
				"work_mem":                  "16384",
				"primary_conninfo":          "",
				"synchronous_standby_names": "*",
			} {
				if got := s.Run("postgres", "-C", parameter, "-D", j.self.DataDir); got != want {
					t.Errorf("%s is %q, want %q", parameter, got, want)
				}
			}
		})
	}
}

func TestMoveOutReplacesOnlyAnEmptyDirectory(t *testing.T) {
	j := checkedRelease(t, pgtest.TempDir(t))
	must(t, j.checkRename(j.moves()[0]))
	must(t, os.Mkdir(j.self.DataDir, 0o700))
	pgtest.Chown(t, j.self.DataDir)
	must(t, j.checkRename(j.moves()[0]))

	other := j.self.DataDir + "/PG_VERSION"
	must(t, os.WriteFile(other, []byte("15\n"), 0o600))
	if j.checkRename(j.moves()[0]) == nil {
		t.Error("the check accepts a directory that is in use")
	}
	if _, err := runStep(j.Request, model.StepMoveOut); !errors.Is(err, fs.ErrExist) {
		t.Errorf("got %v, want a rename that fails", err)
	}
	for _, kept := range []string{other, j.PGData} {
		_, err := os.Stat(kept)
		must(t, err)
	}
}

func TestReleaseNeedsItsRecord(t *testing.T) {
	j := checkedRelease(t, pgtest.TempDir(t))
	for _, content := range []string{"{}", `{"patroni": s3cret`} {
		must(t, os.WriteFile(j.RecordFile, []byte(content), 0o600))
		for _, step := range []model.OwnerChangeStep{model.StepCheck, model.StepMoveOut} {
			_, err := runStep(j.Request, step)
			if text := fmt.Sprint(err); !strings.Contains(text, j.RecordFile) || strings.Contains(text, "s3cret") {
				t.Errorf("%s with %s: got %v, want the name of the file and none of its content", step, content, err)
			}
		}
	}
}

func TestPatroniLearnsWhatHasChanged(t *testing.T) {
	adopted := map[string]string{"work_mem": "8MB", "lock_timeout": "5s", "jit": "off", "max_connections": "300"}
	c := &model.Cluster{Spec: model.ClusterSpec{
		Parameters: map[string]string{"work_mem": "16MB", "jit": "off", "max_connections": "300"},
		Slots:      map[string]model.Slot{"barman": {}},
	}}
	c.Status.Data.LogicalSlots = []model.LogicalSlot{{Name: "feed", Slot: model.Slot{Database: "app", Plugin: "pgoutput"}}}
	got := catchUpPatch(adopted, c)

	parameters := got["postgresql"].(patch)["parameters"].(patch)
	for name, want := range (patch{"work_mem": "16MB", "lock_timeout": nil, "max_connections": "300"}) {
		if value, isSet := parameters[name]; !isSet || value != want {
			t.Errorf("%s is not %v in %v", name, want, parameters)
		}
	}
	if _, isSet := parameters["jit"]; isSet {
		t.Error("an unchanged parameter is overwritten")
	}

	slots := patch{
		"barman": patch{"type": "physical"},
		"feed":   patch{"type": "logical", "database": "app", "plugin": "pgoutput"},
	}
	if !reflect.DeepEqual(got["slots"], slots) {
		t.Errorf("got the slots %v, want %v", got["slots"], slots)
	}
}
