package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/backup/relay"
	"github.com/pgctl/pgctl/internal/s3test"
	"github.com/pgctl/pgctl/lab/harness"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
)

// recoveryFault is a fault that the recovery test can draw.
type recoveryFault struct {
	name   string
	weight float64
	// inject is given the host that matters most at the time. It and undo run on any goroutine, so they must not call
	// t.Fatal.
	inject func(r *recoveryRound, host string) (undo func())
}

var hostFaults = []recoveryFault{
	{"the host is killed", 1, (*recoveryRound).killHost},
	{"the daemon is killed", 1, (*recoveryRound).killDaemon},
	{"the Raft leader is killed", 1, func(r *recoveryRound, host string) func() {
		if servers, _ := tryJSON[api.Servers]("system", "raft", "list"); harness.RaftLeader(servers.Servers) != "" {
			host = harness.RaftLeader(servers.Servers)
		}
		return r.killDaemon(host)
	}},
}

// backupSite has the repositories of the recovery test.
type backupSite struct {
	repository func(n int) string // fields of spec.pgctl.backup; n is less than siteRepositories
	mount      string             // the directory that holds the repositories, unless they are in S3
	second     string             // a directory
	faults     []recoveryFault
	files      fileTree
	// fill leaves some bytes free on the disks of hosts. It is nil unless those are small.
	fill func(left int64, hosts ...string) (undo func())
	// afterRestore is nil, or is called as soon as a restore or copy has reported its success.
	afterRestore func(r *recoveryRound)
}

const siteRepositories = 3

func newDirectorySite(t *testing.T) *backupSite {
	mount := archiveDir(t)
	must := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	for n := range siteRepositories {
		must(os.Mkdir(fmt.Sprint(mount, "/", n), 0o777))
		must(os.Chmod(fmt.Sprint(mount, "/", n), 0o777|os.ModeSticky))
	}
	chmod := func(pattern string, during, after os.FileMode) func(*recoveryRound, string) func() {
		return func(*recoveryRound, string) func() {
			dirs, _ := filepath.Glob(mount + pattern) // well formed
			set := func(mode os.FileMode) {
				for _, dir := range dirs {
					_ = os.Chmod(dir, mode) // pgctl removes empty directories
				}
			}
			set(during)
			return func() { set(after) }
		}
	}
	return &backupSite{
		mount:      mount,
		files:      directoryFiles(mount),
		repository: func(n int) string { return fmt.Sprint("repository: ", mount, "/", n) },
		faults: append([]recoveryFault{
			{"the repository is missing", 6, func(*recoveryRound, string) func() {
				must(os.Rename(mount, mount+"-away"))
				return func() { must(os.Rename(mount+"-away", mount)) }
			}},
			{"the repository denies access", 1, chmod("", 0, 0o777)},
			{"the repository takes no more files", 2, chmod("/*/*/*/partial", 0o550, 0o750)},
		}, hostFaults...),
	}
}

// unmount returns the fault that leaves empty directories in place of the repositories that are in use.
func (s *backupSite) unmount(t *testing.T) recoveryFault {
	must := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	return recoveryFault{"the repository is not mounted", 4, func(r *recoveryRound, _ string) func() {
		catalogs, _ := filepath.Glob(s.mount + "/*/" + r.name + "/*/catalog") // the first use of the others is trusted
		must(os.Rename(s.mount, s.mount+"-away"))
		for _, catalog := range catalogs {
			dir := filepath.Join(catalog, "../../..")
			must(os.MkdirAll(dir, 0o755))
			must(os.Chmod(dir, 0o777|os.ModeSticky))
		}

		return func() {
			must(os.RemoveAll(s.mount))
			must(os.Rename(s.mount+"-away", s.mount))
		}
	}}
}

