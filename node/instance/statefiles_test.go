package instance

import (
	"errors"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/ha"
	"github.com/pgctl/pgctl/postgres/config"
)

// stateFiles is the content of all state files of an incarnation.
type stateFiles struct {
	local             ha.Local
	runtime           runtimeConfig
	loaded, effective *model.ClusterSpec
	rejected          *rejection
}

func (f stateFiles) save(t *testing.T) stateDir {
	t.Helper()
	d := stateDir(t.TempDir())
	err := errors.Join(d.save(localFile, f.local), d.save(runtimeFile, f.runtime), d.save(loadedSpecFile, f.loaded),
		d.save(effectiveSpecFile, f.effective), d.saveRejection(f.rejected))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func (f stateFiles) checkLoadedFrom(t *testing.T, d stateDir) {
	t.Helper()
	state, stateErr := loadStateStore(d, model.Instance{})
	trial, trialErr := loadSpecTrial(d, 0)
	if err := errors.Join(stateErr, trialErr); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ got, want any }{
		localFile:         {state.current.local, f.local},
		runtimeFile:       {state.current.runtime, f.runtime},
		loadedSpecFile:    {trial.loaded, f.loaded},
		effectiveSpecFile: {trial.effective, f.effective},
		rejectedSpecFile:  {trial.rejected, f.rejected},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s:\n got %+v\nwant %+v", name, c.got, c.want)
		}
	}
}

func goldenStateFiles() stateFiles {
	spec := model.ClusterSpec{
		Version: 17, Instances: 3, VolumeSize: "10Gi", Pool: "nvme",
		Parameters:   map[string]string{"work_mem": "8MB"},
		InitDB:       map[string]string{"wal-segsize": "64"},
		HBA:          []string{"hostssl all all 10.0.0.0/8 scram-sha-256"},
		SourceRanges: []string{"10.0.0.0/8"},
		Users:        map[string][]string{"app": {"CREATEDB"}},
		Databases:    map[string]string{"orders": "app"},
		Resources:    model.Resources{CPURequest: 500, CPULimit: 1500, MemoryLimit: 1 << 30},
		Durability: model.Durability{
			Mode: model.Lease, SyncNodes: 1, Strict: true, MaximumLag: 1024, AcrossDataCenters: true, ReadFencing: true,
		},
		Placement: model.Placement{DataCenters: []string{"east"}, HostLabels: map[string]string{"disk": "ssd"}},
		Tags: map[string]model.Tags{"shop-2": {
			NoFailover: true, Priority: 2, NoSync: true, NoLoadBalance: true, CloneFrom: true,
			From: "shop-1", Delay: time.Hour,
		}},
	}
	return stateFiles{
		local: ha.Local{
			Format: 1, Cluster: "shop", Instance: "shop-0", Incarnation: "aaaaaaaa", SystemID: "7001",
			Promise: 9, MaxTimeline: 4, PendingEpoch: 8, Rule: &ha.RuleVersion{Epoch: 7, Version: 2},
			RewindEpoch: 6, Rewound: true, Restarted: 3, FailsafePrimary: "bbbbbbbb",
		},
		runtime: runtimeConfig{
			SyncNames: `ANY 1 ("pgctl.bbbbbbbb@7")`, SyncUnverified: true, Open: true, OpenedPrimary: true,
			ReplayNow: true, Candidate: true, SyncSlots: true, Started: true,
			Upstream: &upstream{
				Host: "10.0.0.2", Port: 5432, Name: "pgctl.aaaaaaaa@9",
				Restore: model.TimelineHistory{{Timeline: 3, End: 0x3000060}},
			},
			Promoted: &ha.Promotion{Epoch: 7, Timeline: 4, Record: 0x3000090},
		},
		loaded: &spec, effective: &spec, rejected: &rejection{Spec: spec, Reason: "could not access file"},
	}
}

// The files in testdata are what existing installations have on disk. Keys may be added to them, but never renamed.
func TestStateFileFormat(t *testing.T) {
	const golden = stateDir("testdata")
	files := goldenStateFiles()
	files.checkLoadedFrom(t, golden)
	written := files.save(t)
	for _, name := range []string{localFile, runtimeFile, loadedSpecFile, effectiveSpecFile, rejectedSpecFile} {
		got, gotErr := os.ReadFile(written.path(name))
		want, wantErr := os.ReadFile(golden.path(name))
		if err := errors.Join(gotErr, wantErr); err != nil {
			t.Fatal(err)
		}
		if string(got) != string(want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
}

func TestMissingStateFilesBlockCommits(t *testing.T) {
	stateFiles{runtime: runtimeConfig{SyncNames: config.BlockCommits}}.checkLoadedFrom(t, stateDir(t.TempDir()))
}

// Every field of ha.Local and runtimeConfig must survive a restart.
func TestStateFilesKeepEveryField(t *testing.T) {
	files := goldenStateFiles()
	files.local = ha.Local{}
	files.runtime = runtimeConfig{}
	roundTrip := func() { files.checkLoadedFrom(t, files.save(t)) }
	setEachField(t, reflect.ValueOf(&files.local).Elem(), roundTrip)
	setEachField(t, reflect.ValueOf(&files.runtime).Elem(), roundTrip)
}

// setEachField sets each scalar within v to a non-zero value in turn and calls check.
func setEachField(t *testing.T, v reflect.Value, check func()) {
	t.Helper()
	defer v.SetZero()
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			setEachField(t, v.Field(i), check)
		}
	case reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		setEachField(t, element, func() {
			v.Set(reflect.MakeMap(v.Type()))
			v.SetMapIndex(reflect.ValueOf("key"), element)
			check()
		})
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setEachField(t, v.Elem(), check)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setEachField(t, v.Index(0), check)
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	default:
		if !v.CanInt() && !v.CanUint() {
			t.Fatalf("unsupported field type %s", v.Type())
		}
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
	check()
}
