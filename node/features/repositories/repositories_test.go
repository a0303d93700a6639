package repositories_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup"
	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/apitest"
	"github.com/pgctl/pgctl/node/feature"
	"github.com/pgctl/pgctl/node/features/backups"
	"github.com/pgctl/pgctl/node/features/repositories"
	"github.com/pgctl/pgctl/node/health/healthtest"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/server"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/raftstore/fsm"
	"github.com/pgctl/pgctl/system/process"
)

// TestMain lets the test binary be the child that writes a marker.
func TestMain(m *testing.M) {
	if len(os.Args) < 3 || os.Args[1] != process.JobsCommand {
		os.Exit(m.Run())
	}
	for _, h := range backup.Handlers() {
		if h.Name == os.Args[2] && h.Serve(context.Background(), "", os.Stdin, os.Stdout) {
			os.Exit(0)
		}
	}
	os.Exit(1)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// story follows the repository of the cluster shop, whose primary is on db1.
type story struct {
	*apitest.Backend
	t                *testing.T
	dir              string
	primary, standby feature.Feature
	instances        map[string]*control.Handle // by host
}

func newStory(t *testing.T) *story {
	s := &story{Backend: apitest.New(t), t: t, dir: filepath.Join(t.TempDir(), "backups")}
	s.instances = map[string]*control.Handle{}
	s.createDirectory()
	c, _ := s.Store.State().Cluster("shop")
	c.Spec.Backup.Repository.URL = s.dir
	s.Commit(fsm.PutCluster{Cluster: c})

	ca := apitest.NewCA(t, t.TempDir())
	s.primary = s.startHost(ca, "db1")
	s.standby = s.startHost(ca, "db2")
	return s
}

func (s *story) createDirectory() {
	must(s.t, os.Mkdir(s.dir, 0o700))
	must(s.t, os.Chmod(s.dir, os.ModeSticky|0o777))
}

func (s *story) startHost(ca *apitest.CA, name string) feature.Feature {
	env := feature.Env{
		Config:   config.Daemon{Name: name},
		Log:      slog.New(slog.NewTextHandler(s.t.Output(), nil)),
		Store:    s.Store,
		Secrets:  &secrets.Reader{IsServer: true, Store: s.Store},
		Peers:    ca.PeerClient(s.t, name),
		Postgres: feature.Postgres{Credential: func(model.OSUser) (own *syscall.Credential, _ error) { return own, nil }},
	}
	markers := backups.NewMarkers(env)
	f := repositories.New(env, markers)
	writer := &backups.Agent{
		Host: name, Store: env.Store, Secrets: env.Secrets, Markers: markers,
		Locate: func(model.Instance, model.Cluster) (*control.Handle, error) { return s.instances[name], nil },
	}
	s.createInstance(name)
	f.HostControllers = append(f.HostControllers, writer.AccessController())

	host, _ := s.Store.State().Host(name)
	host.API = ca.ServePeer(s.t, f.Methods)
	s.Commit(fsm.PutHost{Host: host})
	return f
}

func (s *story) createInstance(host string) {
	pg, err := control.NewHandle(control.Options{Data: s.t.TempDir(), Name: "shop-0", Incarnation: "shopaaa0"})
	must(s.t, err)
	must(s.t, os.MkdirAll(pg.Dir(), 0o700))
	must(s.t, os.WriteFile(pg.Passfile(), nil, 0o600))
	s.instances[host] = pg
}

// write stores a file as archive_command does, with the access that the instance on a host has been given.
func (s *story) write(host string) error {
	r, err := repository.OpenFile(s.instances[host].RepositoryFile(model.FirstRepository), "shop/1")
	must(s.t, err)
	return r.Put(rand.Text(), strings.NewReader("WAL"))
}

// reconcile runs each key of the controllers once.
func (s *story) reconcile(controllers []service.Controller) {
	for _, c := range controllers {
		for key := range c.Keys(s.Store.State()) {
			_, err := c.New(key)(s.t.Context())
			must(s.t, err)
		}
	}
}

func (s *story) id() string {
	return s.Store.State().RepositoryIdentity(model.RepositoryLocation{URL: s.dir}).ID
}

func (s *story) expectFault(want model.RepositoryFault) {
	s.t.Helper()
	s.reconcile(s.primary.HostControllers)

	var details model.InstanceDetails
	s.primary.Details[0](model.Instance{Cluster: "shop"}, true, &details)
	if details.RepositoryFault != want {
		s.t.Fatalf("the fault is %q, want %q", details.RepositoryFault, want)
	}
}

func (s *story) accept(url, host string, wantStatus int) {
	s.t.Helper()
	options := s.Options()
	options.Routes = s.primary.Routes
	body, err := json.Marshal(api.AcceptRepositoryRequest{Location: model.RepositoryLocation{URL: url}, Host: host})
	must(s.t, err)

	if w := apitest.Do(server.New(options), "POST", "/v1/repositories/accept", string(body)); w.Code != wantStatus {
		s.t.Fatalf("got %d %s, want %d", w.Code, w.Body, wantStatus)
	}
}

func TestOnlyTheHostOfAPrimaryMarksANewRepository(t *testing.T) {
	s := newStory(t)
	s.reconcile(s.standby.HostControllers)
	if s.id() != "" {
		t.Fatal("a standby's host, which may not have mounted it, has marked the repository")
	}
	if s.write("db2") == nil {
		t.Error("the standby has written to a repository without a marker")
	}

	s.reconcile(s.primary.HostControllers)
	if s.id() == "" {
		t.Fatal("the repository has no identity")
	}
	s.expectFault("")
}

func TestShareThatIsUnmountedAfterTheFirstWrite(t *testing.T) {
	s := newStory(t)
	s.reconcile(s.primary.HostControllers[1:]) // only the writer runs
	must(t, s.write("db1"))

	must(t, os.Rename(s.dir, s.dir+".unmounted"))
	s.createDirectory()
	s.expectFault(model.RepositoryUnmarked)
	if err := s.write("db1"); !errors.Is(err, model.ErrWrongRepository) {
		t.Errorf("a write to the mount point: %v", err)
	}
}

func TestWriteSaysWhyTheMarkerIsMissing(t *testing.T) {
	s := newStory(t)
	must(t, os.Remove(s.dir))
	s.reconcile(s.primary.HostControllers)

	s.createDirectory()
	err := s.write("db1")
	if err == nil || !strings.Contains(err.Error(), "no such file or directory") || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a write before the marker: %v", err)
	}

	s.reconcile(s.primary.HostControllers)
	must(t, s.write("db1"))
}