// newCrampedSite is like newDirectorySite, and gives each host a small disk that faults can fill.
func newCrampedSite(t *testing.T) *backupSite {
	fillers := map[string]string{}
	for _, host := range playgroundHosts {
		dir, _ := mountTmpfs(t, host, "data/instances", 1000)
		fillers[host] = filepath.Join(dir, "filler")
		mustRun(t, "dev", "start", host)
	}
	waitForHosts(t)

	fill := func(left int64, hosts ...string) (undo func()) {
		for _, host := range hosts {
			if err := occupy(fillers[host], left); err != nil {
				t.Error(err)
			}
		}
		return func() {
			for _, host := range hosts {
				_ = os.Remove(fillers[host]) // its absence has been reported
			}
		}
	}

	site := newDirectorySite(t)
	site.fill = fill
	site.faults = append(site.faults,
		recoveryFault{"the disk is full", 6, func(_ *recoveryRound, host string) func() { return fill(0, host) }},
		recoveryFault{"all disks are nearly full", 6, func(*recoveryRound, string) func() {
			return fill(60<<20, playgroundHosts...)
		}},
	)
	return site
}

// brokenDownloads is the fault that excuses no failure of a command.
const brokenDownloads = "downloads break off"

func newS3Site(t *testing.T) *backupSite {
	s3 := startFaultyS3(t)
	mustRun(t, "secret", "set", "s3", "--team", "acme",
		"AWS_ACCESS_KEY_ID="+s3test.AccessID, "AWS_SECRET_ACCESS_KEY="+s3test.AccessKey)
	respond := func(method string, f http.HandlerFunc) func(*recoveryRound, string) func() {
		return func(*recoveryRound, string) func() {
			s3.inject(method, "", f)
			return s3.heal
		}
	}
	return &backupSite{
		files: newBucketFiles(t, s3.url),
		repository: func(n int) string {
			return fmt.Sprintf("repository: 's3://%s/%d', endpoint: '%s', region: us-east-1, credentialsSecret: s3",
				s3test.Bucket, n, s3.url)
		},
		faults: append([]recoveryFault{
			{"the repository is missing", 2, respond("", refuse(http.StatusNotFound, "NoSuchBucket"))},
			{"the repository is full", 2, respond("PUT", refuse(http.StatusInsufficientStorage, "XMinioStorageFull"))},
			{"the repository hangs", 1, respond("", nil)},
			{"the repository is slow", 2, respond("", func(w http.ResponseWriter, r *http.Request) {
				time.Sleep(500 * time.Millisecond)
				s3.service.ServeHTTP(w, r)
			})},
			{brokenDownloads, 4, respond("GET", s3.breakBodies(5, nil))},
			{"downloads stall", 2, respond("GET", s3.breakBodies(3, func() {
				if f := s3.fault.Load(); f != nil {
					<-f.ended
				}
			}))},
			{"the relay is killed", 2, (*recoveryRound).killRelay},
			{"the repository has an outage", 3, respond("", refuse(http.StatusServiceUnavailable, "SlowDown"))},
			{"the repository resets connections", 2, respond("", func(http.ResponseWriter, *http.Request) {
				panic(http.ErrAbortHandler)
			})},
			{"the repository loses its replies", 2, respond("PUT", func(_ http.ResponseWriter, r *http.Request) {
				s3.service.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			})},
		}, hostFaults...),
	}
}

// refuse answers with an error of S3.
func refuse(status int, code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>injected</Message></Error>")
	}
}

func (r *recoveryRound) dev(command, host string) {
	if out, err := runCLI("", "dev", command, host); err != nil {
		r.logf("pgctl dev %s %s: %v: %s", command, host, err, out) // a crash can meet a fault on the same host
	}
}

func (r *recoveryRound) killHost(host string) (undo func()) {
	r.dev("kill", host)
	return func() { r.dev("start", host) }
}

// killRelay leaves it to the daemon to start another.
func (r *recoveryRound) killRelay(host string) (undo func()) {
	cfg, err := config.Load(filepath.Join(testbed.dir, host, "pgctl.toml"))
	if err == nil {
		err = relay.Place{Socket: cfg.RelaySocket()}.Stop(r.t.Context())
	}
	if err != nil {
		r.logf("killing the relay of %s: %v", host, err)
	}
	return func() {}
}

