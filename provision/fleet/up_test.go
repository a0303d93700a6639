package fleet

import (
	"os"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestNewInstallationChoosesItsBackups(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	open := func(backups string, opts UpOptions) (*installer, error) {
		opts.Inventory = must(ParseInventory([]byte(backups + "\nhosts: [{name: h1, address: 127.77.0.1}]")))
		opts.Passphrase = fixedPassphrase("open")
		in := &installer{fleet: &fleet{Options: Options{Progress: func(string, ...any) {}}}, opts: opts}
		_, err := in.open()
		return in, err
	}

	if err := os.MkdirAll(must(installationDir("pgctl")), 0o700); err != nil { // as after a failed inspection
		t.Fatal(err)
	}
	for _, backups := range []string{"", "backups:", "backups: {}"} {
		if _, err := open(backups, UpOptions{}); model.CodeOf(err) != model.CodeInvalid {
			t.Errorf("%q: %v", backups, err)
		}
	}

	must(open("backups: {repository: /backups}", UpOptions{}))
	must(open("", UpOptions{Reinitialize: true, NewCA: true}))
	must(open("", UpOptions{Derived: true}))
	must(must(open("backups: none", UpOptions{})).saveLocalState(true))
	must(open("", UpOptions{})) // it exists
}

func TestRewrittenInventoryStillDeclinesBackups(t *testing.T) {
	inventory := must(ParseInventory([]byte("backups: none\nhosts: [{name: h1, address: 127.77.0.1}]")))
	if err := inventory.normalize(); err != nil || !inventory.List.Backups.Declined || inventory.List.IsSet() {
		t.Errorf("%s: %v", inventory.text, err)
	}
}
