package fleet

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/host"
	"github.com/pgctl/pgctl/provision/pki"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// inspected returns the installer of Up after it has found the named hosts empty. hN has the address 127.77.0.N.
func inspected(reinitialize bool, names ...string) (in *installer, isNew bool) {
	list := &provision.HostList{Installation: "prod"}
	list.Backups.Declined = true
	for _, name := range names {
		list.Hosts = append(list.Hosts, provision.HostEntry{Name: name, Address: "127.77.0." + name[1:]})
	}
	opts := UpOptions{
		Inventory: must(NewInventory(list)), Reinitialize: reinitialize, Passphrase: fixedPassphrase("open"),
	}
	in = &installer{fleet: &fleet{Options: Options{Progress: func(string, ...any) {}}}, opts: opts}
	isNew = must(in.open())
	for _, t := range in.targets {
		t.facts = &host.Facts{}
	}
	return in, isNew
}

// serve answers with a certificate of ca at the address of a host, until the listener is closed.
func serve(ca *pki.CA, address string) net.Listener {
	request := pki.Request{Name: "h", Role: pki.Server, Addresses: []string{address}, Validity: time.Hour}
	certificate, key, _ := must(ca.Issue(request, time.Now())).PEM()
	pair := must(tls.X509KeyPair(certificate, key))
	l := must(tls.Listen("tcp", address+":7432", &tls.Config{Certificates: []tls.Certificate{pair}}))
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.(*tls.Conn).Handshake()
			_ = conn.Close()
		}
	}()
	return l
}

func TestUpAfterTotalLoss(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	lost, isNew := inspected(false, "h1", "h2", "h3", "h4")
	must(lost.saveLocalState(isNew))
	keys := must(os.ReadFile(lost.installation.keyFile()))
	path := must(contexts.DefaultPath())
	expect := func(in *installer, isNew bool, want string) {
		t.Helper()
		err := in.checkFounding(t.Context(), isNew)
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(model.Message(err), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	joining, _ := inspected(false, "h1", "h5", "h6")
	fresh, _ := inspected(true, "h5", "h6", "h7")
	expect(lost, false, "") // the initial servers form the group again
	expect(joining, false, "no server of prod answers")

	survivor := serve(lost.installation.ca, "127.77.0.2")
	expect(joining, false, "")
	expect(fresh, true, "still has hosts at 127.77.0.2:7432")
	_ = survivor.Close()
	defer serve(must(pki.NewCA("another", time.Now())), "127.77.0.2").Close()
	expect(fresh, true, "")

	if current := must(fresh.saveLocalState(true)); !current {
		t.Error("the new context is not the current one")
	}
	aside := must(filepath.Glob(lost.installation.dir + "-lost-*"))[0]
	old := must(contexts.Load(path, filepath.Base(aside), true))
	created := must(contexts.Load(path, "", true))
	if !slices.Equal(must(os.ReadFile(aside+"/keys.age")), keys) || old.CA != aside+"/ca.pem" ||
		old.Addresses[0] != "127.77.0.1:7432" || created.Addresses[0] != "127.77.0.5:7432" {
		t.Errorf("the old keys are not in %s, or the contexts are wrong: %+v, %+v", aside, old, created)
	}
	if again, isNew := inspected(true, "h5", "h6", "h7"); isNew || again.installation.Key != fresh.installation.Key {
		t.Error("repeating an interrupted run has made other keys")
	}
	fresh.opts.Reinitialize = false
	expect(fresh, true, "has a context prod")
}

func TestReinitializeKeepsTheRoot(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	lost, isNew := inspected(false, "h1")
	must(lost.saveLocalState(isNew))
	kit := &repository.Kit{Files: map[string][]byte{"keys.age": must(os.ReadFile(lost.installation.keyFile()))}}

	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for want, opts := range map[string]UpOptions{
		"kept":                 {Kit: kit},
		"new":                  {NewCA: true},
		"lacks the root CA":    {},
		"kit has no keys.age":  {Kit: &repository.Kit{}},
		"incorrect passphrase": {Kit: kit, Passphrase: fixedPassphrase("another")},
	} {
		opts.Reinitialize = true
		if opts.Passphrase == nil {
			opts.Passphrase = fixedPassphrase("open")
		}

		got := "new"
		switch i, _, err := openInstallation("prod", opts, time.Now()); {
		case err != nil:
			got = err.Error()
		case i.Certificate == lost.installation.Certificate || i.SecretKey == lost.installation.SecretKey:
			got = "the lost installation itself"
		case i.Key == lost.installation.Key:
			got = "kept"
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
