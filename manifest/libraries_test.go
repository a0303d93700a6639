package manifest

import (
	"fmt"
	"strings"
	"testing"
)

func TestWarnsOfLibrariesThatWouldNotWork(t *testing.T) {
	const text = `{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: shop}, spec: {numberOfInstances: 3,
  postgresql: {version: "17", parameters: {wal_level: logical, shared_preload_libraries: pg_cron, %s}},
  patroni: {slots: {feed: {type: logical, database: postgres, plugin: wal2json}}}}}`
	for parameter, want := range map[string]string{
		"cron.use_background_workers: 'on'": "refuse the plugin wal2json",
		"output_plugin_libraries: wal2json": "set cron.use_background_workers",
	} {
		documents, err := Parse("", fmt.Appendf(nil, text, parameter), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := documents[0].Warnings; len(got) != 1 || !strings.Contains(got[0].String(), want) {
			t.Errorf("with %s: %v, want %q", parameter, got, want)
		}
	}
}
