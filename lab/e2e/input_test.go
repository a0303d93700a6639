package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/api"
)

// Invalid manifests are rejected with a helpful message and have no effect.
func TestBadManifests(t *testing.T) {
	rareCase(t, "clusters")

	good := manifest("input", 1)
	for name, c := range map[string]struct {
		text string
		want []string
	}{
		"unknown parameter": {
			withPostgres(t, good, "parameters: {work_men: 8MB}"), []string{"work_men", "did you mean work_mem"},
		},
		"invalid value": {
			withPostgres(t, good, "parameters: {work_mem: plenty}"), []string{"work_mem", "plenty"},
		},
		"invalid enumeration": {
			withPostgres(t, good, "parameters: {wal_compression: sometimes}"), []string{"wal_compression"},
		},
		"guarded parameter": {
			withPostgres(t, good, `parameters: {fsync: "off"}`),
			[]string{"fsync", "acknowledged commits would be lost"},
		},
		"missing library": {
			withPostgres(t, good, `parameters: {shared_preload_libraries: "pg_stat_statements,grain_meter"}`),
			[]string{"shared_preload_libraries", "library grain_meter is not installed on dev-", "install"},
		},
		"missing locale": {
			good + "  patroni: {initdb: {locale: xx_XX.UTF-8}}\n",
			[]string{"initdb.locale", "locale xx_XX.UTF-8 is not installed on dev-", "locale-gen"},
		},
		"locale of a parameter": { // judged for the cluster's hosts, and not by the daemon that answers
			withPostgres(t, good, "parameters: {lc_time: xx_XX.UTF-8}"),
			[]string{"lc_time", "locale xx_XX.UTF-8 is not installed on dev-", "locale-gen"},
		},
		"invalid initdb option":  {good + "  patroni: {initdb: {encoding: klingon}}\n", []string{"initdb", "klingon"}},
		"unsupported version":    {strings.Replace(good, `"15"`, `"9"`, 1), []string{"version", "15"}},
		"broken second document": {good + "---\nkind: postgresql\nspec: [\n", []string{"line"}},
		"unknown field": {
			good + "  numberOfInstanzes: 2\n", []string{"numberOfInstanzes", "numberOfInstances"},
		},
		"10 MB": {
			good + strings.Repeat("# "+strings.Repeat("x", 1022)+"\n", 10<<10), []string{"larger"},
		},
		"a path as a name": {strings.Replace(good, "name: input", "name: ../input", 1), []string{"name"}},
		"nothing":          {"", []string{"contains no"}},
	} {
		if out := mustFail(t, c.text, "apply", "-f", "-", "--yes"); !containsAll(out, c.want) {
			t.Errorf("%s: output lacks %q: %s", name, c.want, out)
		}
	}
	if out, err := runCLI("", "show", "input"); err == nil {
		t.Errorf("a rejected manifest created the cluster: %s", out)
	}
}

// Manual edits of managed configuration are reverted and reported in an event.
func TestManualConfigEditsAreReverted(t *testing.T) {
	rareCase(t, "clusters")

	apply(t, manifest("hands", 1))
	waitHealthy(t, "hands", 0)
	i := getJSON[api.ClusterDetail](t, "show", "hands").Instances[0]
	data := filepath.Join(testbed.dir, i.Host, "data/instances", i.Name, string(i.Incarnation), "pgdata")
	target := dsn(t, "hands")
	waitForResult(t, target,
		"SELECT current_setting('data_checksums') || ' ' || current_setting('password_encryption')", "on scram-sha-256")
	plaintext := strings.Replace(target, "sslmode=require", "sslmode=disable", 1)
	if out, err := queryText(t, plaintext, "SELECT 1"); err == nil || !strings.Contains(err.Error(), "no encryption") {
		t.Errorf("a client without TLS: %s %v", out, err)
	}
	for file, line := range map[string]string{
		"postgresql.conf": "this is no setting at all\n",
		"pg_hba.conf":     "not an hba rule\n",
	} {
		appendTo(t, filepath.Join(data, file), line)
		waitForEvent(t, "hands", "manually edited", file)
		eventually(t, file+" is restored", func() (bool, string) {
			text, err := os.ReadFile(filepath.Join(data, file))
			return err == nil && !strings.Contains(string(text), strings.TrimSpace(line)), fmt.Sprint(err)
		})
	}
	appendTo(t, filepath.Join(data, "postgresql.auto.conf"),
		"synchronous_standby_names = ''\nfsync = off\nwork_mem = '5MB'\n")
	waitForEvent(t, "hands", "ALTER SYSTEM", "synchronous_standby_names", "fsync")
	waitForResult(t, target, "SELECT current_setting('fsync')", "on")
	text, err := os.ReadFile(filepath.Join(data, "postgresql.auto.conf"))
	if err != nil || !strings.Contains(string(text), "work_mem") {
		t.Errorf("the unmanaged parameter work_mem was removed: %s %v", text, err)
	}
	checkNoPasswordLeaks(t, "hands")
	checkReplay(t, "hands")
	purgeCluster(t, "hands")
}

