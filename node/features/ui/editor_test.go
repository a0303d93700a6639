package ui_test

import (
	"encoding/json"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/manifest"
	"github.com/pgctl/pgctl/model"
)

// checkYAMLWriter checks that the YAML which the editor writes means the same as the manifest that it has loaded.
func checkYAMLWriter(t *testing.T, b *browser.Browser) {
	manifests := exampleManifests(t)
	awkward := &model.Cluster{Name: "no", Labels: map[string]string{}, Spec: model.ClusterSpec{
		Version: 15, Durability: model.Durability{Mode: model.Quorum},
	}}
	for i, text := range []string{
		"", "on", "Null", "~", "0x1F", "1e3", "010", "1:30", "2026-01-01", "a: b", "a #b", "- a", "*a", " a ", `"\`,
		"a\nb\n", "\t", "\u0085\u2028\u202e\ufeff\x7f", "é😀", "10.0.0.0/8", "500m", "<<",
	} {
		awkward.Labels["key"+string(rune('a'+i))] = text
	}
	awkward.Labels["true"] = "a"
	awkward.Labels["a: b"] = "b"
	awkward.Labels["__proto__"] = "c"
	text, err := manifest.Encode(awkward)
	must(t, err)
	manifests["awkward"] = string(text)
	for name, want := range manifests {
		document, err := yaml.YAMLToJSON([]byte(want))
		must(t, err)
		literal, err := json.Marshal(string(document))
		must(t, err)
		var got string
		must(t, json.Unmarshal([]byte(b.Eval(`(await import("./js/lib/yaml.js")).toYAML(JSON.parse(%s))`, literal)), &got))
		checkSameCluster(t, name, got, want)
	}
}

func checkMergeAndDiff(t *testing.T, b *browser.Browser) {
	got := b.Eval(`((merge, overlaps) => [merge(
		{same: 1, mine: 1, theirs: 1, both: {x: 1}, removed: 1, list: [1]},
		{same: 1, mine: 2, theirs: 1, both: {x: 2}, list: [1], added: {a: 1}},
		{same: 1, mine: 1, theirs: 3, both: {x: 3}, removed: 1, list: [1, 2], added: {b: 1}}, overlaps), overlaps]
	)((await import("./js/lib/document.js")).merge, [])`)
	const merged = `[{"same":1,"mine":2,"theirs":3,"both":{"x":2},"list":[1,2],"added":{"a":1,"b":1}},["both.x"]]`
	if got != merged {
		t.Errorf("merge = %s, want %s", got, merged)
	}
	got = b.Eval(`(await import("./js/lib/yaml.js")).diffLines("a\nb\nc\nd\n", "a\nx\nc\ne\nf\n")
		.map((line) => line.sign + line.text).join("")`)
	if want := `" a-b+x c-d+e+f"`; got != want {
		t.Errorf("diff = %s, want %s", got, want)
	}
}
