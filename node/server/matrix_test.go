package server_test

import (
	"bytes"
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var updateAccess = flag.Bool("update-access", false, "rewrite testdata/access.txt")

// bodies has a request about the objects of team acme for each route whose handler checks the team.
var bodies = map[string]string{
	"POST /apply":                          apitest.Manifest("shop", 2),
	"PUT /clusters/{name}":                 `{"name": "shop", "team": "acme", "spec": {"version": 15}}`,
	"POST /secrets":                        `{"secrets": [{"team": "acme", "name": "shop", "data": {"k": "eA=="}}]}`,
	"POST /clusters/{name}/clone-manifest": `{"name": "copy"}`,
	"POST /clusters/{name}/prune-backups":  `{}`,
	"POST /import-plan":                    `{"name": "new", "team": "acme", "standby": {"hosts": "127.0.0.1"}}`,
	"POST /git-sources":                    `{"config": {"name": "new", "team": "acme", "url": "https://example.org/a"}}`,
	"PUT /webhooks/{team}":                 `{"url": "https://example.org/s3cret"}`,
	"POST /git-sources/{name}/preview":     `{"files": []}`,
	"POST /git-sources/{name}/run":         `{}`,

	"POST /instances/{name}/processes/{pid}/cancel":    `{}`,
	"POST /instances/{name}/processes/{pid}/terminate": `{}`,
	"POST /instances/{name}/sessions/terminate":        `{"user": "app"}`,
}

// accessFixture has an object of each kind that belongs to team acme, with "shop" in its name, and a token for each
// caller, whose text is its name.
type accessFixture struct {
	*apitest.Backend
	paths *strings.Replacer
}

func newAccessFixture(t *testing.T, callers []model.Caller) accessFixture {
	b := apitest.New(t)
	secret, err := secrets.Seal(b.Store, secrets.Ref{Owner: "acme", Name: "shop"}, secrets.Data{"k": []byte("s3cret")})
	if err != nil {
		t.Fatal(err)
	}
	b.Commit(secret, fsm.PutGitSync{Config: model.GitConfig{
		Name: "shop", Team: "acme", URL: "https://example.org/a", Role: model.Operator,
	}})
	apitest.Do(server.New(b.Options()), "POST", "/v1/clusters/shop/users/app/password", "")
	var operation model.OperationID
	for _, op := range b.Store.State().Operations("shop") {
		operation = op.ID
	}
	for _, c := range callers[1:] {
		addToken(t, b.Store, c.Role, c.Name, c.Team, time.Hour)
	}
	return accessFixture{b, strings.NewReplacer(
		"/instances/{name}", "/instances/shop-2", "/secrets/{name}", "/secrets/shop?team=acme", "{name}", "shop",
		"/operations/{id}", fmt.Sprint("/operations/", operation), "{user}", "app", "{key}", "defaults", "{pid}", "7",
		"{team}", "acme",
	)}
}

// TestEveryRouteAsEveryRole calls each route of the table as each kind of caller. A new route changes
// testdata/access.txt, which a reviewer then reads; the rules of checkAccess hold whatever that file says.
func TestEveryRouteAsEveryRole(t *testing.T) {
	callers := []model.Caller{{Name: "nobody"}}
	for _, team := range []string{"other", "acme", ""} {
		for _, role := range model.CallerRoles {
			callers = append(callers, model.Caller{Name: strings.TrimPrefix(team+"-"+string(role), "-"), Role: role, Team: team})
		}
	}
	var got bytes.Buffer
	table := tabwriter.NewWriter(&got, 0, 0, 1, ' ', 0)
	fmt.Fprintln(table, "# The objects are team acme's. hidden: not found, or left out. yes: the handler has it.")
	for _, c := range callers {
		fmt.Fprint(table, c.Name, "\t")
	}
	fmt.Fprintln(table, "route")
	f := newAccessFixture(t, callers)
	for _, route := range allRoutes() {
		name := route.Method + " " + route.Path
		if route.TLSOnly { // see TestLoginRoutes
			continue
		}
		if route.Scope == server.ScopeHandler && route.Doc.Request != nil && bodies[name] == "" {
			t.Errorf("bodies lacks %s", name)
		}
		var answers []answer
		for _, c := range callers {
			a := f.call(c, route, bodies[name])
			answers = append(answers, a)
			if a.changed {
				f = newAccessFixture(t, callers)
			}
		}
		for i, c := range callers {
			checkAccess(t, c, route, answers[i])
			fmt.Fprint(table, answers[i].outcome(answers[len(answers)-1]), "\t")
		}
		fmt.Fprintln(table, name)
	}
	_ = table.Flush() // to a buffer
	const file = "testdata/access.txt"
	if *updateAccess {
		if err := os.WriteFile(file, got.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := os.ReadFile(file)
	for line := range strings.Lines(got.String()) {
		if !slices.Contains(slices.Collect(strings.Lines(string(want))), line) {
			t.Errorf("%s lacks this line (rewrite it with -update-access):\n%s", file, line)
		}
	}
}

type answer struct {
	status  int
	body    string
	changed bool // the store
}

func (f accessFixture) call(c model.Caller, route server.Route, body string) answer {
	credentials := "Bearer " + c.Name
	if c.Role == "" {
		credentials = ""
	}
	before := f.Store.State().Index()
	w := apitest.DoWithAuth(server.New(f.Options()), credentials, route.Method, "/v1"+f.paths.Replace(route.Path), body)
	a := answer{status: w.Code, body: w.Body.String()}
	if c.Team != "" && a.findsNothing() {
		a.status = http.StatusNotFound
	}
	for e := range f.Store.State().AuditEntriesAfter(before) {
		a.changed = a.changed ||
			(route.Method != "GET" && (e.Outcome == model.AuditDone || e.Outcome == model.AuditRequested))
	}
	return a
}

// findsNothing reports whether a is the answer to the deletion of an object that does not exist.
func (a answer) findsNothing() bool {
	return nothingToDelete.MatchString(a.body)
}

var nothingToDelete = regexp.MustCompile(`"changed":false,"message":"there is no [a-z ]+ \\"shop\\""}`)

// outcome classifies a by comparison with the answer to an admin.
func (a answer) outcome(admin answer) string {
	switch {
	case a.status == http.StatusUnauthorized || a.status == http.StatusForbidden:
		return fmt.Sprint(a.status)
	case a.status == http.StatusNotFound && a.body != admin.body,
		a.status == http.StatusOK && strings.Contains(admin.body, "shop") && !strings.Contains(a.body, "shop"):
		return "hidden"
	}
	return "yes"
}

func checkAccess(t *testing.T, c model.Caller, route server.Route, a answer) {
	stranger := c.Role == "" || c.Team == "other"
	for rule, broken := range map[string]bool{
		"changes the store": a.changed && (stranger || !c.Role.Includes(model.Operator)),
		"gets more than metrics": c.Role == model.Metrics && route.Role != server.Anonymous &&
			(a.status == http.StatusForbidden) == (route.Path == "/metrics"),
		"reads logs": strings.HasSuffix(route.Path, "/logs") && !c.Role.Includes(model.Operator) &&
			a.status == http.StatusOK,
		"sees another team's object": stranger && route.Role != server.Anonymous && a.status == http.StatusOK &&
			strings.Contains(a.body, "shop"),
		"reads a secret": (stranger || c.Role != model.Admin) &&
			(strings.Contains(a.body, "s3cret") || strings.Contains(a.body, "czNjcmV0")),
		"acts on another team's object": stranger && route.Method != "GET" && route.Scope != server.ScopeInstallation &&
			!slices.Contains([]int{401, 403, 404}, a.status),
	} {
		if broken {
			t.Errorf("%s %s by %s %s: %d %.300s", route.Method, route.Path, c.Name, rule, a.status, a.body)
		}
	}
}
