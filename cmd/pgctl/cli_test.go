package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
)

var update = flag.Bool("update", false, "update the expected output in testdata")

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"pgctl": main})
}

// TestCommands runs the scripts in testdata against the real API handlers, over TLS, backed by an in-memory
// installation.
func TestCommands(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata", UpdateScripts: *update, RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			w := apitest.New().MountFeatures(apitest.NewStore(t))
			cfg := apitest.Start(t, w)
			env.Values["world"] = w
			env.Setenv("PGCTL_ADDRESS", cfg.Addresses[0])
			env.Setenv("ADDRESS", cfg.Addresses[0])
			env.Setenv("PGCTL_CA", cfg.CA)
			env.Setenv("PGCTL_CERT", cfg.Cert)
			env.Setenv("PGCTL_KEY", cfg.Key)
			env.Setenv("HOME", env.WorkDir)
			env.Setenv("TZ", "UTC")
			env.Setenv("GORACE", "atexit_sleep_ms=10") // the race detector otherwise delays each exit by a second
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"world": func(ts *testscript.TestScript, _ bool, args []string) {
				changeWorld(ts, ts.Value("world").(*apitest.Backend), args)
			},
			"until": until,
			"mode": func(ts *testscript.TestScript, _ bool, args []string) {
				info, err := os.Stat(ts.MkAbs(args[0]))
				ts.Check(err)
				if got := fmt.Sprintf("%o", info.Mode().Perm()); got != args[1] {
					ts.Fatalf("%s has mode %s", args[0], got)
				}
			},
			"large": func(ts *testscript.TestScript, _ bool, args []string) {
				ts.Check(os.WriteFile(ts.MkAbs(args[0]), make([]byte, 10<<20), 0o600))
			},
		},
	})
}

// changeWorld implements the script command "world", which modifies the fake installation.
func changeWorld(ts *testscript.TestScript, w *apitest.Backend, args []string) {
	switch args[0] {
	case "silent": // HOST...: heartbeats stop
		w.UpdateHeartbeats(func(live []api.LiveStatus, lastSeen map[string]time.Duration) {
			for i := range live {
				for _, host := range args[1:] {
					if live[i].Host == host {
						live[i].AgeMs, lastSeen[host] = 9000, 9*time.Second
					}
				}
			}
		})
	case "recruiting":
		w.Update(func(f *apitest.State) {
			l := f.Leaderships["shop"]
			l.Phase, l.Primary, l.Epoch = model.Recruiting, "", l.Epoch+1
		})
	case "event": // CLUSTER KIND
		w.Update(func(f *apitest.State) {
			f.Events = append(f.Events, model.Event{
				Index: f.LastIndex, At: apitest.FixedTime, Severity: model.SeverityInfo,
				Cluster: args[1], Kind: args[2], Message: args[2],
			})
		})
	case "short": // CLUSTER: a new revision asks for more instances than there are hosts
		w.Update(func(f *apitest.State) {
			f.Clusters[args[1]].Spec.Instances, f.Clusters[args[1]].Revision = 4, f.LastIndex
		})
	case "closed-window": // the default window is closed, and shop-1 awaits a restart
		opens := time.Now().UTC().Add(6 * time.Hour).Format("15:04")
		w.Update(func(f *apitest.State) { f.Maintenance.DefaultWindows = []string{opens + "-" + opens} })
		w.UpdateHeartbeats(func(live []api.LiveStatus, _ map[string]time.Duration) {
			live[0].PendingRestart = []string{"shared_buffers"}
		})
	case "ready": // CLUSTER: becomes healthy
		w.Update(func(f *apitest.State) { delete(f.Clusters, args[1]) })
		w.AddCluster(args[1], 5433)
	default:
		ts.Fatalf("unknown world command %q", args[0])
	}
}

// until implements the script command "until FILE TEXT", which waits for FILE to contain TEXT.
func until(ts *testscript.TestScript, _ bool, args []string) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		text, err := os.ReadFile(ts.MkAbs(args[0]))
		if err == nil && strings.Contains(string(text), args[1]) {
			return
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			ts.Check(err)
		}
	}
	ts.Fatalf("timed out waiting for %s to contain %q", args[0], args[1])
}

func TestExitStatusesAreDocumented(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "rest.md"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(exitHelp) {
		status, meaning, ok := strings.Cut(strings.TrimSpace(line), " ")
		if !ok || status == "EXIT" {
			continue
		}
		if row := "| " + status + " | " + strings.TrimSpace(meaning) + " |"; !strings.Contains(string(text), row) {
			t.Errorf("docs/rest.md has no row %s", row)
		}
	}
	for code, status := range exitStatusByCode {
		if !strings.Contains(exitHelp, "("+string(code)+")") && code != model.CodeInternal {
			t.Errorf("help does not list code %s (exit status %d)", code, status)
		}
	}
}
