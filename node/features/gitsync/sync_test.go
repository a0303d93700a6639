package gitsync_test

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features/gitsync"
	"github.com/pgctl/pgctl/node/features/gitsync/fetch"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/raftstore"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/raftstore/storetest"
	"github.com/pgctl/pgctl/system/process"
)

func TestMain(m *testing.M) {
	if !slices.Equal(os.Args[1:], fetch.Command()) {
		os.Exit(m.Run())
	}
	if !process.ServeChild(context.Background(), "", os.Stdin, os.Stdout, fetch.Read) {
		os.Exit(1)
	}
}

// fixture has a real store and the real routes of teams and settings. lab/e2e covers clusters.
type fixture struct {
	*testing.T
	*gitsync.Syncer
	check func(context.Context) error
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	store := storetest.New(t)
	syncer := &gitsync.Syncer{Store: store, API: server.New(apitest.On(t, store).Options())}
	return &fixture{t, syncer, syncer.Checker("infra")}
}

func (f *fixture) do(method, path, body string) {
	f.Helper()
	if w := apitest.Do(f.API, method, "/v1"+path, body); w.Code != http.StatusOK {
		f.Fatalf("%s %s: %s", method, path, w.Body)
	}
}

func (f *fixture) add(url, options string) {
	f.Helper()
	f.do("POST", "/git-sources", fmt.Sprintf(`{"replace":true,"config":{"name":"infra","url":%q%s}}`, url, options))
}

// sync checks the source and compares the states of the source, its files and its orphans with want.
func (f *fixture) sync(want string) model.GitStatus {
	f.Helper()
	if err := f.check(f.Context()); err != nil {
		f.Fatal(err)
	}
	source, _ := f.Store.State().GitSync("infra")
	got := string(source.Status.State) + ":"
	for _, file := range source.Status.Files {
		got += " " + string(file.State)
	}
	for _, orphan := range source.Status.Orphans {
		got += " (" + orphan.Name + ")"
	}
	if got != want {
		f.Fatalf("got %q, want %q\n%+v", got, want, source.Status)
	}
	return source.Status
}

// syncWithoutWrite is like sync, both with and without a change of the Raft leader, and checks that nothing is stored.
func (f *fixture) syncWithoutWrite(want string) {
	f.Helper()
	written := func() string {
		state := f.Store.State()
		return fmt.Sprint(len(slices.Collect(state.AuditEntriesAfter(0))), state.Changed(fsm.GitTopic),
			state.Changed(fsm.SettingsTopic), state.Changed(fsm.TeamsTopic), state.Changed(fsm.EventsTopic))
	}
	before := written()
	f.sync(want)
	f.sync(want)
	f.check = f.Checker("infra")
	f.sync(want)
	if after := written(); after != before {
		f.Fatalf("the store changed from %s to %s", before, after)
	}
}

func (f *fixture) wantSetting(want string) {
	f.Helper()
	if got := f.Store.State().SettingValue("custom.n"); got != want {
		f.Fatalf("the setting is %q, want %q", got, want)
	}
}

func settings(n int) string {
	return fmt.Sprintf("{apiVersion: acid.zalan.do/v1, kind: OperatorConfiguration, configuration: {custom.n: %d}}", n)
}

const team = "{apiVersion: acid.zalan.do/v1, kind: PostgresTeam, metadata: {name: acme},\n" +
	" spec: {additionalMembers: {acme: [alice]}}}"

func TestSettingsAndDrift(t *testing.T) {
	f := newFixture(t)
	repository := gittest.New(t)
	commit := repository.Push(map[string]string{"settings.yaml": settings(1), "x.yaml": "{apiVersion: v1, kind: Pod}"})
	f.add(repository.Bare, "")
	f.sync("failed: failed skipped")
	f.syncWithoutWrite("failed: failed skipped")
	f.wantSetting("")

	f.add(repository.Bare, `,"role":"admin"`)
	f.sync("synced: synced skipped")
	f.wantSetting("1")
	audit := slices.Collect(f.Store.State().AuditEntriesAfter(0))
	if !slices.ContainsFunc(audit, func(e model.AuditEntry) bool {
		return e.Caller.Name == "git:infra" && e.From == commit+":settings.yaml" && len(e.Changes) == 1
	}) {
		t.Errorf("audit log: %+v", audit)
	}
	f.syncWithoutWrite("synced: synced skipped")

	f.do("POST", "/settings", settings(5))
	f.sync("drifted: drifted skipped")
	repository.Push(map[string]string{"x.yaml": ""})
	f.sync("drifted: drifted")
	f.syncWithoutWrite("drifted: drifted")
	f.wantSetting("5")
	f.do("POST", "/git-sources/infra/run", `{"correctDrift":true}`)
	f.sync("synced: synced")
	f.wantSetting("1")

	f.do("POST", "/settings", settings(6))
	f.sync("drifted: drifted") // the permission was for one run
	repository.Push(map[string]string{"settings.yaml": settings(2)})
	f.sync("synced: synced")
	f.wantSetting("2")

	f.add(repository.Bare, `,"role":"admin","correctDrift":true`)
	f.sync("synced: synced")
	f.do("POST", "/settings", settings(7))
	f.sync("synced: synced")
	f.wantSetting("2")
}

