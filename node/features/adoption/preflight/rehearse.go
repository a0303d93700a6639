package preflight

import (
	"path/filepath"

	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/system/userfs"
)

// rehearse tries in the daemon's sandbox what the daemon must do once the member is stopped. The job that has gathered
// the facts runs outside of it.
func (f *facts) rehearse(request jobRequest) error {
	d := &f.Directory
	files := request.User.Files()

	needed := append([]string{d.Path, d.WAL}, f.Server.Tablespaces...)
	if f.Server.isOn("ssl") {
		for _, setting := range []string{"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file"} {
			needed = append(needed, foreign.Resolve(d.Path, f.Server.Current[setting]))
		}
	}
	for _, path := range needed {
		if path != "" && !files.Exists(path) {
			f.Barred = append(f.Barred, path)
		}
	}

	if parent := filepath.Dir(d.Path); files.Exists(d.Path) && userfs.Own.MayCreateIn(parent) != nil {
		f.Barred = append(f.Barred, parent)
	}
	if len(f.Barred) > 0 {
		return nil
	}
	return d.readMounts(request.Pools) // a sandbox has mounts of its own
}
