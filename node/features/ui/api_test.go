package ui_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model/settings"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/ui"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/storetest"
)

// exampleManifests returns the normalized clusters of the manifest parser's valid examples, as YAML by name.
func exampleManifests(t *testing.T) map[string]string {
	files, err := filepath.Glob("../../../manifest/testdata/good/*.yaml")
	must(t, err)
	all := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		documents, err := manifest.Parse(file, text, manifest.Options{})
		must(t, err)
		text, err = manifest.Encode(&documents[0].Cluster)
		must(t, err)
		all[filepath.Base(file)] = string(text)
	}
	if len(all) == 0 {
		t.Fatal("no example manifests")
	}
	return all
}

func checkSameCluster(t *testing.T, name, got, want string) {
	t.Helper()
	gotDocuments, err := manifest.Parse(name, []byte(got), manifest.Options{})
	must(t, err)
	wantDocuments, err := manifest.Parse(name, []byte(want), manifest.Options{})
	must(t, err)
	if !reflect.DeepEqual(gotDocuments[0].Cluster, wantDocuments[0].Cluster) {
		t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
	}
}

func TestConvert(t *testing.T) {
	store := storetest.New(t)
	h := server.New(apitest.On(t, store).Options())
	for name, text := range exampleManifests(t) {
		var out api.Converted
		must(t, json.Unmarshal(apitest.Do(h, "POST", "/v1/convert", text).Body.Bytes(), &out))
		checkSameCluster(t, name, string(out.Document), text)
	}
	const shop = `{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: shop},
  spec: {numberOfInstances: 0, postgresql: {version: "15"}}}`
	for _, c := range [][3]string{
		{"?cloneAs=copy", shop, `"clone":{"cluster":"shop"},"numberOfInstances":1`},
		{"", strings.Replace(shop, ": 0", ": 99", 1), `"field":"spec.numberOfInstances"`},
		{"", shop + "\n---\n" + strings.Replace(shop, "shop", "other", 1), "exactly one cluster"},
	} {
		if w := apitest.Do(h, "POST", "/v1/convert"+c[0], c[1]); !strings.Contains(w.Body.String(), c[2]) {
			t.Errorf("%s: got %s, want %s", c[1], w.Body, c[2])
		}
	}
	if w := apitest.Do(h, "GET", "/v1/audit", ""); strings.Contains(w.Body.String(), "convert") {
		t.Errorf("conversions are audited: %s", w.Body)
	}
}

func TestPresetsAreChecked(t *testing.T) {
	registry := settings.NewRegistry(ui.New().Settings...)
	for _, c := range []struct{ key, value, problem string }{
		{"sizes", `[{"name":"S","cpu":"500m","memory":"1Gi","volume":"5Gi"},{"name":"M","cpu":"2","memory":"4Gi"}]`, ""},
		{"sizes", `[{"name":"S","cpu":"many","memory":"1Gi"}]`, "not a valid CPU quantity"},
		{"sizes", `[{"name":"S","cpu":"1","memory":"1Mi"}]`, "too little memory"},
		{"sizes", `[{"name":"S","cpu":"1","memory":"1Gi","volume":"big"}]`, "not a size"},
		{"sizes", `[{"cpu":"1","memory":"1Gi"}]`, "needs a name"},
		{"source_ranges", `[{"name":"Office","ranges":["10.1.0.0/16","fd00::/8"],"default":true}]`, ""},
		{"source_ranges", `[{"name":"Office","ranges":["10.1.2.3/16"]}]`, "as 10.1.0.0/16"},
		{"source_ranges", `[{"name":"Office","ranges":["office"]}]`, "not a network"},
		{"source_ranges", `[{"name":"Office"}]`, "no ranges"},
	} {
		_, err := registry.Normalize("console."+c.key, []byte(c.value))
		if (err == nil) != (c.problem == "") || (err != nil && !strings.Contains(err.Error(), c.problem)) {
			t.Errorf("%s: got %v, want %q", c.value, err, c.problem)
		}
	}
}
