package fleet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/pgctl/pgctl/backup/repository"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/pki"
)

const newCAHint = "pass --new-ca, and give the new root to the clients that verify the server"

// keepsRoot reports whether the installation replaces a lost one, whose database clients are to go on trusting it.
func (o UpOptions) keepsRoot() bool { return o.Reinitialize && !o.NewCA && o.CADir == "" }

// lostKeys returns the keys.age of the lost installation: from the kit if there is one, and otherwise from file.
func lostKeys(kit *repository.Kit, file string) ([]byte, error) {
	if kit != nil {
		sealed := kit.Files[filepath.Base(file)]
		if sealed == nil {
			return nil, model.Errorf(model.CodeRefused, "the kit has no keys.age, so the root CA cannot be kept").
				WithHint("nothing was changed; put that file at %s and leave out --kit-file, or %s", file, newCAHint)
		}
		return sealed, nil
	}

	sealed, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, model.Errorf(model.CodeRefused, "this machine lacks the root CA that database clients trust").
			WithHint("nothing was changed; add --kit-file FILE, or %s", newCAHint)
	}
	return sealed, err
}

// succeedLostRoot returns the successor of the root CA in a keys.age, which has the passphrase of i.
func (i *installation) succeedLostRoot(sealed []byte, now time.Time) (*pki.CA, error) {
	lost := &installation{dir: i.dir, passphrase: i.passphrase}
	if err := lost.decrypt(sealed); err != nil {
		return nil, model.AsError(err).WithHint("give the passphrase of the lost installation's keys, or %s", newCAHint)
	}
	root, err := pki.ParseCA(lost.keyFile(), []byte(lost.Certificate), lost.keyFile(), []byte(lost.Key))
	if err != nil {
		return nil, err
	}

	successor, err := root.Successor(now)
	if err != nil {
		return nil, model.AsError(err).WithHint(newCAHint)
	}
	return successor, nil
}