func TestWritersAtTheSameTimeLeaveOneMarker(t *testing.T) {
	s := newStory(t)
	markers := backups.NewMarkers(feature.Env{Store: s.Store, Secrets: &secrets.Reader{IsServer: true, Store: s.Store}})
	var writers sync.WaitGroup
	for range 10 {
		writers.Go(func() {
			use := backups.Use{Repository: model.Repository{URL: s.dir}, Owner: model.Installation}
			if err := markers.Identify(t.Context(), use); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()

	files, err := os.ReadDir(s.dir)
	must(t, err)
	if len(files) != 1 || files[0].Name() != "_pgctl-repository-"+s.id() {
		t.Errorf("the repository %s has the files %v", s.id(), files)
	}
}

func TestReplacementCountsOnlyOnceItIsAccepted(t *testing.T) {
	s := newStory(t)
	s.reconcile(s.primary.HostControllers)
	original := s.id()
	s.accept(s.dir, "", http.StatusOK)

	must(t, os.Rename(s.dir, s.dir+".original"))
	s.expectFault(model.RepositoryAbsent)
	s.accept(s.dir, "", http.StatusUnprocessableEntity)

	s.createDirectory()
	s.accept(s.dir, "db9", http.StatusNotFound)
	s.accept(s.dir+".original", "", http.StatusNotFound)
	s.expectFault(model.RepositoryUnmarked)
	if s.id() != original {
		t.Fatal("the identity has changed before a replacement was accepted")
	}

	s.accept(s.dir, "db2", http.StatusOK)
	s.expectFault("")

	// A host that still has the original must not go on writing to it.
	must(t, os.RemoveAll(s.dir))
	must(t, os.Rename(s.dir+".original", s.dir))
	s.expectFault(model.RepositoryUnmarked)
}

func TestOnlyUnusedIdentitiesAreForgotten(t *testing.T) {
	s := newStory(t)
	s.reconcile(s.primary.HostControllers)
	unused := model.RepositoryLocation{URL: "/unused"}
	s.Commit(fsm.SetRepositoryIdentity{Location: unused, ID: "A"})

	s.reconcile(s.primary.LeaderControllers)
	if state := s.Store.State(); s.id() == "" || state.RepositoryIdentity(unused).ID != "" {
		t.Errorf("the identities are %v, want only that of %s", slices.Collect(state.RepositoryIdentities()), s.dir)
	}
}

func TestWhichHostIsReported(t *testing.T) {
	for _, c := range []struct {
		primary, standby model.RepositoryFault
		silent           []int
		want             string
	}{
		{},
		{standby: model.RepositoryAbsent, want: "db2"},
		{standby: model.RepositoryUnmarked, want: "db2"},
		{standby: model.RepositoryUnmarked, silent: []int{2}},
		{primary: model.RepositoryUnmarked, standby: model.RepositoryUnmarked, want: "db1"},
		{primary: model.RepositoryAbsent, standby: model.RepositoryAbsent}, // archiving reports that
	} {
		v := healthtest.Healthy(3, repositories.New(feature.Env{}, nil).Health...)
		v.Cluster.Spec.Backup.Repository.URL = "/backups"
		v.Live[0].RepositoryFault = c.primary
		v.Live[1].RepositoryFault = c.standby
		healthtest.StopHeartbeats(&v, c.silent...)

		got := ""
		for _, p := range healthtest.Status(t, v).Problems {
			if p.Code == repositories.CodeMismatch {
				got += p.Host
			}
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
