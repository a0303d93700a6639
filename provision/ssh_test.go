package provision_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
)

// fakePrompter gives scripted answers. The zero value behaves like a non-interactive session.
type fakePrompter struct {
	secrets []string
	yes     bool
	asked   []string
}

func (a *fakePrompter) Secret(question string) (string, error) {
	a.asked = append(a.asked, question)
	if len(a.secrets) == 0 {
		return "", errors.New("not interactive")
	}
	next := a.secrets[0]
	a.secrets = a.secrets[1:]
	return next, nil
}

func (a *fakePrompter) Confirm(question string) bool {
	a.asked = append(a.asked, question)
	return a.yes
}

// echo logs in and runs a command.
func echo(t *testing.T, d *provision.Dialer, r provision.Route) error {
	t.Helper()
	remote, err := d.Dial(t.Context(), r)
	if err != nil {
		return err
	}
	out, err := remote.Run(t.Context(), "read line; echo $line", strings.NewReader("hello\n"))
	if err == nil && out != "hello\n" {
		t.Errorf("output = %q", out)
	}
	return errors.Join(err, remote.Close())
}

func TestHostKeys(t *testing.T) {
	dir, key := newSSHDir(t, "")
	s := startSSHD(t, dir, key)
	other := startSSHD(t, dir, key)
	unattended := &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{}}
	if err := echo(t, unattended, s.route); model.CodeOf(err) != model.CodeRefused ||
		!strings.Contains(err.Error(), ssh.FingerprintSHA256(s.key.PublicKey())) {
		t.Errorf("a new key is not refused with its fingerprint: %v", err)
	}
	given := &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{},
		Fingerprints: []string{ssh.FingerprintSHA256(s.key.PublicKey())},
	}
	if err := echo(t, given, s.route); err != nil {
		t.Errorf("key listed in Fingerprints: %v", err)
	}
	if err := echo(t, unattended, s.route); err != nil {
		t.Errorf("key recorded in known_hosts: %v", err)
	}
	asked := &fakePrompter{yes: true}
	if err := echo(t, &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: asked,
	}, other.route); err != nil || len(asked.asked) != 1 {
		t.Errorf("key confirmed by the user: %v, prompts %q", err, asked.asked)
	}
	known := filepath.Join(dir, "known")
	text, err := os.ReadFile(known)
	if err != nil {
		t.Fatal(err)
	}
	first, _, _ := strings.Cut(string(text), " ")
	line := first + " " + string(ssh.MarshalAuthorizedKey(other.key.PublicKey()))
	if err := os.WriteFile(known, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	err = echo(t, &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{yes: true}, Fingerprints: given.Fingerprints,
	}, s.route)
	if model.CodeOf(err) != model.CodeRefused || !strings.Contains(err.Error(), "has changed") {
		t.Errorf("a changed key must always be refused: %v", err)
	}
}

func TestHostKeyMovesWithItsHost(t *testing.T) {
	dir, key := newSSHDir(t, "")
	moved := startSSHD(t, dir, key)
	stranger := startSSHD(t, dir, key)
	former := moved.route
	former.Port = 1
	line := fmt.Sprintf("[%s]:1 %s", former.Address, ssh.MarshalAuthorizedKey(moved.key.PublicKey()))
	if err := os.WriteFile(filepath.Join(dir, "known"), []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}

	d := &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{}}
	if _, err := d.DialMoved(t.Context(), stranger.route, former); model.CodeOf(err) != model.CodeRefused {
		t.Errorf("another key at the new address: %v", err)
	}
	remote, err := d.DialMoved(t.Context(), moved.route, former)
	if err != nil {
		t.Fatalf("the known key at the new address: %v", err)
	}
	if err := errors.Join(remote.Close(), echo(t, d, moved.route)); err != nil {
		t.Errorf("the key was not recorded for the new address: %v", err)
	}
}

