package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/writer"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
)

const (
	user        = "app"
	waitTimeout = 60 * time.Second // generous; most waits take seconds
	settleTime  = time.Second      // of steady writes before and after a fault
)

// writerConfig has short timeouts so that the write gap measures the cluster, not the client.
var writerConfig = writer.Config{
	Connections: 4, Interval: 5 * time.Millisecond, ConnectTimeout: 250 * time.Millisecond, WriteTimeout: time.Second,
}

// playground is a pgctl dev installation with one cluster.
type playground struct {
	binary, dir, tempDir string
	env                  []string
	repository           string // a directory; empty if the clusters have no backups
	cluster              string // empty until a cluster is created
	created              int    // clusters created so far
	crashed              bool   // a postmaster of the current cluster was killed
}

// topology is a snapshot of the cluster's primary and instance placement.
type topology struct {
	primary, host string
	epoch         model.Epoch
	history       []model.TimelineRecord
	instances     map[string]string // by host
}

func newPlayground(ctx context.Context, o options) (*playground, error) {
	tempDir, err := os.MkdirTemp(o.dir, "pgctl-gaps-")
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(tempDir, 0o755); err != nil { // the postgres user needs access
		return nil, err
	}

	p := &playground{binary: o.binary, tempDir: tempDir, dir: filepath.Join(tempDir, "playground")}
	p.env = append(os.Environ(), "PGCTL_DEV_DIR="+p.dir, "PGCTL_CONFIG="+filepath.Join(p.dir, "client.toml"))
	if o.repositoryDown {
		p.repository = filepath.Join(tempDir, "repository")
		if err := errors.Join(os.Mkdir(p.repository, 0o700), p.setRepositoryMode(sharedDirMode)); err != nil {
			return nil, err
		}
	}
	if p.binary == "" {
		p.binary = filepath.Join(tempDir, "pgctl")
		build := exec.CommandContext(ctx, "go", "build", "-o", p.binary, "github.com/pgctl/pgctl/cmd/pgctl")
		build.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("go build: %w: %s", err, out)
		}
	}

	if _, err := p.pgctl(ctx, "", "dev", "up", "--no-backups", "--hosts", strconv.Itoa(o.hosts)); err != nil {
		return nil, errors.Join(err, p.stop(ctx, o.keep))
	}
	return p, nil
}

// sharedDirMode lets the OS user of every cluster create its directory.
const sharedDirMode = 0o777 | os.ModeSticky

func (p *playground) setRepositoryMode(mode os.FileMode) error {
	if p.repository == "" {
		return nil
	}
	return os.Chmod(p.repository, mode)
}

// stop shuts down the playground and, unless keep is set, removes it.
func (p *playground) stop(ctx context.Context, keep bool) error {
	if keep {
		_, err := p.pgctl(ctx, "", "dev", "down")
		fmt.Println("kept:", p.dir)
		return err
	}
	_, err := p.pgctl(ctx, "", "dev", "down", "--purge")
	return errors.Join(err, os.RemoveAll(p.tempDir))
}

// pgctl runs pgctl with input on stdin and returns its combined output.
func (p *playground) pgctl(ctx context.Context, input string, args ...string) (string, error) {
	c := exec.CommandContext(ctx, p.binary, args...)
	c.Env = p.env
	c.Stdin = strings.NewReader(input)
	out, err := c.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("pgctl %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// getJSON runs a pgctl command with -o json, retrying until its output decodes into answer.
func (p *playground) getJSON(ctx context.Context, answer any, args ...string) error {
	return harness.Poll(ctx, waitTimeout, strings.Join(args, " "), func(context.Context) error {
		out, err := p.pgctl(ctx, "", append(args, "-o", "json")...)
		if harness.DecodeOutput([]byte(out), answer) == nil { // pgctl status exits non-zero for an unhealthy cluster
			return nil
		}
		return errors.Join(err, fmt.Errorf("pgctl %v printed %q", args, out))
	})
}

func (p *playground) observe(ctx context.Context) (topology, error) {
	var detail api.ClusterDetail
	if err := p.getJSON(ctx, &detail, "show", p.cluster); err != nil || detail.Leadership == nil {
		return topology{}, errors.Join(err, errors.New("the cluster has no primary"))
	}

	s := topology{epoch: detail.Leadership.Epoch, history: detail.Leadership.History, instances: map[string]string{}}
	for _, i := range detail.Instances {
		s.instances[i.Host] = i.Name
	}
	s.primary, s.host = harness.Primary(detail)
	return s, nil
}

// ensureHealthy waits until the cluster is healthy, creating it if needed. If fresh is set, it first deletes
// the current cluster, because earlier faults affect how pgctl handles later ones.
func (p *playground) ensureHealthy(ctx context.Context, fresh bool) error {
	if fresh && p.cluster != "" {
		_, err := p.pgctl(ctx, "", "delete", p.cluster, "--confirm", p.cluster, "--keep", "1s", "--wait=false")
		if err != nil {
			return err
		}
		p.cluster = ""
	}
	if p.cluster == "" {
		if err := p.createCluster(ctx); err != nil {
			return err
		}
	}

	return harness.Poll(ctx, waitTimeout, "the cluster to become healthy", func(context.Context) error {
		var status api.StatusResponse
		var detail api.ClusterDetail
		err := errors.Join(p.getJSON(ctx, &status, "status", p.cluster), p.getJSON(ctx, &detail, "show", p.cluster))
		if err != nil {
			return err
		}

		l := detail.Leadership
		if l == nil || !status.Settled() || len(l.Rule.Standbys) != 2 || l.NextRule != nil {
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
func (p *playground) createCluster(ctx context.Context) error {
	p.created++
	p.cluster = fmt.Sprintf("gaps%d", p.created)
	p.crashed = false
	manifest := fmt.Sprintf(manifestTemplate, p.cluster, user)
	if p.repository != "" {
		manifest += "  pgctl: {backup: {repository: " + p.repository + "}}\n"
	}
	return harness.Poll(ctx, waitTimeout, "apply", func(context.Context) error {
		_, err := p.pgctl(ctx, manifest, "apply", "-f", "-", "--yes", "--timeout", waitTimeout.String())
		return err
	})
}

// waitForNewEpoch waits until a primary accepts writes in a later epoch than before.
func (p *playground) waitForNewEpoch(ctx context.Context, before topology) error {
	return harness.Poll(ctx, waitTimeout, "a primary in a new epoch", func(context.Context) error {
		now, err := p.observe(ctx)
		if err != nil {
			return err
		}
		if now.epoch == before.epoch || now.primary == "" || now.history[len(now.history)-1].Durations.Opening == 0 {
			return fmt.Errorf("epoch %d", now.epoch)
		}
		return nil
	})
}

// dsn returns the application's multi-host connection string, including the password.
func (p *playground) dsn(ctx context.Context) (string, error) {
	password, err := p.pgctl(ctx, "", "role", "password", p.cluster, user)
	if err != nil {
		return "", err
	}
	text, err := p.pgctl(ctx, "", "dsn", p.cluster, "--driver", "pgx")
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
