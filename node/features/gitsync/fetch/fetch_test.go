package fetch

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/pgctl/pgctl/internal/gittest"
	"github.com/pgctl/pgctl/system/process"
)

// allocateEnv makes the child process allocate more memory than it may.
const allocateEnv = "PGCTL_TEST_ALLOCATE"

func TestMain(m *testing.M) {
	if !slices.Equal(os.Args[1:], Command()) {
		os.Exit(m.Run())
	}
	if os.Getenv(allocateEnv) != "" { // other tests run unconfined, because the race detector needs more memory
		if err := confine(); err != nil {
			log.Fatal(err)
		}
		runtime.KeepAlive(make([]byte, 2*maxMemory))
	}
	if !process.ServeChild(context.Background(), "", os.Stdin, os.Stdout, Read) {
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func wantFiles(t *testing.T, request Request, commit string, want ...File) {
	t.Helper()
	got, err := Fetch(t.Context(), request)
	if err != nil || got.Commit != commit || !reflect.DeepEqual(got.Files, want) {
		t.Errorf("%s: got %q, %v\nwant %s %q", request.URL, got, err, commit, want)
	}
}

func wantError(t *testing.T, request Request, want string) {
	t.Helper()
	if _, err := Fetch(t.Context(), request); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got error %v, want %q", request.URL, err, want)
	} else if strings.Contains(err.Error(), "s3cret") {
		t.Errorf("%s: the error has a secret: %v", request.URL, err)
	}
}

// checkHistory follows an empty repository through its life.
func checkHistory(t *testing.T, repository *gittest.Repository, request Request) {
	t.Helper()
	wantError(t, request, "is empty")
	repository.Push(map[string]string{"a.yaml": "old"})
	commit := repository.Push(map[string]string{"a.yaml": "one"})
	wantFiles(t, request, commit, File{Path: "a.yaml", Data: []byte("one")})
	request.Known = commit
	wantFiles(t, request, commit)

	repository.Git("reset", "-q", "--hard", "HEAD~")
	forced := repository.Push(map[string]string{"a.yaml": "two"})
	wantFiles(t, request, forced, File{Path: "a.yaml", Data: []byte("two")})

	request.Branch = "release/1"
	wantError(t, request, `no branch "release/1"`)
	repository.Git("checkout", "-q", "-b", request.Branch)
	commit = repository.Push(map[string]string{"a.yaml": "three"})
	wantFiles(t, request, commit, File{Path: "a.yaml", Data: []byte("three")})
}

func TestLocal(t *testing.T) {
	t.Parallel()
	repository := gittest.New(t)
	checkHistory(t, repository, Request{URL: repository.Bare})
	wantError(t, Request{URL: "file://" + t.TempDir()}, "does not exist")
}

func TestSelectionOfFiles(t *testing.T) {
	t.Parallel()
	repository := gittest.New(t)
	outside := filepath.Join(t.TempDir(), "outside.yaml")
	repository.Push(map[string]string{
		"db/a.yaml": "a", "db/sub/b.JSON": "b", "db/README.md": "no", "db/.github/c.yml": "no", "other.yaml": "no",
		"db/large.yaml": strings.Repeat("#", 1<<20+1),
	})
	err := errors.Join(os.WriteFile(outside, []byte("s3cret"), 0o600),
		os.Symlink(outside, repository.Work+"/db/link.yaml"), os.Symlink(filepath.Dir(outside), repository.Work+"/db/dir"))
	if err != nil {
		t.Fatal(err)
	}
	commit := repository.Push(nil)
	const link = "is a link or a submodule, which pgctl does not follow"
	want := []File{
		{Path: "db/a.yaml", Data: []byte("a")},
		{Path: "db/dir", Problem: link},
		{Path: "db/large.yaml", Problem: "is larger than 1024 KiB"},
		{Path: "db/link.yaml", Problem: link},
		{Path: "db/sub/b.JSON", Data: []byte("b")},
	}
	wantFiles(t, Request{URL: repository.Bare, Path: "db"}, commit, want...)
	for _, path := range []string{"missing", "db/dir", "db/a.yaml"} {
		wantError(t, Request{URL: repository.Bare, Path: path}, "has no directory")
	}
	for i := range want {
		want[i].Path = filepath.Join(repository.Work, want[i].Path)
	}
	if got, err := ReadDir(repository.Work + "/db"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ReadDir: got %q, %v", got, err)
	}

	files := map[string]string{}
	for i := range 9 {
		files[fmt.Sprintf("db/%d.yaml", i)] = strings.Repeat("#", 1<<20)
	}
	repository.Push(files)
	wantError(t, Request{URL: repository.Bare}, "8 MiB")
}

func TestMemoryLimit(t *testing.T) {
	t.Setenv(allocateEnv, "1")
	repository := gittest.New(t)
	repository.Push(nil)
	wantError(t, Request{URL: repository.Bare}, "more than 512 MiB of memory")
}

func TestHTTPS(t *testing.T) {
	t.Parallel()
	repository := gittest.New(t)
	backend := &cgi.Handler{
		Path: must(exec.LookPath("git")), Args: []string{"http-backend"}, Stderr: io.Discard,
		Env: []string{"GIT_PROJECT_ROOT=" + filepath.Dir(repository.Bare), "GIT_HTTP_EXPORT_ALL=1"},
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "git" || password != "s3cret" {
			http.Error(w, "a body with a s3cret", http.StatusUnauthorized)
			return
		}
		body := must(io.ReadAll(r.Body))
		if r.Method == http.MethodPost && !bytes.Contains(body, []byte("multi_ack")) { // a stand-in for Azure DevOps
			http.Error(w, "clients must support multi-ack", http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		backend.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	url := server.URL + "/origin.git"
	password := []byte("s3cret\n")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	request := Request{URL: url, Credentials: map[string][]byte{KeyCA: ca, KeyPassword: password}}

	checkHistory(t, repository, request)
	wantError(t, Request{URL: url, Credentials: map[string][]byte{KeyPassword: password}}, "certificate")
	wantError(t, Request{URL: url, Credentials: map[string][]byte{KeyCA: ca}}, "authentication required")
	wantError(t, Request{URL: server.URL + "/gone.git", Credentials: request.Credentials}, "repository not found")

	repository.Push(map[string]string{"dump.sql": strings.Repeat("0", maxCommitSize+1)})
	request.Branch = "release/1"
	wantError(t, request, "more than 64 MiB of files")
}

func TestSSH(t *testing.T) {
	t.Parallel()
	newKey := func() ed25519.PrivateKey { _, key, _ := ed25519.GenerateKey(rand.Reader); return key }
	signer := func(key any) ssh.Signer { return must(ssh.NewSignerFromKey(key)) }
	user := newKey()
	host := signer(newKey())
	config := &ssh.ServerConfig{PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if !slices.Equal(key.Marshal(), signer(user).PublicKey().Marshal()) {
			return nil, errors.New("unauthorized key")
		}
		return nil, nil
	}}
	config.AddHostKey(host)
	config.AddHostKey(signer(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))) // preferred, but not known
	address := serveSSH(t, config)
	repository := gittest.New(t)
	request := func(user ed25519.PrivateKey, knownAddress string, knownKey ssh.Signer) Request {
		return Request{URL: "ssh://git@" + address + repository.Bare, Credentials: map[string][]byte{
			KeySSHKey:     pem.EncodeToMemory(must(ssh.MarshalPrivateKey(user, ""))),
			KeyKnownHosts: []byte(knownhosts.Line([]string{knownAddress}, knownKey.PublicKey())),
		}}
	}
	checkHistory(t, repository, request(user, address, host))
	wantError(t, request(user, address, signer(newKey())), "the host key is not in git-known-hosts")
	wantError(t, request(user, "other.example.org", host), "the host key is not in git-known-hosts")
	wantError(t, request(newKey(), address, host), "unable to authenticate")
}

// serveSSH runs the commands of clients with a shell until the test ends, and returns its address.
func serveSSH(t *testing.T, config *ssh.ServerConfig) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() {
				defer conn.Close()
				_, channels, requests, err := ssh.NewServerConn(conn, config)
				if err != nil {
					return
				}
				wg.Go(func() { ssh.DiscardRequests(requests) })
				for c := range channels {
					runSession(c, &wg)
				}
			})
		}
	})
	return listener.Addr().String()
}

