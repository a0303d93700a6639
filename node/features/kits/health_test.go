package kits

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

func TestInstallationHealth(t *testing.T) {
	now := time.Now()
	s3 := model.Repository{URL: "s3://b", CredentialsSecret: "s3", EncryptionSecret: "key"}
	type view = installationView
	for _, c := range []struct {
		change   func(*view)
		degraded bool
		want     string
	}{
		{func(*view) {}, false, "the newest in s3://b was saved 1m0s ago"},
		{func(v *view) {
			v.Repository = model.Repository{}
			v.Snapshots.Error = "x"
		}, false, "is not set"},
		{func(v *view) {
			v.Repository.URL = "/other"
			v.Snapshots.Error = "x"
		}, false, "none yet in /other"},
		{func(v *view) { v.Snapshots.Error = "connection refused" }, true, "can be reached on all servers"},
		{failing(model.ErrAccessDenied), true, "write to s3://b with pgctl secret set s3"},
		{failing(model.ErrEncryptionKey), true, "pgctl secret set key --installation"},
		{func(v *view) { v.Now = now.Add(27 * time.Hour) }, true, "overdue"},
		{func(v *view) {
			v.Now = now.Add(27 * time.Hour)
			v.HasClusters = false
		}, false, "27h1m0s ago"},
		{func(v *view) { v.Kit = model.KitState{} }, false, "no recovery kit"},
		{func(v *view) { v.Kit.Lacks = []string{"host a"} }, false, "out of date: it lacks host a"},
		{func(v *view) {
			v.Kit.Lacks = []string{"the key"}
			v.Kit.Unusable = true
		}, true, "it lacks the key"},
	} {
		v := view{
			Repository: s3, Snapshots: model.SnapshotState{Repository: s3, Saved: now.Add(-time.Minute)},
			Kit: model.KitState{Written: now}, HasClusters: true, Now: now,
		}
		c.change(&v)
		got := installationHealth(v)
		if text := fmt.Sprint(got); (got.Health == api.LevelDegraded) != c.degraded || !strings.Contains(text, c.want) {
			t.Errorf("got %s, want %q and degraded %t", text, c.want, c.degraded)
		}
	}
}

func failing(reasons ...model.ErrorReason) func(*installationView) {
	return func(v *installationView) {
		v.Snapshots.Error = "x"
		v.Snapshots.Reasons = reasons
	}
}