// checkNoPasswordLeaks checks that no password appears in logs, events, process titles or diagnostic output.
func checkNoPasswordLeaks(t *testing.T, cluster string) {
	t.Helper()
	bundle := filepath.Join(t.TempDir(), "bundle.tar.gz")
	mustRun(t, "system", "debug", "bundle", bundle)
	titles, err := exec.Command("ps", "axww", "-o", "args").Output()
	if err != nil {
		t.Fatal(err)
	}
	places := map[string]string{
		"daemons' logs":  mustRun(t, "dev", "logs"),
		"events":         mustRun(t, "events", "-o", "json"),
		"process titles": string(titles),
		"bundle":         readTarball(t, bundle),
		"view":           mustRun(t, "system", "debug", "view", cluster),
		"show":           mustRun(t, "show", cluster, "-o", "yaml"),
	}
	found, err := filepath.Glob(testbed.dir + "/*/data/instances/*/????????/passfile")
	if err != nil || len(found) == 0 {
		t.Fatalf("no replication passwords to look for: %v", err)
	}
	secrets := []string{strings.TrimSpace(mustRun(t, "role", "password", cluster, "app"))}
	for _, path := range found {
		line, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Split(strings.TrimSpace(string(line)), ":")
		secrets = append(secrets, fields[len(fields)-1])
	}
	for place, text := range places {
		for _, secret := range secrets {
			if len(secret) < 16 || strings.Contains(text, secret) {
				t.Errorf("a password is in the %s", place)
			}
		}
	}
}

// checkReplay checks that replaying the last recorded view yields the recorded decision.
func checkReplay(t *testing.T, cluster string) {
	t.Helper()
	view := mustRun(t, "system", "debug", "view", cluster)
	out, err := runCLI(view, "system", "debug", "replay")
	if err != nil || !strings.Contains(out, `"check": "holds"`) {
		t.Fatalf("debug replay: %v %s", err, out)
	}
	type decided struct {
		Decision map[string]any `json:"decision"`
	}
	if a, b := decode[decided](t, view), decode[decided](t, out); fmt.Sprint(a.Decision) != fmt.Sprint(b.Decision) {
		t.Errorf("replayed decision:\n%v\nwant:\n%v", b.Decision, a.Decision)
	}
}

// readTarball returns the concatenated contents of the files in a .tar.gz archive.
func readTarball(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	zip, err := gzip.NewReader(bytes.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for archive := tar.NewReader(zip); ; {
		if _, err := archive.Next(); errors.Is(err, io.EOF) {
			return all.String()
		} else if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(&all, archive); err != nil {
			t.Fatal(err)
		}
	}
}

func appendTo(t *testing.T, path, line string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(line)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return value
}

// A directory that pgctl did not create is reported and left untouched, even if it is named like an
// incarnation.
func TestForeignDirectory(t *testing.T) {
	rareCase(t, "clusters")

	var kept []string
	for n := range 4 {
		file := fmt.Sprintf("%s/dev-%d/data/instances/foreign-0/business/pgdata/PG_VERSION", testbed.dir, n+1)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("15\n"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		kept = append(kept, file)
	}
	if out, err := runCLI(manifest("foreign", 1), "apply", "-f", "-", "--yes", "--wait=false"); err != nil {
		t.Fatalf("apply: %v\n%s", err, out)
	}
	waitForEvent(t, "foreign", "was not created by pgctl", "business", "move it elsewhere")
	for _, file := range kept {
		if text, err := os.ReadFile(file); err != nil || string(text) != "15\n" {
			t.Errorf("a foreign file was touched: %q %v", text, err)
		}
		if err := os.RemoveAll(filepath.Dir(filepath.Dir(file))); err != nil {
			t.Fatal(err)
		}
	}
	waitHealthy(t, "foreign", 0)
	purgeCluster(t, "foreign")
}

func TestPlanWarnsOfMissingVirtualIPPool(t *testing.T) {
	rareCase(t, "clusters")

	out, _ := runCLI(manifest("novip", 1, "enableMasterLoadBalancer: true"), "diff", "-f", "-") // differences: exit 10
	if !strings.Contains(out, "no virtual IP until there is a pool") {
		t.Errorf("no warning in the plan:\n%s", out)
	}
}