func runSession(c ssh.NewChannel, wg *sync.WaitGroup) {
	channel, requests, err := c.Accept()
	if err != nil {
		return
	}
	defer channel.Close()
	request := <-requests
	var payload struct{ Command string }
	if request == nil || ssh.Unmarshal(request.Payload, &payload) != nil || request.Reply(true, nil) != nil {
		return
	}
	cmd := exec.Command("sh", "-c", payload.Command)
	cmd.Stdout = channel
	stdin := must(cmd.StdinPipe())
	wg.Go(func() { _, _ = io.Copy(stdin, channel); _ = stdin.Close() })
	_ = cmd.Run()
	_, _ = channel.SendRequest("exit-status", false, make([]byte, 4))
}

func TestCheck(t *testing.T) {
	for url, valid := range map[string]bool{
		"https://example.org/a.git": true, "git@example.org:a/b.git": true, "ssh://git@example.org:2222/a": true,
		"/srv/a.git": true, "file:///srv/a.git": true,
		"": false, "a.git": false, "../a": false, "file://a": false, "FILE:///srv/a": false,
		"http://example.org/a": false, "git://example.org/a": false, "https://s3cret@example.org/a": false,
		"ssh://git:s3cret@example.org/a": false, "https://example.org/a?token=s3cret": false, "https://s3cret\n": false,
	} {
		if _, err := Check(url, ""); valid != (err == nil) || strings.Contains(fmt.Sprint(err), "s3cret") {
			t.Errorf("%q: %v", url, err)
		}
	}
	for _, branch := range []string{"a:b", "a..b", "*", "a b"} {
		if _, err := Check("/srv/a.git", branch); err == nil {
			t.Errorf("branch %q is accepted", branch)
		}
	}
}
