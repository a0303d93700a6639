package provision

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/ssh"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/host"
)

// RemoteExecutor is a client of `pgctl host serve`, which runs as root on a remote host. It is not safe for
// concurrent use.
type RemoteExecutor struct {
	session   *ssh.Session
	in        io.WriteCloser
	responses *json.Decoder
	stderr    *bytes.Buffer
}

// cachePathFormat yields the path of an uploaded binary from its SHA-256, relative to the SSH user's home
// directory.
const cachePathFormat = ".cache/pgctl/pgctl-%s"

// Platform returns the host's GOOS/GOARCH, such as "linux/amd64". It fails like Run; an unknown machine keeps the name
// that uname gives it.
func (r *Remote) Platform(ctx context.Context) (string, error) {
	out, err := r.Run(ctx, "uname -sm", nil)
	if err != nil {
		return "", err
	}
	system, machine, _ := strings.Cut(strings.ToLower(strings.TrimSpace(out)), " ")
	names := map[string]string{"x86_64": "amd64", "aarch64": "arm64"}
	return system + "/" + cmp.Or(names[machine], machine), nil
}

// Binary is a pgctl executable to upload to hosts.
type Binary struct {
	Sum        string                 // SHA-256
	compressed func() ([]byte, error) // gzip; computed on first use
}

// NewBinary returns a Binary with the given file content.
func NewBinary(binary []byte) *Binary {
	return &Binary{
		Sum:        host.Sum(binary),
		compressed: sync.OnceValues(func() ([]byte, error) { return compress(binary) }),
	}
}

func compress(binary []byte) ([]byte, error) {
	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestSpeed) // fails only for an invalid level
	_, err := w.Write(binary)
	err = errors.Join(err, w.Close())
	return compressed.Bytes(), err
}

// Upload copies the binary to the host's cache unless it is there and intact. The file is verified and synced before it
// gets its final name, so an interrupted upload is never executed. A failed transfer is CodeUnavailable, and may be
// repeated. A cache from which no program can run is CodeRefused.
func (r *Remote) Upload(ctx context.Context, b *Binary) error {
	path := fmt.Sprintf(cachePathFormat, b.Sum)
	isIntact := fmt.Sprintf(`test -x %[1]s && echo "%[2]s  %[1]s" | sha256sum -c --status`, path, b.Sum)
	if _, err := r.Run(ctx, isIntact, nil); err == nil {
		return nil
	}

	if err := r.checkCacheMount(ctx); err != nil {
		return err
	}

	compressed, err := b.compressed()
	if err != nil {
		return err
	}
	_, err = r.Run(ctx, fmt.Sprintf(`umask 077 && mkdir -p .cache/pgctl && gzip -dc > %[1]s.new && `+
		`echo "%[2]s  %[1]s.new" | sha256sum -c --quiet && chmod 755 %[1]s.new && `+
		`sync %[1]s.new && mv %[1]s.new %[1]s`, path, b.Sum),
		bytes.NewReader(compressed))
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "failed to upload the pgctl binary: %w", err).
			WithHint("check the free space in the SSH user's home directory")
	}
	return nil
}

// RemoveUploads empties the host's cache. A binary that is running continues. It fails like Run.
func (r *Remote) RemoveUploads(ctx context.Context) error {
	_, err := r.Run(ctx, "rm -f "+fmt.Sprintf(cachePathFormat, "*"), nil)
	return err
}

// checkCacheMount refuses a cache on a file system that is mounted with noexec.
func (r *Remote) checkCacheMount(ctx context.Context) error {
	// If this fails, the upload or the start reports what is wrong. Of stacked mounts, the last is in effect.
	out, _ := r.Run(ctx, "umask 077 && mkdir -p .cache/pgctl && findmnt -nr -o OPTIONS,TARGET -T .cache/pgctl | tail -n 1",
		nil)
	options, mount, _ := strings.Cut(strings.TrimSpace(out), " ")
	if !slices.Contains(strings.Split(options, ","), "noexec") {
		return nil
	}

	return model.Errorf(model.CodeRefused, "%s is mounted with noexec, so pgctl cannot run from ~%s/.cache/pgctl",
		mount, r.User).
		WithHint("on that host, run `sudo mount -o remount,bind,exec %s` for the time of this command, or replace that "+
			"directory with a link to one of user %s on a file system without noexec", mount, r.User)
}

