package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/lab/browser"
	"github.com/pgctl/pgctl/lab/issuer"
	"github.com/pgctl/pgctl/packaging/pam"
)

// pamEnv is set in a test process whose /etc/pam.d has pgctl's service.
const pamEnv = "PGCTL_E2E_PAM"

// rerunWithPAM runs the calling test in namespaces, and a playground, of its own.
func rerunWithPAM(t *testing.T) {
	if !netnsAvailable() {
		t.Skip("namespaces are not available")
	}
	dir := filepath.Join(filepath.Dir(testbed.dir), "pam.d") // the user postgres can read this
	service := strings.ReplaceAll(pam.Service, pam.LibraryPath, dir+"/pam.so")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(dir+"/pgctl", []byte(service), 0o644),
		os.WriteFile(dir+"/pam.so", pam.Library(runtime.GOARCH), 0o644)); err != nil {
		t.Fatal(err)
	}
	c := netnsCommand("unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/pam.d && exec "$@"`, dir,
		os.Args[0], "-test.v", "-test.run", "^"+t.Name()+"$")
	var out strings.Builder
	c.Env = []string{pamEnv + "=1"}
	c.Stdout = &out
	if err := runAlone(c, testbed.binary, t.Name()); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	} else if strings.Contains(out.String(), "--- SKIP") {
		t.Skipf("%s", &out)
	}
}

// person is someone with a client configuration of their own.
type person struct{ name, config string }

func (p person) command(args ...string) *exec.Cmd {
	c := testbed.command(args...)
	c.Env = slices.Concat(c.Env, []string{"PGCTL_CONFIG=" + p.config})
	return c
}

func (p person) run(args ...string) (string, error) {
	out, err := p.command(args...).CombinedOutput()
	return string(out), err
}

// await waits until a command's output contains want.
func (p person) await(t *testing.T, want string, args ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s sees %q", p.name, want), func() (bool, string) {
		out, _ := p.run(args...)
		return strings.Contains(out, want), out
	})
}

func (p person) grantFile() string { return filepath.Join(filepath.Dir(p.config), "work/token.oidc") }

func (p person) grant(t *testing.T) (grant login.Grant) {
	t.Helper()
	if text, err := os.ReadFile(p.grantFile()); err != nil || json.Unmarshal(text, &grant) != nil {
		t.Fatalf("cannot read %s: %v", p.grantFile(), err)
	}
	return grant
}

// runLogin runs pgctl context login, and calls visit with the link that it shows.
func (p person) runLogin(t *testing.T, visit func(link string, command *os.Process)) (output string, err error) {
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte(mustRun(t, "access", "certificate", "ca")), 0o600); err != nil {
		t.Fatal(err)
	}

	c := p.command("context", "login", "127.0.0.2", "--oidc", "--context", "work", "--ca", ca)
	stderr, _ := c.StderrPipe()
	startCommand(t, c)
	var printed []string
	for lines := bufio.NewScanner(stderr); lines.Scan(); printed = append(printed, lines.Text()) {
		if link, ok := strings.CutPrefix(lines.Text(), "To sign in, open "); ok {
			visit(link, c.Process)
		}
	}
	return strings.Join(printed, "\n"), c.Wait()
}

func logIn(t *testing.T, name string) person {
	p := person{name, filepath.Join(t.TempDir(), "config.toml")}
	if out, err := p.runLogin(t, func(link string, _ *os.Process) { issuer.Approve(t, link, name) }); err != nil {
		t.Fatalf("pgctl context login: %v\n%s", err, out)
	}
	return p
}

func checkInterruptedLogin(t *testing.T) {
	dir := t.TempDir()
	p := person{"bob", filepath.Join(dir, "config.toml")}
	out, err := p.runLogin(t, func(_ string, command *os.Process) {
		if err := command.Signal(os.Interrupt); err != nil {
			t.Error(err)
		}
	})

	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 130 {
		t.Errorf("pgctl context login ended with %v, want status 130", err)
	}
	wantOutput(t, out, "the login was interrupted, and nothing was saved")
	if saved, err := directoryFiles(dir).list("."); err != nil || len(saved) > 0 {
		t.Errorf("the login has saved %v (%v)", saved, err)
	}
}

