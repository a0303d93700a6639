package tuning

import (
	"maps"
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/model"
)

type parameters = map[string]string

func cluster(profile string, memory, millicores int64, volume string, explicit parameters) *model.Cluster {
	return &model.Cluster{Spec: model.ClusterSpec{
		TuningProfile: profile, VolumeSize: volume, Parameters: explicit,
		Resources: model.Resources{MemoryLimit: memory, CPULimit: millicores},
	}}
}

func applied(t *testing.T, current, wanted *model.Cluster) *model.Cluster {
	t.Helper()
	if err := Apply(current, wanted); err != nil {
		t.Fatal(err)
	}
	return wanted
}

func TestFormulas(t *testing.T) {
	for name, test := range map[string]struct {
		cluster *model.Cluster
		want    parameters
	}{
		"oltp": {cluster("oltp", 16*gb, 8000, "500Gi", nil), parameters{
			"shared_buffers": "4GB", "effective_cache_size": "12GB", "maintenance_work_mem": "1GB", "work_mem": "40MB",
			"max_wal_size": "8GB", "min_wal_size": "2GB", "max_worker_processes": "12", "max_parallel_workers": "8",
			"max_parallel_workers_per_gather": "2", "max_parallel_maintenance_workers": "4",
		}},
		"olap with explicit parameters": {
			cluster("olap", 4*gb, 12000, "",
				parameters{"max_connections": "20", "Shared_Buffers": "2GB", "max_wal_size": "1GB"}),
			parameters{
				"max_connections": "20", "Shared_Buffers": "2GB", "max_wal_size": "1GB",
				"effective_cache_size": "3GB", "maintenance_work_mem": "512MB", "work_mem": "153MB",
				"max_worker_processes": "16", "max_parallel_workers": "12",
				"max_parallel_workers_per_gather": "6", "max_parallel_maintenance_workers": "4",
			},
		},
		"smallest": {cluster("mixed", 128*mb, 0, "100Mi", nil), parameters{
			"shared_buffers": "32MB", "effective_cache_size": "96MB", "maintenance_work_mem": "8MB", "work_mem": "1MB",
			"max_wal_size": "128MB", "min_wal_size": "32MB",
		}},
		"no profile": {cluster("", 16*gb, 8000, "500Gi", nil), nil},
	} {
		if got := applied(t, nil, test.cluster).Spec.Parameters; !maps.Equal(got, test.want) {
			t.Errorf("%s:\n got %v\nwant %v", name, got, test.want)
		}
	}
}

func TestInvalidInput(t *testing.T) {
	for _, c := range []*model.Cluster{cluster("web", gb, 0, "", nil), cluster("oltp", 0, 1000, "", nil)} {
		if err := Apply(nil, c); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%+v: %v", c.Spec, err)
		}
	}
}

func TestOtherFormulasDoNotRetune(t *testing.T) {
	// An earlier version had other values for two parameters, did not derive work_mem, and derived another one.
	stored := applied(t, nil, cluster("oltp", 4*gb, 0, "16Gi", nil))
	maps.Copy(stored.Status.Tuned, parameters{"shared_buffers": "900MB", "max_wal_size": "3GB", "wal_buffers": "8MB"})
	delete(stored.Status.Tuned, "work_mem")
	stored.Spec.Parameters = maps.Clone(stored.Status.Tuned)

	if again := applied(t, stored, cluster("oltp", 4*gb, 0, "16Gi", nil)); !reflect.DeepEqual(again, stored) {
		t.Errorf("the same manifest gives %v", again.Spec.Parameters)
	}
	if resubmitted := *stored; !reflect.DeepEqual(applied(t, stored, &resubmitted), stored) {
		t.Errorf("the stored cluster gives %v", resubmitted.Spec.Parameters)
	}
	grown := applied(t, stored, cluster("oltp", 4*gb, 0, "32Gi", nil))
	if got := model.ChangedParameters(stored.Spec.Parameters, grown.Spec.Parameters); !reflect.DeepEqual(got,
		[]string{"max_wal_size", "min_wal_size"}) {
		t.Errorf("a larger volume changes %v", got)
	}
}

func TestExplicitParametersWin(t *testing.T) {
	tuned := applied(t, nil, cluster("oltp", 4*gb, 0, "", nil))
	explicit := parameters{"shared_buffers": "1GB"} // as derived
	pinned := applied(t, tuned, cluster("oltp", 4*gb, 0, "", explicit))
	grown := applied(t, pinned, cluster("oltp", 8*gb, 0, "", explicit))
	if !maps.Equal(pinned.ExplicitParameters(), explicit) || grown.Spec.Parameters["shared_buffers"] != "1GB" {
		t.Errorf("pinned: %v; grown: %v", pinned.ExplicitParameters(), grown.Spec.Parameters)
	}
	if got := applied(t, grown, cluster("oltp", 8*gb, 0, "", nil)).Spec.Parameters["shared_buffers"]; got != "2GB" {
		t.Errorf("shared_buffers = %q once it is no longer explicit", got)
	}
	if off := applied(t, grown, cluster("", 8*gb, 0, "", explicit)); !maps.Equal(off.Spec.Parameters, explicit) {
		t.Errorf("without a profile: %v", off.Spec.Parameters)
	}
}