func (r *recoveryRound) killDaemon(host string) (undo func()) {
	all, _ := tryJSON[[]processes]("dev", "status") // it reads only files
	for _, p := range all {
		if p.Name == host && p.Daemon > 1 {
			_ = syscall.Kill(p.Daemon, syscall.SIGKILL) // it may have exited
			for alive(p.Daemon) {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	return func() { r.dev("start", host) }
}

func (r *recoveryRound) primaryHost() string {
	if r.released.Host != "" {
		return r.released.Host
	}
	if _, host := primaryOf(r.t, r.name); host != "" {
		return host
	}
	return playgroundHosts[0]
}

// inject starts a fault, unless one is in effect.
func (r *recoveryRound) inject(name, host string) {
	r.faulting.Lock()
	defer r.faulting.Unlock()
	if r.undo == nil {
		at := slices.IndexFunc(r.site.faults, func(f recoveryFault) bool { return f.name == name })
		r.undo = r.site.faults[at].inject(r, host)
		r.logf("fault: %s (%s)", name, host)
	}
}

func (r *recoveryRound) heal() {
	r.faulting.Lock()
	defer r.faulting.Unlock()
	if r.undo != nil {
		r.undo()
		r.undo = nil
		r.logf("the fault has ended")
	}
}

// arm injects a fault for two seconds once a point of progress is observed, unless r.disarm is called first.
func (r *recoveryRound) arm(fault, point string) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	r.disarm = func() { cancel(); wg.Wait() }
	primary := r.primaryHost()
	wg.Go(func() {
		for harness.Sleep(ctx, 5*time.Millisecond) == nil {
			if path, reached := progressPoints[point](r); reached {
				host := primary
				if rest, ok := strings.CutPrefix(path, testbed.dir+"/"); ok {
					host, _, _ = strings.Cut(rest, "/")
				}
				r.inject(fault, host)
				_ = harness.Sleep(ctx, 2*time.Second) // or until the step ends
				r.heal()
				return
			}
		}
	})
}

// Keys of progressPoints.
const (
	whenRunning   = "it runs"
	whenStopping  = "PostgreSQL stops"
	whenCopying   = "data is copied"
	whenReplaying = "WAL is replayed"
)

// progressPoints tell whether the work of a step has got somewhere. path is a file on the host that does it, or empty.
var progressPoints = map[string]func(*recoveryRound) (path string, reached bool){
	whenRunning: func(r *recoveryRound) (string, bool) {
		time.Sleep(harness.PollInterval)
		all, _ := tryJSON[[]model.Operation]("operation", "list") // it is called again
		return "", slices.ContainsFunc(all, func(op model.Operation) bool {
			return op.Kind == r.kind && op.Phase == model.OpRunning
		})
	},
	whenStopping: func(r *recoveryRound) (string, bool) {
		for _, path := range r.glob("/*/pgdata/postmaster.pid") {
			if text, _ := os.ReadFile(path); strings.Contains(string(text), "stopping") {
				return path, true
			}
		}
		return "", false
	},
	whenCopying: func(r *recoveryRound) (string, bool) { return r.scratchFile("base", 1) },
	whenReplaying: func(r *recoveryRound) (string, bool) { // with some WAL beyond that of the backup
		if path, ok := r.scratchFile("pg_wal/0*", 3); ok {
			return path, true
		}
		return r.scratchFile("pg_wal/RECOVERYXLOG", 1)
	},
}

// scratchFile returns a match of pattern in a data directory that is being built, if there are at least n.
func (r *recoveryRound) scratchFile(pattern string, n int) (path string, ok bool) {
	found := append(r.glob("/*/pgdata.new/"+pattern), r.glob("/*/scratch/pgdata/"+pattern)...)
	if len(found) < n {
		return "", false
	}
	return found[0], true
}
