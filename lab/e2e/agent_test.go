package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/pprof/profile"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/pki"
)

// Users can make changes through a host that is not a server, but that host's own certificate cannot.
func TestChangesThroughAgent(t *testing.T) {
	rareCase(t, "hosts")

	var agent, server api.HostDetail
	eventually(t, "a live agent and a live server", func() (bool, string) {
		hosts := slices.DeleteFunc(getJSON[[]api.HostDetail](t, "host", "list"), func(h api.HostDetail) bool {
			return h.HeartbeatAgeMs == nil || *h.HeartbeatAgeMs > 2000
		})
		agent = api.HostDetail{}
		server = api.HostDetail{}
		for _, h := range hosts {
			if h.Server {
				server = h
			} else {
				agent = h
			}
		}
		return agent.Name != "" && server.Name != "", "none yet"
	})
	through := func(args ...string) []string { return append(args, "--address", agent.API) }

	admin := createToken(t, "via-admin", through("--role", "admin")...) // by certificate
	viewer := createToken(t, "via-viewer", through("--role", "viewer", "--token-file", admin)...)
	wantOutput(t, mustRun(t, through("access", "token", "list", "--token-file", admin)...), "via-viewer")
	out := mustFail(t, "", through("access", "token", "revoke", "via-admin", "--token-file", viewer, "--yes")...)
	if !strings.Contains(out, "role admin is required") {
		t.Errorf("a viewer revokes a token: %s", out)
	}
	eventually(t, "the audit log names the users and the agent", func() (bool, string) {
		audit := mustRun(t, "events", "--audit")
		done := regexp.MustCompile(`via-admin +admin +\S+ via ` + agent.Name + ` +done`)
		denied := regexp.MustCompile(`via-viewer +viewer +\S+ via ` + agent.Name + ` +unauthorized`)
		return done.MatchString(audit) && denied.MatchString(audit), audit
	})

	checkProfileOfAgent(t, agent)

	cert := filepath.Join(testbed.dir, agent.Name, "host.pem")
	key := filepath.Join(testbed.dir, agent.Name, "host-key.pem")
	out = mustFail(t, "", "cluster", "reload", "any", "--cert", cert, "--key-file", key, "--address", server.API)
	if !strings.Contains(out, "can only show the status") {
		t.Errorf("an agent's certificate reloads a cluster: %s", out)
	}
	id, err := pki.Load(filepath.Join(testbed.dir, "ca.pem"), cert, key, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	peers := peer.NewClient(id.ClientConfig, nil)
	defer peers.Close()
	for _, method := range []string{
		"request", "maintenance", "checkpoint", "reload", "reconcile", "resume-replay",
		"parameters", "preview-parameters", "initdb-options", "profile",
	} {
		if err := peers.Call(t.Context(), server.API, method, nil, nil); model.CodeOf(err) != model.CodeUnauthorized {
			t.Errorf("an agent calls %s: %v", method, err)
		}
	}
	mustRun(t, through("access", "token", "revoke", "via-viewer", "--yes")...)
	mustRun(t, through("access", "token", "revoke", "via-admin", "--yes")...)
}

// checkProfileOfAgent takes the longest way: the agent passes the request to a server, which asks the agent.
func checkProfileOfAgent(t *testing.T, agent api.HostDetail) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "goroutine.pprof")
	mustRun(t, "system", "debug", "profile", agent.Name, "goroutine", path, "--address", agent.API)

	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := profile.ParseData(content)
	if err != nil {
		t.Fatal(err)
	}
	if stacks := parsed.String(); !strings.Contains(stacks, "daemon.Run") || strings.Contains(stacks, "raft.(*Raft)") {
		t.Errorf("these are not the goroutines of an agent:\n%s", stacks)
	}
}
