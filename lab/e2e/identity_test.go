package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/provision/pki"
)

// createToken creates a token and returns the path of a file that contains it.
func createToken(t *testing.T, name string, options ...string) string {
	t.Helper()
	token := getJSON[api.NewToken](t, append([]string{"access", "token", "create", name}, options...)...)
	file := filepath.Join(t.TempDir(), name)
	if token.Text == "" {
		t.Fatalf("no token for %s", name)
	}
	if err := os.WriteFile(file, []byte(token.Text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// A token grants the access of its role and team. Once revoked, it is rejected by every host.
func TestTokenRoles(t *testing.T) {
	mainPath(t, "access")

	apply(t, manifest("roles", 1))
	viewer := createToken(t, "eve", "--role", "viewer")
	theirs := createToken(t, "tom", "--role", "operator", "--team", "ecom")
	ours := createToken(t, "olga", "--role", "operator", "--team", "acme")
	if out := mustRun(t, "list", "--token-file", viewer); !strings.Contains(out, "roles") {
		t.Errorf("a viewer does not see the cluster: %s", out)
	}
	for name, c := range map[string]struct {
		token, want string
		args        []string
	}{
		"viewer reloads":        {viewer, "eve has role viewer", []string{"cluster", "reload", "roles"}},
		"viewer drains":         {viewer, "role admin is required", []string{"host", "drain", "dev-4", "--yes"}},
		"other team reloads":    {theirs, "no cluster", []string{"cluster", "reload", "roles"}},
		"other team's password": {theirs, "no cluster", []string{"role", "password", "roles", "app"}},
		"operator sets setting": {ours, "role admin is required", []string{"system", "setting", "set", "x", "1"}},
		"operator adds token": {
			ours, "role admin is required", []string{"access", "token", "create", "x", "--role", "admin"},
		},
	} {
		if out := mustFail(t, "", append(c.args, "--token-file", c.token)...); !strings.Contains(out, c.want) {
			t.Errorf("%s: %s", name, out)
		}
	}
	out := mustFail(t, manifest("roles", 2), "apply", "-f", "-", "--yes", "--token-file", theirs)
	if !strings.Contains(out, "of team ecom") {
		t.Errorf("another team's operator applies: %s", out)
	}
	mustRun(t, "cluster", "reload", "roles", "--token-file", ours)
	text, err := os.ReadFile(ours)
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "config.toml")
	caFile := filepath.Join(testbed.dir, "ca.pem")
	out, err = runCLI(string(text), "context", "login", "127.0.0.4:7432",
		"--config", config, "--ca", caFile, "--context", "prod")
	if err != nil {
		t.Fatalf("login: %v\n%s", err, out)
	}
	if out := mustRun(t, "list", "--config", config); !strings.Contains(out, "roles") {
		t.Errorf("list after login lacks the cluster: %s", out)
	}
	other, err := pki.NewCA("other", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	certificate, _, err := other.PEM()
	foreign := filepath.Join(t.TempDir(), "ca.pem")
	if err = errors.Join(err, os.WriteFile(foreign, certificate, 0o600)); err != nil {
		t.Fatal(err)
	}
	out = mustFail(t, string(text), "context", "login", "127.0.0.4:7432",
		"--config", config, "--ca", foreign, "--context", "prod")
	if !strings.Contains(out, "with a different CA") {
		t.Errorf("unexpected error for reusing a context with another CA: %s", out)
	}
	mustRun(t, "access", "token", "revoke", "olga", "--yes")
	for n := range 4 {
		eventually(t, "the revoked token is rejected", func() (bool, string) {
			out, err := runCLI("", "list", "--token-file", ours, "--address", fmt.Sprintf("127.0.0.%d:7432", n+1))
			return err != nil && strings.Contains(out, "unknown token"), out
		})
	}
	bob := filepath.Join(t.TempDir(), "bob")
	ca, err := pki.LoadCA(filepath.Join(testbed.dir, "ca.pem"), filepath.Join(testbed.dir, "ca-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pki.Request{Name: "bob", Role: pki.Client, Validity: time.Hour}, time.Now())
	if err == nil {
		err = pair.Save(bob+".pem", bob+"-key.pem")
	}
	if err != nil {
		t.Fatal(err)
	}
	mustRun(t, "list", "--cert", bob+".pem", "--key-file", bob+"-key.pem")
	mustRun(t, "access", "certificate", "revoke", bob+".pem", "--yes")
	eventually(t, "the revoked certificate is rejected", func() (bool, string) {
		out, err := runCLI("", "list", "--cert", bob+".pem", "--key-file", bob+"-key.pem")
		return err != nil && strings.Contains(out, "rejected the client certificate"), out
	})
	for _, line := range []string{
		`tom +operator +127.0.0.1 +not_found +roles +POST /clusters/roles/maintenance`,
		`olga +operator +127.0.0.1 +requested +roles`,
		`dev +admin +127.0.0.1 +done +roles +POST /apply`,
	} {
		eventually(t, "the audit log has "+line, func() (bool, string) {
			audit := mustRun(t, "events", "--audit", "roles")
			return regexp.MustCompile(line).MatchString(audit), audit
		})
	}
	mustRun(t, "access", "token", "revoke", "eve", "--yes")
	mustRun(t, "access", "token", "revoke", "tom", "--yes")
	purgeCluster(t, "roles")
}
