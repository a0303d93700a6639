package control_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/internal/eventually"
	"github.com/pgctl/pgctl/internal/testport"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/pgtest"
	"github.com/pgctl/pgctl/system/process"
)

const password = `p:a\ss 'word`

// cluster creates instances that share a directory and a CA.
type cluster struct {
	t       *testing.T
	ctx     context.Context
	version model.PostgresVersion
	dir     string
	secrets control.Secrets
}

func newCluster(t *testing.T, version model.PostgresVersion) *cluster {
	t.Helper()
	dir := pgtest.TempDir(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return &cluster{t: t, ctx: ctx, version: version, dir: dir, secrets: certificates(t)}
}

func certificates(t *testing.T) control.Secrets {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "pgctl test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return control.Secrets{
		Passwords: control.Passwords{Current: password}, Cert: cert, CA: cert,
		Key: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}),
	}
}

// node is an instance with its desired settings.
type node struct {
	*control.Instance
	c    *cluster
	conf config.Settings
}

func (c *cluster) options(n int) control.Options {
	return control.Options{
		Data: c.dir, Name: fmt.Sprintf("shop-%d", n), Cluster: "shop",
		Incarnation: model.Incarnation(fmt.Sprintf("inst000%d", n)),
		Version:     c.version, SocketDir: filepath.Join(c.dir, fmt.Sprint(n)), Port: testport.Reserve(c.t),
		Processes: process.Local{}, Log: slog.New(slog.DiscardHandler),
	}
}

func (c *cluster) node(n int) *node {
	c.t.Helper()
	o := c.options(n)
	i, err := control.New(o)
	if err != nil {
		c.t.Fatal(err)
	}
	me, err := user.Current()
	if err != nil {
		c.t.Fatal(err)
	}
	if _, err := i.WriteSecrets(c.secrets); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		_ = i.Close()
		if err := i.KillAll(context.Background()); err != nil {
			c.t.Error(err)
		}
		if c.t.Failed() {
			text, _ := os.ReadFile(i.ServerLog())
			c.t.Logf("%s:\n%s", i.Name, text)
		}
	})
	return &node{Instance: i, c: c, conf: config.Settings{
		Major: c.version.Major, Instance: o.Name, Listen: "127.0.0.1", Port: o.Port, SocketDir: o.SocketDir,
		TLS: i.TLS(), SyncNames: config.BlockCommits, Members: []string{"127.0.0.1"}, DaemonUser: me.Username,
		Parameters: map[string]string{"shared_buffers": "16MB", "max_connections": "30"},
	}}
}

func (n *node) must(err error) {
	n.c.t.Helper()
	if err != nil {
		n.c.t.Fatalf("%s: %v", n.Name, err)
	}
}

func (n *node) files() config.Files {
	n.c.t.Helper()
	f, err := config.Render(n.conf)
	n.must(err)
	return f
}

// apply installs the settings and, if the instance is running, waits until they are loaded.
func (n *node) apply() {
	n.c.t.Helper()
	f := n.files()
	_, err := n.WriteFiles(n.c.ctx, f)
	n.must(err)
	if o, _ := n.Observe(n.c.ctx); o.PID == 0 {
		return
	}
	n.must(n.Reload(n.c.ctx))
	n.until("load its configuration", func(o control.Observation) bool { return o.ConfigChecksum == f.Checksum() })
}

// until polls Observe until the condition holds.
func (n *node) until(what string, holds func(control.Observation) bool) control.Observation {
	n.c.t.Helper()
	var o control.Observation
	eventually.NoError(n.c.t, n.Name+" to "+what, func() (err error) {
		o, err = n.Observe(n.c.ctx)
		if err == nil && !holds(o) {
			return fmt.Errorf("%+v", o)
		}
		return err
	})
	return o
}

func running(o control.Observation) bool { return o.State == control.Running }

func (n *node) start() control.Observation {
	n.c.t.Helper()
	n.must(n.Start(n.c.ctx))
	o := n.until("accept connections", running)
	if o.StartedExternally {
		n.c.t.Errorf("%s is reported as started externally", n.Name)
	}
	return o
}

// startPrimary initializes and starts n as a closed, asynchronous primary.
func (c *cluster) startPrimary(n *node) {
	c.t.Helper()
	pgtest.Init(c.t, n.Instance, nil)
	n.conf.SyncNames = ""
	n.apply()
	n.start()
	_, err := n.EnsureAccess(c.ctx, password)
	n.must(err)
}

// follow makes n stream from primary under its member name.
func (n *node) follow(primary *node, e model.Epoch) {
	n.conf.PrimaryConninfo = config.Conninfo(n.Upstream("127.0.0.1", primary.Port, n.Incarnation.MemberName(e)))
	n.conf.PrimarySlot = n.Incarnation.Slot()
	n.apply()
}

// standby clones primary and waits until the clone is streaming.
func (c *cluster) standby(number int, primary *node, e model.Epoch) *node {
	c.t.Helper()
	n := c.node(number)
	primary.must(primary.EnsureSlots(c.ctx, []model.Incarnation{n.Incarnation}))
	var done, total int64
	from := n.Upstream("127.0.0.1", primary.Port, "")
	n.must(n.BaseBackup(c.ctx, from, n.Incarnation.Slot(), func(d, t int64) {
		done = d
		total = t
	}))
	if done == 0 || total == 0 {
		c.t.Errorf("progress of the base backup: %d of %d bytes", done, total)
	}
	n.follow(primary, e)
	n.start()
	n.until("stream", func(o control.Observation) bool { return o.Receiver != nil && o.Receiver.Status == "streaming" })
	return n
}

// sql runs a statement as the agent with synchronous_commit on.
func (n *node) sql(ctx context.Context, statement string) error {
	conn, err := n.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer conn.Close(context.Background())
	_, err = conn.Exec(ctx, statement)
	return err
}

func (n *node) queryInt(query string) (number int) {
	n.c.t.Helper()
	conn, err := n.Connect(n.c.ctx, "postgres")
	n.must(err)
	defer conn.Close(n.c.ctx)
	n.must(conn.QueryRow(n.c.ctx, query).Scan(&number))
	return number
}

// connect opens a session over TLS as a user.
func (n *node) connect(user, pass string) (*pgx.Conn, error) {
	return pgx.Connect(n.c.ctx, fmt.Sprintf("host=127.0.0.1 port=%d user='%s' password='%s' dbname=postgres "+
		"sslmode=require connect_timeout=5", n.Port, user, strings.ReplaceAll(pass, `'`, `\'`)))
}

func (n *node) tryLogin(user, pass string) error {
	conn, err := n.connect(user, pass)
	if err != nil {
		return err
	}
	return conn.Close(n.c.ctx)
}
