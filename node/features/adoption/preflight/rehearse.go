package preflight

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/node/service"
	"github.com/pgctl/pgctl/postgres/control"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/system/process"
	"github.com/pgctl/pgctl/system/userfs"
)

// tryPaths looks in the daemon's sandbox for what the daemon needs once the member is stopped. The job that has
// gathered the facts runs outside of it.
func (f *facts) tryPaths(request jobRequest) error {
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

// A rehearsal asks a host to try the planned cluster on its member.
type rehearsal struct {
	Spec   model.ClusterSpec
	Pool   string // of the data on that host
	Member model.Member
	DryRun bool
}

// Rehearse has each member's host try, as the daemon and as PostgreSQL's user, the configuration, the certificate and
// the renames of a planned cluster. It returns why the adoption would fail, and what it could not try. A dry run
// creates nothing, and so renames nothing.
func (s *Examiner) Rehearse(ctx context.Context, r *Result, dryRun bool) (refusals, untried []string) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()

	spec := r.Cluster.Spec
	failures := make([]error, len(r.examined))
	service.Each(r.examined, func(n int, m *member) {
		request := rehearsal{Spec: spec, Pool: m.host.PoolFor(spec.Pool), Member: r.Plan.Owner.Members[n], DryRun: dryRun}
		failures[n] = s.env.Peers.CallIdempotent(ctx, m.host.API, methodRehearse, request, nil)
	})
	for n, err := range failures {
		if err != nil {
			refusals = append(refusals, fmt.Sprintf("the rehearsal on %s has failed: %v", r.examined[n].host.Name, err))
		}
	}

	if dryRun {
		untried = append(untried, "a rename into pgctl's pool; the adoption tries one before it stops anything")
	}
	untried = append(untried, "a start under pgctl; if that fails, the cluster returns to its present owner")
	if spec.ArchiveCommand != "" {
		untried = append(untried, "the archive command; if it works today, the adoption waits until it has taken a file")
	}
	return refusals, untried
}

func (s *Examiner) rehearseHere(ctx context.Context, _ string, r rehearsal) (none struct{}, err error) {
	c := &s.env.Config
	version, _ := (&model.Host{Postgres: s.env.Postgres.Versions()}).Installation(r.Spec.Version)
	pg, err := control.NewHandle(control.Options{
		Name:        "rehearsal",
		Cluster:     "rehearsal",
		Incarnation: "checking",
		Version:     version,
		Data:        cmp.Or(c.Pools[r.Pool].Path, c.DataDir),
		SocketDir:   c.SocketDir,
		OSUser:      c.PostgresUser,
		CheckOnly:   true,
		Processes:   process.Local{},
		Log:         s.env.Log,
	})
	if err != nil {
		return none, err
	}

	failures := pg.CheckParameters(ctx, r.Spec.Parameters)
	failures = append(failures, tryCertificate(pg.Files(), r.Spec.HostTLS), r.tryMove(r.Member.DataDir, pg.Data))
	if pool := r.Spec.WALVolume.Pool; pool != "" {
		failures = append(failures, r.tryWALMove(c.Pools[pool].Path))
	} else if r.Spec.WALDirectory != "" {
		failures = append(failures, r.tryWALMove(r.Spec.WALDirectory))
	}
	if err := errors.Join(failures...); err != nil {
		return none, model.Errorf(model.CodeRefused, "%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	return none, nil
}

// tryCertificate fails if an instance would serve a certificate of pgctl's CA instead.
func tryCertificate(files userfs.Files, tls model.HostTLS) error {
	if tls.Cert == "" {
		return nil
	}

	read := func(path string) ([]byte, error) { return files.ReadFile(files.RealPath(path)) }
	certificate, err := secrets.LoadHostCertificate(read, tls, time.Now())
	if err == nil && time.Until(certificate.NotAfter) < time.Hour {
		err = errors.New("it has expired, or is about to")
	}
	if err != nil {
		return fmt.Errorf("pgctl cannot serve %s: %w; replace it and reload, or remove hostTLS from the manifest",
			tls.Cert, err)
	}
	return nil
}

func (r rehearsal) tryWALMove(root string) error {
	switch {
	case r.Member.WALDir == "":
		return errors.New("its WAL is in the data directory; declare a place for the WAL after the adoption")
	case root == "":
		return errors.New("the WAL cannot be renamed into a pool that is missing, or that enforces sizes")
	}
	return r.tryMove(r.Member.WALDir, root)
}

// tryMove checks that a directory can be renamed into a storage root. Unless it is a dry run, it creates that root, and
// renames an empty directory the same way.
func (r rehearsal) tryMove(dir, root string) error {
	points, err := mountPoints()
	if err != nil {
		return err
	}
	if mount := mountOf(dir, points); mount == dir || mount != mountOf(userfs.Own.RealPath(root), points) {
		return fmt.Errorf("%s cannot be renamed into %s, since it is a mount point or on another mount", dir, root)
	}
	if r.DryRun {
		return nil
	}

	if err := userfs.Own.MkdirWithMode(root, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	name := ".pgctl-rehearsal-" + rand.Text()
	err = userfs.PinRealPath(filepath.Join(filepath.Dir(dir), name), func(from string) error {
		if err := userfs.Own.Mkdir(from); err != nil {
			return err
		}
		if err := userfs.Own.Rename(from, filepath.Join(root, name)); err != nil {
			return errors.Join(err, userfs.Own.Remove(from))
		}
		return userfs.Own.Remove(filepath.Join(root, name))
	})
	if err != nil {
		return fmt.Errorf("the daemon cannot rename a directory from %s into %s: %w", filepath.Dir(dir), root, err)
	}
	return nil
}