func TestTeamsAndBadRepositories(t *testing.T) {
	f := newFixture(t)
	repository := gittest.New(t)
	wantTeams := func(n int) {
		t.Helper()
		if got := slices.Collect(f.Store.State().PostgresTeams()); len(got) != n {
			t.Fatalf("teams: %v", got)
		}
	}
	f.add(repository.Bare, `,"role":"admin","prune":true`)
	f.sync("failed:")
	repository.Push(map[string]string{"a.yaml": team, "b.yaml": team, "settings.yaml": settings(1)})
	f.sync("failed: failed failed synced")
	wantTeams(0)
	repository.Push(map[string]string{"b.yaml": ""})
	f.sync("synced: synced synced")
	wantTeams(1)

	if err := os.Rename(repository.Bare, repository.Bare+".gone"); err != nil {
		t.Fatal(err)
	}
	if status := f.sync("failed: synced synced"); !strings.Contains(status.Error, "does not exist") {
		t.Errorf("error: %q", status.Error)
	}
	f.syncWithoutWrite("failed: synced synced")
	if err := os.Rename(repository.Bare+".gone", repository.Bare); err != nil {
		t.Fatal(err)
	}
	f.sync("synced: synced synced")

	repository.Push(map[string]string{"a.yaml": "{"})
	f.sync("failed: failed synced")
	repository.Push(map[string]string{"a.yaml": "", "c.yaml": team + "{"})
	f.sync("failed: failed synced (acme)")
	wantTeams(1)
	repository.Push(map[string]string{"c.yaml": ""})
	f.sync("synced: synced")
	wantTeams(0)
	f.syncWithoutWrite("synced: synced")
}

func TestRights(t *testing.T) {
	f := newFixture(t)
	for name, caller := range map[string]model.Caller{
		"viewer": {Role: model.Viewer}, "operator": {Role: model.Operator}, "admin": {Role: model.Admin},
		"acme": {Role: model.Admin, Team: "acme"}, "ecom": {Role: model.Operator, Team: "ecom"},
	} {
		hash := sha256.Sum256([]byte(name))
		caller.Name = name
		token := model.Token{Caller: caller, Hash: hash[:], Expires: time.Now().Add(time.Hour)}
		if _, err := server.Commit(t.Context(), f.Store, fsm.CreateToken{Token: token}); err != nil {
			t.Fatal(err)
		}
	}
	apitest.On(t, f.Store.(*raftstore.Store)).Commit(fsm.PutSetting{
		Key: fsm.SettingTeamLimits, Value: `{"*": {"servers": ["example.org"]}}`,
	})
	source := func(name, more string) string {
		return `{"replace":true,"config":{"name":"` + name + `","url":"https://example.org/a"` + more + `}}`
	}
	for _, c := range []struct {
		who, method, path, body string
		status                  int
		has                     string
	}{
		{"viewer", "POST", "/git-sources", source("a", `,"team":"acme"`), 403, "role operator is required"},
		{"operator", "POST", "/git-sources", source("a", ""), 403, "needs an admin"},
		{"ecom", "POST", "/git-sources", source("a", `,"team":"acme"`), 403, "restricted to team ecom"},
		{"acme", "POST", "/git-sources", source("a", `,"role":"admin"`), 400, "cannot have role admin"},
		{"acme", "POST", "/git-sources", source("a", `,"url":"/etc"`), 403, "local path"},
		{"acme", "POST", "/git-sources", source("a", `,"url":"https://127.0.0.1:7432/a"`), 422, "team_limits"},
		{"acme", "POST", "/git-sources", source("a", `,"path":"../x"`), 400, "inside the repository"},
		{"acme", "POST", "/git-sources", source("a", `,"secret":"x"`), 400, "x of team acme does not exist"},
		{"acme", "POST", "/git-sources", source("a", `,"url":"git@example.org:a"`), 400, "git-known-hosts"},
		{"acme", "POST", "/git-sources", source("a", ""), 200, `"team":"acme"`},
		{"admin", "POST", "/git-sources", source("all", `,"url":"/srv/a"`), 200, `"role":"operator"`},
		{"admin", "POST", "/git-sources", `{"config":{"name":"all","url":"/srv/b"}}`, 409, "--replace"},
		{"ecom", "POST", "/git-sources", source("a", ""), 409, "already exists"},
		{"ecom", "GET", "/git-sources", "", 200, `"sources":[]`},
		{"ecom", "GET", "/git-sources/a", "", 404, "no git source"},
		{"ecom", "POST", "/git-sources/a/run", "", 404, "no git source"},
		{"ecom", "DELETE", "/git-sources/all", "", 200, "no git source"},
		{"operator", "POST", "/git-sources/all/run", "", 403, "needs an admin"},
		{"operator", "DELETE", "/git-sources/all", "", 403, "needs an admin"},
		{"viewer", "GET", "/git-sources/all", "", 200, "/srv/a"},
		{"admin", "DELETE", "/clusters/shop?source=git:all", "", 400, "only pgctl manifest git"},
		{"operator", "DELETE", "/git-sources/a", "", 200, "is removed"},
	} {
		w := apitest.DoWithAuth(f.API, "Bearer "+c.who, c.method, "/v1"+c.path, c.body)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.has) {
			t.Errorf("%s %s %s by %s: %d %s", c.method, c.path, c.body, c.who, w.Code, w.Body)
		}
	}
}

