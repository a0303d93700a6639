package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/node/api"
	"github.com/pgctl/pgctl/node/model"
)

const (
	user     = "app"
	patience = 60 * time.Second // generous; most waits take seconds
	settled  = time.Second      // of steady writes before and after a fault
)

// writerConfig has short timeouts so that the write gap measures the cluster, not the client.
var client = writer.Config{Connections: 4, Interval: 5 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second}

// playground is a pgctl dev installation with one cluster.
type world struct {
	binary, dir, temporary string
	env                    []string
	cluster                string // empty until a cluster is created
	number                 int    // clusters created so far
	crashed                bool   // a postmaster of the current cluster was killed
}

// topology is a snapshot of the cluster's primary and instance placement.
type situation struct {
	leader, host string
	epoch        model.Epoch
	history      []model.TimelineRecord
	instances    map[string]string // by host
}

func newWorld(ctx context.Context, o options) (*world, error) {
	temporary, err := os.MkdirTemp(o.dir, "pgctl-gaps-")
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(temporary, 0o755); err != nil { // the postgres user needs access
		return nil, err
	}
	w := &world{binary: o.binary, temporary: temporary, dir: filepath.Join(temporary, "playground")}
	w.env = append(os.Environ(), "PGCTL_DEV_DIR="+w.dir, "PGCTL_CONFIG="+filepath.Join(w.dir, "client.toml"))
	if w.binary == "" {
		w.binary = filepath.Join(temporary, "pgctl")
		build := exec.CommandContext(ctx, "go", "build", "-o", w.binary, "github.com/pgctl/pgctl/cmd/pgctl")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("go build: %w: %s", err, out)
		}
	}
	if _, err := w.pgctl(ctx, "", "dev", "up", "--hosts", strconv.Itoa(o.hosts)); err != nil {
		return nil, errors.Join(err, w.end(ctx, o.keep))
	}
	return w, nil
}

// stop shuts down the playground and, unless keep is set, removes it.
func (w *world) end(ctx context.Context, keep bool) error {
	if keep {
		_, err := w.pgctl(ctx, "", "dev", "down")
		fmt.Println("kept:", w.dir)
		return err
	}
	_, err := w.pgctl(ctx, "", "dev", "down", "--purge")
	return errors.Join(err, os.RemoveAll(w.temporary))
}

// pgctl runs pgctl with input on stdin and returns its combined output.
func (w *world) pgctl(ctx context.Context, input string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, w.binary, args...)
	c.Env, c.Stdin = w.env, strings.NewReader(input)
	out, err := c.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("pgctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// getJSON runs a pgctl command with -o json, retrying until its output decodes into answer.
func (w *world) ask(ctx context.Context, answer any, args ...string) error {
	return harness.Poll(ctx, patience, strings.Join(args, " "), func(context.Context) error {
		out, err := w.pgctl(ctx, "", append(args, "-o", "json")...)
		if json.Unmarshal([]byte(out), answer) == nil { // pgctl status exits non-zero for an unhealthy cluster
			return nil
		}
		return errors.Join(err, fmt.Errorf("pgctl %v printed %q", args, out))
	})
}

func (w *world) look(ctx context.Context) (situation, error) {
	var detail api.ClusterDetail
	if err := w.ask(ctx, &detail, "show", w.cluster); err != nil || detail.Leadership == nil {
		return situation{}, errors.Join(err, errors.New("the cluster has no primary"))
	}
	s := situation{epoch: detail.Leadership.Epoch, history: detail.Leadership.History, instances: map[string]string{}}
	for _, i := range detail.Instances {
		s.instances[i.Host] = i.Name
	}
	s.leader, s.host = harness.Primary(detail)
	return s, nil
}

// ensureHealthy waits until the cluster is healthy, creating it if needed. If fresh is set, it first deletes
// the current cluster, because earlier faults affect how pgctl handles later ones.
func (w *world) ready(ctx context.Context, fresh bool) error {
	if fresh && w.cluster != "" {
		if _, err := w.pgctl(ctx, "", "delete", w.cluster, "--yes", w.cluster, "--keep", "1s"); err != nil {
			return err
		}
		w.cluster = ""
	}
	if w.cluster == "" {
		if err := w.declare(ctx); err != nil {
			return err
		}
	}
	return harness.Poll(ctx, patience, "the cluster to become healthy", func(context.Context) error {
		var status api.Status
		var detail api.ClusterDetail
		if err := errors.Join(w.ask(ctx, &status, "status", w.cluster), w.ask(ctx, &detail, "show", w.cluster)); err != nil {
			return err
		}
		l := detail.Leadership
		if l == nil || status.Health != api.LevelWell || len(l.Rule.Standbys) != 2 || l.NextRule != nil {
			return fmt.Errorf("%s: %s", status.Health, status.Summary)
		}
		return nil
	})
}

const manifestTemplate = `apiVersion: acid.zalan.do/v1
kind: postgresql
metadata:
  name: %[1]s
spec:
  teamId: acme
  numberOfInstances: 3
  volume: {size: 1Gi}
  users: {%[2]s: []}
  databases: {%[2]s: %[2]s}
  postgresql: {version: "15"}
`

// createCluster creates a cluster under a new name.
func (w *world) declare(ctx context.Context) error {
	w.number++
	w.cluster, w.crashed = fmt.Sprintf("gaps%d", w.number), false
	manifest := fmt.Sprintf(manifestTemplate, w.cluster, user)
	return harness.Poll(ctx, patience, "apply", func(context.Context) error {
		_, err := w.pgctl(ctx, manifest, "apply", "-f", "-", "--yes", "--wait", "--timeout", patience.String())
		return err
	})
}

// waitForNewEpoch waits until a primary accepts writes in a later epoch than before.
func (w *world) changed(ctx context.Context, before situation) error {
	return harness.Poll(ctx, patience, "a primary in a new epoch", func(context.Context) error {
		now, err := w.look(ctx)
		if err != nil {
			return err
		}
		if now.epoch == before.epoch || now.leader == "" || now.history[len(now.history)-1].Durations.Opening == 0 {
			return fmt.Errorf("epoch %d", now.epoch)
		}
		return nil
	})
}

// dsn returns the application's multi-host connection string, including the password.
func (w *world) dsn(ctx context.Context) (string, error) {
	password, err := w.pgctl(ctx, "", "password", w.cluster, user)
	if err != nil {
		return "", err
	}
	text, err := w.pgctl(ctx, "", "dsn", w.cluster)
	if err != nil {
		return "", err
	}
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil {
		return "", err
	}
	u.User = url.UserPassword(user, strings.TrimSpace(password))
	return u.String(), nil
}
