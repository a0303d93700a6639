package manifest

import (
	"reflect"
	"strings"
	"testing"
)

const (
	splitSecret = "apiVersion: v1\nkind: Secret\nmetadata: {name: s3, labels: {team: acme}}\n" +
		"stringData:\n  a: |\n    hunter2\n  n: 007\ndata: {a: eA==, b: eQ==}\n"
	splitCluster = "apiVersion: acid.zalan.do/v1\nkind: postgresql\nmetadata: {name: shop}\n" +
		"spec: {teamId: ours, numberOfInstances: 1, postgresql: {version: '15'}}\n"
)

func TestSplitSecrets(t *testing.T) {
	got, err := SplitSecrets("x", []byte(splitSecret+"---\n"+splitCluster+"---\n"+splitSecret))
	secret := Secret{Name: "s3", Team: "acme", Data: map[string][]byte{
		"a": []byte("hunter2\n"), "b": []byte("y"), "n": []byte("007"),
	}}
	blank := strings.Repeat("\n", strings.Count(splitSecret, "\n"))
	rest := blank + "---\n" + splitCluster + "---\n" + blank + "\n"
	want := Split{[]Secret{secret, secret}, []string{"ours"}, []byte(rest)}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %q, %v\nwant %q", got, err, want)
	}
	if documents, err := Parse("x", got.Rest, Options{}); err != nil || len(documents[0].Warnings) > 0 {
		t.Errorf("the rest: %v, %v", documents, err)
	}
	if got, err := SplitSecrets("x", []byte(splitSecret)); err != nil || got.Rest != nil {
		t.Errorf("a file with only a Secret leaves %q, %v", got.Rest, err)
	}
	for text, want := range map[string]string{
		"metadata: {name: s}\ndata: {a: hunter2}":         "x:4: data.a: is not base64",
		"metadata: {name: s}\nstringData: {a: [hunter2]}": "stringData.a: must be a string",
		"metadata: {name: s}\nstringdata: {a: hunter2}":   "is not a field of a Secret",
		"stringData: {a: hunter2}":                        "metadata.name: is missing",
	} {
		_, err := SplitSecrets("x", []byte("apiVersion: v1\nkind: Secret\n"+text))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func FuzzSplitSecrets(f *testing.F) {
	f.Add(splitSecret + "---\n" + splitCluster)
	f.Fuzz(func(t *testing.T, text string) {
		got, err := SplitSecrets("x", []byte(text))
		if err == nil && len(got.Secrets) == 0 && string(got.Rest) != text {
			t.Errorf("a file without Secrets became %q", got.Rest)
		}
	})
}