// A viewer learns what a merge would do, but cannot have a manifest tried with the rights of the source.
func TestPreview(t *testing.T) {
	f := newFixture(t)
	repository := gittest.New(t)
	repository.Push(map[string]string{"db/settings.yaml": settings(1), "db/team.yaml": team})
	f.add(repository.Bare, `,"role":"admin","path":"db","prune":true`)
	f.sync("synced: synced synced")

	const onlyForAdmins = "spec: {pgctl: {socketDirectories: [/etc/x]}, "
	withSockets := strings.Replace(apitest.Manifest("books", 0), "spec: {", onlyForAdmins, 1)
	files := []fetch.File{
		{Path: "db/books.yaml", Data: []byte(withSockets)}, {Path: "db/settings.yaml", Data: []byte(settings(2))},
	}
	source, _ := f.Store.State().GitSync("infra")
	before := f.Store.State().Index()
	for role, refused := range map[model.Role]bool{model.Viewer: true, model.Admin: false} {
		status, err := f.Preview(t.Context(), source, files, model.Caller{Name: "author", Role: role})
		if err != nil {
			t.Fatal(err)
		}
		if books := status.Files[0]; strings.Contains(books.Message, "socketDirectories") != refused {
			t.Errorf("for a %s: %+v", role, books)
		}
		if status.Files[1].Message != "settings differ in custom.n" || status.Orphans[0].Message != "will be deleted" {
			t.Errorf("for a %s: %+v", role, status)
		}
	}
	if after := f.Store.State().Index(); after != before {
		t.Errorf("the store has gone from index %d to %d", before, after)
	}
}

// A server that never responds holds up only the sources of its own team.
func TestSilentServer(t *testing.T) {
	f := newFixture(t)
	repository := gittest.New(t)
	repository.Push(map[string]string{"settings.yaml": settings(1)})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	runtime := &service.Runtime{Store: f.Store, RecordEvent: func(model.Event) {}, Log: slog.Default()}
	wg.Go(func() { _ = runtime.Service(f.Syncer.Controller()).Run(ctx) })

	// With SSH, only the limit of the whole fetch ends the wait.
	_, key, _ := ed25519.GenerateKey(nil) // cannot fail
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	secret, _ := json.Marshal(api.Secret{Owner: "acme", Name: "key", Data: map[string][]byte{
		fetch.KeySSHKey: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), fetch.KeyKnownHosts: []byte("#"),
	}})
	f.do("POST", "/secrets", `{"secrets":[`+string(secret)+`]}`)
	f.do("POST", "/git-sources",
		fmt.Sprintf(`{"config":{"name":"silent","team":"acme","secret":"key","url":"ssh://%s/a"}}`, listener.Addr()))
	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	f.add(repository.Bare, `,"role":"admin"`)
	for state := f.Store.State(); state.SettingValue("custom.n") != "1"; {
		state, err = f.Store.Wait(ctx, state.Index(), fsm.SettingsTopic)
		if err != nil {
			t.Fatal(err)
		}
	}
	if silent, _ := f.Store.State().GitSync("silent"); silent.Status.State != model.GitPending {
		t.Errorf("the other source had to wait for this result: %+v", silent.Status)
	}
}
