package control

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/postgres/pgdata"
	"github.com/pgctl/pgctl/system/userfs"
)

// The methods in this file try what a start or a promotion would do, as far as that leaves the instance untouched. They
// work whether or not PostgreSQL runs. The result says nothing if ctx is done.

// walReceiverLibrary is loaded by each new WAL receiver.
const walReceiverLibrary = "libpqwalreceiver"

// TryPrograms runs the postgres program of the instance's version as its OS user. It needs no data directory.
func (h *Handle) TryPrograms(ctx context.Context) error {
	_, err := h.runTool(ctx, "/", nil, "postgres", "-C", "port", "-D", "/", "--config-file="+os.DevNull)
	return withoutBoilerplate(err)
}

// TryStart fails if PostgreSQL could not be started now. It starts a postmaster on copies of the control file and the
// configuration, up to where that has loaded the libraries and would allocate its memory and its port.
func (h *Handle) TryStart(ctx context.Context) error {
	if err := h.checkDataDirectory(); err != nil {
		return err
	}

	dir, err := h.makeTrialDir()
	if err != nil {
		return err
	}
	defer func() { _ = userfs.Own.RemoveAll(dir) }() // otherwise the next daemon does it
	if err := h.copyStartFiles(dir); err != nil {
		return err
	}

	// PostgreSQL prints a parameter that it computes only after it has done all that; see GUC_RUNTIME_COMPUTED.
	args := []string{"-C", "data_checksums", "-D", dir}
	if h.Replaced { // its configuration names the TLS files by their former paths
		args = append(args, "-c", "ssl=off")
	}
	err = h.runConfined(ctx, dir, "", args...)
	if failed, ok := errors.AsType[*toolError](err); ok && failed.message() != "" {
		return errors.New(strings.ReplaceAll(failed.message(), dir, h.PGData())) // the original needs the repair
	}
	return err
}

// makeTrialDir creates a directory for one call of TryStart, and removes those of daemons that were killed during one.
func (h *Handle) makeTrialDir() (string, error) {
	prefix := filepath.Join(h.Dir(), "start-check-")
	own := fmt.Sprint(prefix, os.Getpid(), "-")

	existing, _ := userfs.Own.Glob(prefix + "*") // the pattern is valid
	for _, dir := range existing {
		if !strings.HasPrefix(dir, own) {
			_ = userfs.Own.RemoveAll(dir) // otherwise the next trial does it
		}
	}

	dir := own + rand.Text()
	return dir, userfs.Own.Mkdir(dir)
}

// checkDataDirectory applies the rules of PostgreSQL's checkDataDir, which a postmaster on a copy cannot.
func (h *Handle) checkDataDirectory() error {
	exists, err := h.Exists("")
	if err != nil {
		return err
	}
	if !exists {
		return fmt.Errorf("%s has no data directory", h.Name)
	}

	info, err := h.Files().Stat(h.PGData())
	if err != nil {
		return err
	}
	const forbidden = 0o027
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) != h.uid {
		return fmt.Errorf("data directory %s belongs to user ID %d instead of %d", h.PGData(), stat.Uid, h.uid)
	}
	if mode := info.Mode().Perm(); mode&forbidden != 0 {
		return fmt.Errorf("data directory %s has mode %04o instead of 0700 or 0750", h.PGData(), mode)
	}
	return nil
}

func (h *Handle) copyStartFiles(dir string) error {
	if err := h.mkdirOwned(dir); err != nil {
		return err
	}
	if err := h.Files().Mkdir(filepath.Join(dir, filepath.Dir(pgdata.ControlFile))); err != nil {
		return err
	}

	for _, name := range []string{"PG_VERSION", pgdata.ControlFile, confName, autoName} {
		data, err := h.Files().ReadFile(h.file(name))
		if name == autoName && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if name == autoName { // as in prepareStart
			kept, _ := stripGuarded(string(data), nil)
			data = []byte(kept)
		}

		// They need not be durable, and a sync would compete with commits.
		file, err := h.Files().OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		_, err = file.Write(data)
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

// TryPromotion fails if the instance could not take part in an election now, or could not be promoted: its programs do
// not run, or its OS user may not create the files of a new timeline. A full disk is no error.
func (h *Handle) TryPromotion(ctx context.Context) error {
	for _, dir := range h.promotionDirs() {
		if err := h.Files().MayCreateIn(dir); err != nil {
			return err
		}
	}
	return h.TryPrograms(ctx)
}

func (h *Handle) promotionDirs() []string {
	return []string{h.PGData(), h.file("pg_wal"), h.file("pg_wal/archive_status")}
}

// TryWALReceiver fails if the instance could start no new WAL receiver, and so could follow no other primary.
func (h *Handle) TryWALReceiver() error {
	dir := libraryDir(h.Version)
	if dir == "" { // an unusual layout, or none is left
		return nil
	}

	file, err := h.Files().Open(filepath.Join(dir, walReceiverLibrary+".so"))
	if err != nil {
		return err
	}
	return file.Close()
}

// ReadinessInputs returns a value that changes with the files on which the results of the Try methods usually depend.
// The settings that a failover changes are not among them.
func (h *Handle) ReadinessInputs() string {
	var inputs strings.Builder
	describe := func(path string, withContents bool) {
		info, err := h.Files().Stat(path)
		if err != nil {
			fmt.Fprintln(&inputs, err)
		} else if stat, ok := info.Sys().(*syscall.Stat_t); ok && withContents {
			fmt.Fprintln(&inputs, stat.Ino, stat.Ctim)
		} else if ok {
			fmt.Fprintln(&inputs, stat.Uid, stat.Mode)
		}
	}

	// The dynamic linker's cache is rewritten whenever a package with a shared library comes or goes.
	programs := []string{filepath.Join(h.Version.Bin, "postgres"), libraryDir(h.Version), "/etc/ld.so.cache"}
	for _, path := range append(programs, h.file(autoName), h.Passfile(), h.TLS().CA) {
		describe(path, true)
	}
	for _, dir := range h.promotionDirs() {
		describe(dir, false)
	}

	conf, _ := h.Files().ReadFile(h.file(confName)) // TryStart reports that
	fmt.Fprintln(&inputs, crc32.ChecksumIEEE([]byte(withoutGenerated(string(conf)))))
	return inputs.String()
}

// withoutBoilerplate reduces the failure of a program to PostgreSQL's own messages.
func withoutBoilerplate(err error) error {
	if failed, ok := errors.AsType[*toolError](err); ok && failed.message() != "" {
		return errors.New(failed.message())
	}
	return err
}
