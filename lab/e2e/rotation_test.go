package e2e

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/api"
)

// credentialsOf returns target with the user name and password that the secret of a rotation has now.
func credentialsOf(t *testing.T, target string, r api.RoleRotation, options ...string) string {
	t.Helper()
	value := func(key string) string {
		return strings.TrimSpace(mustRun(t, append([]string{"secret", "get", r.Secret, key}, options...)...))
	}
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	query := u.Query()
	query.Del("password")
	u.RawQuery = query.Encode()
	u.User = url.UserPassword(value("username"), value("password"))
	return u.String()
}

// An operator of the team does it all, while a client of the old login stays connected.
func TestRotationWithoutDowntime(t *testing.T) {
	mainPath(t, "access")

	const name = "rotor"
	apply(t, manifest(name, 1))
	operator := []string{"--token-file", createToken(t, "rotor", "--role", "operator", "--team", "acme")}
	role := func(args ...string) []string { return append(append([]string{"role"}, args...), operator...) }
	rotate := func() api.RoleRotation {
		return getJSON[api.Answers[api.Rotations]](t, role("rotate", name, "app", "--keep-old")...).Answers[0].Roles[0]
	}
	wantLogins := func(when string, want map[string]bool) {
		t.Helper()
		for target, works := range want {
			if user, err := queryText(t, target, "current_user"); (user == "app") != works {
				t.Errorf("%s, a login that should work (%t) acts as %q: %v", when, works, user, err)
			}
		}
	}

	old := dsn(t, name)
	session, err := pgx.Connect(t.Context(), old+"&application_name=billing")
	if err != nil {
		t.Fatal(err)
	}
	first := rotate()
	second := credentialsOf(t, old, first, operator...)
	wantLogins("after the first step", map[string]bool{old: true, second: true})
	if warnings := getJSON[api.DSN](t, "dsn", name).Warnings; !strings.Contains(fmt.Sprint(warnings), first.Login) {
		t.Errorf("the string of the role does not mention its new login: %q", warnings)
	}
	if d := getJSON[api.DSN](t, "dsn", name, "--user", first.Login); d.User != first.Login || !d.ChannelBinding ||
		d.Database != "app" || len(d.Warnings) > 0 {
		t.Errorf("the string of the new login is %+v", d)
	}
	if again := rotate(); again.Changed || again.Login != first.Login {
		t.Errorf("a repetition gives %+v", again)
	}

	eventually(t, "the retirement names the client", func() (bool, string) {
		out, err := runCLI("", role("retire", name, "--dry-run")...)
		return err != nil && strings.Contains(out, `"billing" as app`), out
	})
	wantOutput(t, mustFail(t, "", role("retire", name, "--yes")...), "billing")
	wantLogins("after a refusal", map[string]bool{old: true, second: true})
	if err := session.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	mustRun(t, role("retire", "-l", "name="+name, "--lock-out", "--yes")...)
	wantLogins("after the second step", map[string]bool{old: false, second: true})

	third := credentialsOf(t, old, rotate(), operator...)
	mustRun(t, role("rotate", name, "app", "--yes")...)
	wantLogins("after a leak", map[string]bool{second: false, third: false, credentialsOf(t, old, first): true})

	wantOutput(t, mustRun(t, "role", "list", name, "--user", "app"), " 0d")
	for _, reserved := range []string{"postgres", "pgctl_replication"} {
		wantOutput(t, mustFail(t, "", role("password", name, reserved)...), "requires role admin")
		wantOutput(t, mustFail(t, "", role("rotate", name, reserved, "--yes")...), "requires role admin")
	}
}