// StartExecutor runs `pgctl host serve` as root on r, using sudo if needed. The binary must have been
// uploaded. It returns CodeUnauthorized if sudo refuses the user. That the binary does not run shows only in Execute.
func (d *Dialer) StartExecutor(ctx context.Context, r *Remote, b *Binary) (*RemoteExecutor, error) {
	command, password, err := d.sudoPrefix(ctx, r)
	if err != nil {
		return nil, err
	}
	session, err := r.client.NewSession()
	if err != nil {
		return nil, err
	}

	e := &RemoteExecutor{session: session, stderr: &bytes.Buffer{}}
	session.Stderr = e.stderr
	out, err := session.StdoutPipe()
	if err != nil {
		return nil, errors.Join(err, session.Close())
	}
	e.responses = json.NewDecoder(out)
	e.in, err = session.StdinPipe()
	if err != nil {
		return nil, errors.Join(err, session.Close())
	}

	if err := session.Start(command + fmt.Sprintf(cachePathFormat, b.Sum) + " host serve"); err != nil {
		return nil, errors.Join(err, session.Close())
	}
	if password != "" {
		if _, err := fmt.Fprintln(e.in, password); err != nil {
			return nil, errors.Join(err, session.Close())
		}
	}
	return e, nil
}

// sudoPrefix returns the prefix that runs a command as root and, if sudo needs one, the password to write to
// stdin.
func (d *Dialer) sudoPrefix(ctx context.Context, r *Remote) (command, password string, err error) {
	if r.User == "root" {
		return "", "", nil
	}
	if _, err := r.Run(ctx, "sudo -n true", nil); err == nil {
		return "sudo -n ", "", nil
	}

	for try := range 3 {
		password, err = d.secret("sudo", "sudo password for "+r.User+": ", try > 0)
		if err != nil {
			return "", "", model.Errorf(model.CodeUnauthorized, "%s may not use sudo without a password", r.User).
				WithHint("run this in a terminal, or add `%s ALL=(ALL) NOPASSWD: ALL` to /etc/sudoers.d/%s",
					r.User, r.User)
		}
		if _, err = r.Run(ctx, "sudo -kS -p '' true", strings.NewReader(password+"\n")); err == nil {
			return "sudo -kS -p '' ", password, nil
		}
	}
	return "", "", model.Errorf(model.CodeUnauthorized, "sudo failed for user %s: %w", r.User, err)
}

// Execute sends a request and waits for the response. Canceling ctx closes the session. It returns the host's own
// error, or CodeUnavailable if the session is lost, in which case the request may have taken effect.
func (e *RemoteExecutor) Execute(ctx context.Context, request host.Request) (host.Response, error) {
	stop := context.AfterFunc(ctx, func() { _ = e.session.Close() })
	defer stop()

	var response host.Response
	text, err := json.Marshal(request)
	if err == nil {
		_, err = e.in.Write(append(text, '\n'))
	}
	if err == nil {
		err = e.responses.Decode(&response)
	}

	switch {
	case ctx.Err() != nil:
		return response, ctx.Err()
	case err != nil:
		stderr := stderrTail(e.stderr.String())
		return response, model.Errorf(model.CodeUnavailable, "SSH connection lost: %w %s", err, stderr).
			WithHint("run the command again to resume")
	case response.Error != nil:
		return response, response.Error
	}
	return response, nil
}

// Close closes the remote process's stdin and waits for it to exit. If the process has failed, the error has the end of
// its standard error.
func (e *RemoteExecutor) Close() error {
	err := e.in.Close()
	if wait := e.session.Wait(); wait != nil && err == nil {
		err = fmt.Errorf("%w: %s", wait, stderrTail(e.stderr.String()))
	}
	return err
}