func TestPasswords(t *testing.T) {
	dir, _ := newSSHDir(t, "")
	_, stranger := newSSHDir(t, "")
	s := startSSHD(t, dir, stranger)
	trust := []string{ssh.FingerprintSHA256(s.key.PublicKey())}
	if err := echo(t, &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{}, Fingerprints: trust,
	}, s.route); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("unauthorized key: %v", err)
	}
	typing := &fakePrompter{secrets: []string{"wrong", password}}
	d := &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: typing, AskPassword: true}
	for range 2 { // the second login uses the cached password
		if err := echo(t, d, s.route); err != nil {
			t.Errorf("the right password: %v", err)
		}
	}
	if len(typing.asked) != 2 {
		t.Errorf("asked %q", typing.asked)
	}
	wrong := &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"),
		Prompter:   &fakePrompter{secrets: []string{"a", "b", "c", "d", "e"}}, AskPassword: true,
	}
	if err := echo(t, wrong, s.route); model.CodeOf(err) != model.CodeUnauthorized {
		t.Errorf("wrong passwords: %v", err)
	}
}

func TestPassphrase(t *testing.T) {
	dir, key := newSSHDir(t, "open")
	s := startSSHD(t, dir, key)
	d := &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{secrets: []string{"open"}},
		Fingerprints: []string{ssh.FingerprintSHA256(s.key.PublicKey())},
	}
	if err := echo(t, d, s.route); err != nil {
		t.Error(err)
	}
}

func TestJump(t *testing.T) {
	dir, key := newSSHDir(t, "")
	bastion := startSSHD(t, dir, key)
	s := startSSHD(t, dir, key)
	prompter := &fakePrompter{yes: true}
	s.route.Jump = fmt.Sprintf("root@127.0.0.1:%d", bastion.route.Port)
	if err := echo(t, &provision.Dialer{
		ConfigFile: filepath.Join(dir, "config"), Prompter: prompter,
	}, s.route); err != nil {
		t.Error(err)
	}
	if len(prompter.asked) != 2 {
		t.Errorf("want a prompt for each of two unknown hosts, got %q", prompter.asked)
	}
	s.route.Jump = "root@127.0.0.1:1"
	err := echo(t, &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: prompter}, s.route)
	if model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "jump host") {
		t.Errorf("unreachable jump host: %v", err)
	}
}

func TestJumpLoop(t *testing.T) {
	config := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(config, []byte("Host *\n  ProxyJump 127.0.0.2\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	err := echo(t, &provision.Dialer{ConfigFile: config}, provision.Route{Address: "127.0.0.1"})
	if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "loop") {
		t.Errorf("got %v, want an error about the loop", err)
	}
}

// An upload is atomic and is skipped if the binary is cached.
func TestUpload(t *testing.T) {
	dir, key := newSSHDir(t, "")
	s := startSSHD(t, dir, key)
	d := &provision.Dialer{ConfigFile: filepath.Join(dir, "config"), Prompter: &fakePrompter{yes: true}}
	remote, err := d.Dial(t.Context(), s.route)
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()
	binary := provision.NewBinary([]byte("#!/bin/sh\necho '{\"unreachable\":{\"tcp a\":\"b\"}}'; cat >/dev/null\n"))
	broken := *binary
	broken.Sum = strings.Repeat("0", 64)
	if err := remote.Upload(t.Context(), &broken); err == nil {
		t.Error("a binary with the wrong checksum was accepted")
	}
	for range 2 {
		if err := remote.Upload(t.Context(), binary); err != nil {
			t.Fatal(err)
		}
	}
	found, err := filepath.Glob(filepath.Join(s.home, ".cache/pgctl/pgctl-*"))
	if err != nil || len(found) != 2 || !strings.HasSuffix(found[0], ".new") {
		t.Fatalf("%q, %v", found, err)
	}

	if err := os.Truncate(found[1], 0); err != nil {
		t.Fatal(err)
	}
	if err := remote.Upload(t.Context(), binary); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(found[1]); err != nil || info.Size() == 0 {
		t.Errorf("a damaged binary stayed in the cache: %v", err)
	}
}
