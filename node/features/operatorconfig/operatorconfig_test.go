package operatorconfig_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

const configuration = `apiVersion: acid.zalan.do/v1
kind: OperatorConfiguration
metadata: {name: default}
configuration:
  resync_period: 30m
  min_instances: -1
  users: {enable_password_rotation: true, password_rotation_interval: 30}
  kubernetes:
    cluster_labels: {application: spilo}
  aws_or_gcp: {wal_gs_bucket: ""}
  load_balancer: {db_hosted_zone: db.example.org}
  debug:
`

const configMap = `apiVersion: v1
kind: ConfigMap
data: {enable_password_rotation: "true", password_rotation_interval: "30", db_hosted_zone: db.example.org}
`

const threeErrors = "password_rotation_interval: 1\nenable_password_rotation: maybe\ndb_hosted_zon: x\nservers.count: 4"

func TestApply(t *testing.T) {
	store := storetest.New(t)
	h := server.New(apitest.On(t, store).Options())
	for _, c := range []struct {
		query, file string
		status      int
		want        []string
		interval    string // stored afterwards
	}{
		{"?dryRun=true", configuration, 200, []string{
			`"path":"password_rotation_interval","to":"30"`,
			"only Kubernetes or the operator's process: cluster_labels, resync_period",
			"each manifest: min_instances",
		}, ""},
		{"", configuration, 200, []string{`"path":"db_hosted_zone"`}, "30"},
		{"", configMap, 200, []string{`"changes":[]`}, "30"},
		{"", "password_rotation_interval: 7\nservers.count: '5'", 200, []string{`"from":"30","to":"7"`, `"to":"5"`}, "7"},
		{"", threeErrors, 400, []string{
			"enable_password_rotation: must be true or false", "did you mean db_hosted_zone?", "invalid number of servers",
		}, "7"},
		{"", "password_rotation_interval: 0", 400, []string{"1 to 10000 days"}, "7"},
		{"", "password_rotation_interval: [1]", 400, []string{"must be an integer"}, "7"},
		{"", "secret_name_template: '{cluster}'", 400, []string{"{username}"}, "7"},
		{"", "wal_gs_bucket: backups", 400, []string{"would not archive"}, "7"},
		{"", "replica_dns_name_format: '{cluster}.{team}.{hostedzone}'", 400, []string{"must differ"}, "7"},
		{"", "workers: 1\nworkers: 2", 400, []string{"not valid YAML"}, "7"},
		{"", "workers: 1\ndebug: {workers: 2}", 400, []string{"defined twice"}, "7"},
		{"", configMap + "---\nworkers: 1", 400, []string{"second document"}, "7"},
		{"", "kind: postgresql", 400, []string{"must be OperatorConfiguration"}, "7"},
		{"", "", 400, []string{"is not an OperatorConfiguration"}, "7"},
		{"", "password_rotation_interval:", 200, []string{`"to":"null"`}, "null"},
	} {
		w := apitest.Do(h, "POST", "/v1/settings"+c.query, c.file)
		body := w.Body.String()
		if w.Code != c.status || slices.ContainsFunc(c.want, func(s string) bool { return !strings.Contains(body, s) }) {
			t.Errorf("%q: %d %s, want %d %q", c.file, w.Code, body, c.status, c.want)
		}
		if got := store.State().SettingValue("password_rotation_interval"); got != c.interval {
			t.Fatalf("%q: the interval is %q, want %q", c.file, got, c.interval)
		}
	}
}

func FuzzApply(f *testing.F) {
	f.Add(configuration)
	f.Add(configMap)
	store := storetest.New(f)
	f.Fuzz(func(t *testing.T, file string) {
		h := server.New(apitest.On(t, store).Options())
		if w := apitest.Do(h, "POST", "/v1/settings?dryRun=true", file); w.Code >= 500 {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}
