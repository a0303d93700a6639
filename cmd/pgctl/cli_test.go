package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/node/operations"
	"github.com/pgctl/pgctl/raftstore/fsm"
)

var update = flag.Bool("update", false, "update the expected output in testdata, and docs/reference")

func TestMain(m *testing.M) {
	checksPrints = true
	testscript.Main(m, map[string]func(){"pgctl": main})
}

// TestCommands runs the scripts in testdata against the real API handlers, over TLS, on a real store.
func TestCommands(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata", UpdateScripts: *update, RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			w := apitest.New(t)
			cfg := apitest.Start(t, w.Options())
			env.Values["world"] = w
			env.Defer(track(w))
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
				changeWorld(t, ts, ts.Value("world").(*apitest.Backend), args)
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

// track keeps the operations up to date, as the Raft leader does, until stop is called.
func track(w *apitest.Backend) (stop func()) {
	c := operations.Tracker{Store: w.Store, LiveStatus: w.LiveStatus, Kinds: features.Declared().Operations}.Controller()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for clock.Sleep(ctx, 20*time.Millisecond) == nil {
			for key := range c.Keys(w.Store.State()) {
				_, _ = c.Reconcile(ctx, key) // the next round retries
			}
		}
	})
	return func() { cancel(); running.Wait() }
}

// changeWorld implements the script command "world", which modifies the installation.
func changeWorld(t *testing.T, ts *testscript.TestScript, w *apitest.Backend, args []string) {
	switch args[0] {
	case "silent": // HOST...: heartbeats stop
		w.EditHeartbeats(func(live *api.LiveStatus) {
			if slices.Contains(args[1:], live.Host) {
				live.AgeMs = 9000
			}
		})
	case "recruiting":
		w.SetLeadership("shop", func(l *model.Leadership) {
			l.Phase = model.Recruiting
			l.Primary = ""
			l.Epoch = l.Epoch + 1
		})
	case "scheduled": // shop has a scheduled switchover, which the stub does not store by itself
		w.SetLeadership("shop", func(l *model.Leadership) {
			l.Scheduled = &model.ScheduledTask{Task: model.TaskSwitchover, At: time.Now().UTC().Add(time.Hour)}
		})
	case "event": // CLUSTER KIND
		e := model.Event{Cluster: args[1], Message: args[2]}
		ts.Check(e.Kind.UnmarshalText([]byte(args[2])))
		w.Commit(apitest.Events(e))
	case "short": // CLUSTER: a new revision asks for more instances than there are hosts
		c, _ := w.Store.State().Cluster(args[1])
		c.Spec.Instances = 4
		w.Commit(fsm.PutCluster{Cluster: c})
	case "closed-window": // the default window is closed, and shop-1 awaits a restart
		opens := time.Now().UTC().Add(6 * time.Hour).Format("15:04")
		w.Commit(fsm.PutSetting{Key: fsm.SettingWindows, Value: `["` + opens + "-" + opens + `"]`})
		w.EditHeartbeats(func(live *api.LiveStatus) {
			if live.Instance == "shop-1" {
				live.PendingRestart = []string{"shared_buffers"}
			}
		})
		w.Commit(fsm.StartOperation{Operation: model.Operation{Cluster: "shop", Kind: model.OpRestart}})
	case "ready": // CLUSTER...: becomes healthy
		for _, name := range args[1:] {
			w.Commit(apitest.Cluster(t, name)...)
		}
	case "label": // CLUSTER KEY VALUE
		c, _ := w.Store.State().Cluster(args[1])
		c.Labels = map[string]string{args[2]: args[3]}
		w.Commit(fsm.PutCluster{Cluster: c})
	case "manifest": // FILE INSTANCES CLUSTER...: writes manifests like that of shop
		instances, err := strconv.Atoi(args[2])
		ts.Check(err)
		var documents []string
		for _, name := range args[3:] {
			documents = append(documents, apitest.Manifest(name, instances))
		}
		ts.Check(os.WriteFile(ts.MkAbs(args[1]), []byte(strings.Join(documents, "\n---\n")), 0o600))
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
	for code, status := range exitStatusByCode {
		if !strings.Contains(exitHelp, "("+string(code)+")") && code != model.CodeInternal {
			t.Errorf("help does not list code %s (exit status %d)", code, status)
		}
	}
}