// A team member logs in once, and uses the API and psql before and after a failover, until leaving the team.
func TestLoginAtIdentityProvider(t *testing.T) {
	mainPath(t, "access", ownPlayground)

	if os.Getenv(pamEnv) == "" {
		rerunWithPAM(t)
		return
	}
	mustStartPlayground(t)
	var members atomic.Value
	members.Store(`{"member": ["ann", "bob"]}`)
	teamsAPI := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, members.Load())
	}))
	defer teamsAPI.Close()
	const audience = "urn:example:postgres"
	for _, setting := range [][2]string{
		{"teams_api_url", teamsAPI.URL},
		{"teams.interval", "1s"},
		{"enable_teams_api", "true"},
		{"oidc.issuer", issuer.Start(t, "https://127.0.0.2:7432/ui/")},
		{"oidc.client_id", issuer.ClientID},
		{"oidc.audience", audience},
		{"oidc.resource", audience},
	} {
		mustRun(t, "system", "setting", "set", setting[0], setting[1])
	}
	apply(t, manifest("club", 3))
	waitHealthy(t, "club", 2)
	waitForResult(t, dsn(t, "club"), "SELECT count(*)::text FROM pg_roles WHERE rolname IN ('ann', 'bob')", "2")

	ann := logIn(t, "ann")
	whoAmI := []string{"psql", "club", "--", "-Atc", "SELECT 'I am ' || current_user"}
	ann.await(t, "I am ann", whoAmI...)
	ann.await(t, "oidc:ann has role viewer", "switchover", "club", "--yes")
	ann.await(t, "role operator is required", "psql", "club", "-U", "app")
	mustRun(t, "system", "setting", "set", "oidc.member_role", "operator")
	ann.await(t, "restricted to the clusters of team acme", "apply", "--yes", "-f", otherTeamsManifest(t))
	waitForOutput(t, []string{"events", "--audit"}, "oidc:ann")
	checkQueryWithOwnLogin(t, ann)
	first := checkRenewal(t, ann)
	t.Run("console", checkConsoleLogin)
	t.Run("code flow", checkCodeFlow)
	t.Run("Ctrl-C", checkInterruptedLogin)

	old, host := primaryOf(t, "club")
	killHost(t, host)
	eventually(t, "failover", func() (bool, string) {
		primary, _ := primaryOf(t, "club")
		return primary != "" && primary != old, primary
	})
	ann.await(t, "I am ann", whoAmI...)

	token := ann.grant(t).Token
	direct := parseURL(t, getJSON[api.DSN](t, "dsn", "club", "--driver", "pgx", "--via", "hosts", "-U", "ann").DSN)
	direct.User = url.UserPassword("ann", token)
	waitForResult(t, direct.String(), "SELECT current_user::text", "ann")
	members.Store(`{"member": ["bob"]}`)
	ann.await(t, "oidc:ann is not a member of any team", "list")
	eventually(t, "PostgreSQL refuses the token", func() (bool, string) {
		_, err := queryText(t, direct.String(), "SELECT 'in'")
		return err != nil && strings.Contains(err.Error(), "SQLSTATE 28"), fmt.Sprint(err)
	})
	logs := mustRun(t, "dev", "logs") + mustRun(t, "events") + mustRun(t, "events", "--audit")
	if strings.Contains(logs, token) || strings.Contains(logs, first.Token) || strings.Contains(logs, first.RefreshToken) {
		t.Error("a token was logged")
	}
}

func checkQueryWithOwnLogin(t *testing.T, ann person) {
	asSuperuser := func(sql string) { mustRun(t, "psql", "club", "-U", "postgres", "-d", "postgres", "--", "-c", sql) }
	asSuperuser("create table notes as select 'for ' || 'ann' as note; grant select on notes to ann")
	query := []string{"cluster", "query", "--sql", "table notes"}
	ownQuery := append(slices.Clone(query), "--own-login")

	ann.await(t, "permission denied for table notes", query...)
	ann.await(t, "for ann", ownQuery...)
	ann.await(t, "read-only", "cluster", "query", "--own-login", "--sql", "create temporary table more ()")
	wantOutput(t, mustFail(t, "", ownQuery...), "only a person has a login")

	asSuperuser("create role chief superuser; create role deputy in role chief; grant deputy to ann")
	ann.await(t, "ann is or can become a superuser", ownQuery...)
	asSuperuser("drop role chief, deputy")
}

func otherTeamsManifest(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "other.yaml")
	if err := os.WriteFile(path, []byte(strings.Replace(manifest("other", 1), "acme", "ecom", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkRenewal lets the saved token expire, and returns the grant that was replaced.
func checkRenewal(t *testing.T, p person) login.Grant {
	old := p.grant(t)
	text, _ := json.Marshal(login.Grant{Token: "expired", Expires: time.Now(), RefreshToken: old.RefreshToken})
	if err := os.WriteFile(p.grantFile(), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := p.run("list"); err != nil || p.grant(t).RefreshToken == old.RefreshToken {
		t.Fatalf("the token was not renewed: %v\n%s", err, out)
	}
	return old
}

func checkConsoleLogin(t *testing.T) {
	b := browser.Start(t)
	b.Open("https://127.0.0.2:7432/")
	b.Click(`find("button", "single sign-on")`)
	b.Await(`$(".device a")`)
	issuer.Approve(t, strings.Trim(b.Eval(`$(".device a").href`), `"`), "bob")
	b.Await(`find("td", "club")`)
	b.Eval(`sessionStorage.setItem("pgctl.token", "expired")`)
	b.Await(`sessionStorage.getItem("pgctl.token")?.length > 100 && find("td", "club")`)
}

// checkCodeFlow signs in at a client that may not use the device flow.
func checkCodeFlow(t *testing.T) {
	use := func(client, flow string) {
		mustRun(t, "system", "setting", "set", "oidc.client_id", client)
		mustRun(t, "system", "setting", "set", "oidc.flow", flow)
	}
	use(issuer.CodeClientID, "code")
	defer use(issuer.ClientID, "device")

	bob := logIn(t, "bob")
	bob.await(t, "I am bob", "psql", "club", "--", "-Atc", "SELECT 'I am ' || current_user")
	checkRenewal(t, bob)

	b := browser.Start(t)
	b.Open("https://127.0.0.2:7432/ui/#/clusters/club")
	b.Click(`find("button", "single sign-on")`)
	b.Await(`document.querySelector("input[name=login]")`)
	b.Eval(`document.forms[0].login.value = "bob", document.forms[0].password.value = "any", document.forms[0].submit()`)
	b.Await(`document.querySelector("input[value=consent]")`)
	b.Eval(`document.forms[0].submit()`)
	b.Await(`location.search === "" && location.hash === "#/clusters/club" && document.body.innerText.includes("club-0")`)
}
