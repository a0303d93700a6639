package provision_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/provision"
)

// sshd is a minimal SSH server that runs commands in a temporary directory and forwards connections.
type sshd struct {
	key   ssh.Signer
	route provision.Route
	home  string
	used  sync.WaitGroup
}

const password = "correct horse"

// newSSHDir creates a directory with a private key and an SSH configuration.
func newSSHDir(t *testing.T, passphrase string) (dir string, public ssh.PublicKey) {
	t.Helper()
	dir = t.TempDir()
	t.Setenv("SSH_AUTH_SOCK", "")
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(private, "")
	if passphrase != "" {
		block, err = ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte(passphrase))
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "key"), pem.EncodeToMemory(block), 0o600)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "config"),
			[]byte("Host *\n  UserKnownHostsFile "+filepath.Join(dir, "known")+"\n"), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, signer(t, private).PublicKey()
}

func signer(t *testing.T, private ed25519.PrivateKey) ssh.Signer {
	t.Helper()
	s, err := ssh.NewSignerFromKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// startSSHD starts a server that accepts one key, or the password. It also has the certificates of its own key that
// certifiers issue.
func startSSHD(t *testing.T, dir string, let ssh.PublicKey, certifiers ...func(ssh.PublicKey) *ssh.Certificate) *sshd {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &sshd{key: signer(t, private), home: t.TempDir()}
	s.route = provision.Route{
		Address: "127.0.0.1", User: "root", Port: listener.Addr().(*net.TCPAddr).Port, Key: filepath.Join(dir, "key"),
	}
	config := admitting(let)
	config.AddHostKey(s.key)
	for _, certify := range certifiers {
		certified, err := ssh.NewCertSigner(certify(s.key.PublicKey()), s.key)
		if err != nil {
			t.Fatal(err)
		}
		config.AddHostKey(certified)
	}
	s.used.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			s.used.Go(func() { s.handleConn(conn, config) })
		}
	})
	t.Cleanup(func() { _ = listener.Close(); s.used.Wait() })
	return s
}

func admitting(let ssh.PublicKey) *ssh.ServerConfig {
	return &ssh.ServerConfig{
		PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			if string(key.Marshal()) != string(let.Marshal()) {
				return nil, errors.New("unauthorized key")
			}
			return nil, nil
		},
		PasswordCallback: func(_ ssh.ConnMetadata, given []byte) (*ssh.Permissions, error) {
			if string(given) != password {
				return nil, errors.New("wrong")
			}
			return nil, nil
		},
	}
}

func (s *sshd) handleConn(conn net.Conn, config *ssh.ServerConfig) {
	defer conn.Close()
	_, channels, requests, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	s.used.Go(func() { ssh.DiscardRequests(requests) })
	for c := range channels {
		s.used.Go(func() {
			if c.ChannelType() == "direct-tcpip" {
				forward(c)
			} else {
				s.session(c)
			}
		})
	}
}

// forward handles a direct-tcpip channel.
func forward(c ssh.NewChannel) {
	var to struct {
		Host  string
		Port  uint32
		From  string
		Other uint32
	}
	if err := ssh.Unmarshal(c.ExtraData(), &to); err != nil {
		return
	}
	conn, err := net.Dial("tcp", net.JoinHostPort(to.Host, strconv.Itoa(int(to.Port))))
	if err != nil {
		_ = c.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	channel, requests, err := c.Accept()
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	var both sync.WaitGroup
	both.Go(func() { _, _ = io.Copy(conn, channel); _ = conn.Close() })
	both.Go(func() { _, _ = io.Copy(channel, conn); _ = channel.Close() })
	both.Wait()
}

func (s *sshd) session(c ssh.NewChannel) {
	channel, requests, err := c.Accept()
	if err != nil {
		return
	}
	defer channel.Close()
	for r := range requests {
		var line struct{ Command string }
		if r.Type != "exec" || ssh.Unmarshal(r.Payload, &line) != nil {
			_ = r.Reply(false, nil)
			continue
		}
		_ = r.Reply(true, nil)
		command := exec.Command("sh", "-c", line.Command)
		command.Dir = s.home
		command.Stdout = channel
		command.Stderr = channel.Stderr()
		in, err := command.StdinPipe()
		if err == nil {
			err = command.Start()
		}
		if err != nil {
			return
		}
		go func() { _, _ = io.Copy(in, channel); _ = in.Close() }() // ends with the channel
		status := struct{ Code uint32 }{}
		if command.Wait() != nil {
			status.Code = 1
		}
		_, _ = channel.SendRequest("exit-status", false, ssh.Marshal(&status))
		return
	}
}
