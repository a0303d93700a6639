package repository

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// The files in a kit besides Kit.Files. The two keys repeat what kit.json has, for use without pgctl.
const (
	kitIndex       = "kit.json"
	kitSnapshotKey = "snapshot.key"
	kitSecretKey   = "secret.key"
)

const maxKitSize = 16 << 20

// Kit is everything that must be kept outside an installation. It is stored as a tar file inside an age file, so
// `age -d FILE | tar -x` unpacks it.
type Kit struct {
	Created      time.Time `json:"created,omitzero"`
	Installation string    `json:"installation"`        // see Snapshot.Installation
	Snapshots    Access    `json:"snapshots,omitzero"`  // input of LoadSnapshot; zero if none are saved
	SecretKey    string    `json:"secretKey,omitempty"` // of the servers; decrypts the secrets in Snapshot.State

	Repositories []Access `json:"repositories,omitempty"` // of the clusters
	Hosts        []string `json:"hosts,omitempty"`        // "NAME ADDRESS", sorted

	// Files has those that `pgctl up` keeps on the workstation, by name: keys.age and hosts.yaml. It is empty if the kit
	// was written on another machine.
	Files map[string][]byte `json:"-"`
}

// Describe lists what k holds, and what a kit usually holds but k does not. It names no secret value.
func (k Kit) Describe() (holds, lacks []string) {
	holds = []string{}
	lacks = []string{}
	if k.Snapshots.URL != "" {
		holds = append(holds, "the access to the snapshots in "+k.Snapshots.URL)
	} else {
		lacks = append(lacks, "access to snapshots, because the setting snapshot_repository is not set")
	}
	for _, r := range k.Repositories {
		if text := "the access to the backups in " + r.URL; !slices.Contains(holds, text) {
			holds = append(holds, text)
		}
	}
	holds = append(holds, "the secret key of the servers", "the names and addresses of the hosts")
	if len(k.Files) == 0 {
		lacks = append(lacks, "keys.age and hosts.yaml, which only the machine that ran pgctl up or pgctl host init has")
	}
	return append(holds, slices.Sorted(maps.Keys(k.Files))...), lacks
}

// WriteKit encrypts k into a new file with mode 0600. It fails with model.CodeConflict if path exists.
func WriteKit(path string, k Kit, to ...age.Recipient) error {
	var sealed bytes.Buffer
	plain, err := age.Encrypt(&sealed, to...)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot encrypt the kit: %w", err)
	}
	if err := errors.Join(k.pack(plain), plain.Close()); err != nil {
		return err
	}

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return model.Errorf(model.CodeConflict, "%s exists", path).WithHint("choose another name; a kit replaces no file")
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot write the kit: %w", err)
	}

	_, err = sealed.WriteTo(file)
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return durable.SyncDirs(filepath.Dir(path))
}

func (k Kit) pack(w io.Writer) (err error) {
	files := map[string][]byte{}
	maps.Copy(files, k.Files)
	files[kitIndex], err = json.MarshalIndent(k, "", "  ")
	if err != nil {
		return err
	}
	for name, key := range map[string]string{kitSnapshotKey: k.Snapshots.Identities, kitSecretKey: k.SecretKey} {
		if key != "" {
			files[name] = []byte(key + "\n")
		}
	}

	out := tar.NewWriter(w)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := tar.Header{Name: name, Mode: 0o600, Size: int64(len(files[name])), ModTime: k.Created}
		if err := out.WriteHeader(&header); err != nil {
			return err
		}
		if _, err := out.Write(files[name]); err != nil {
			return err
		}
	}
	return out.Close()
}

// ReadKit decrypts the file that WriteKit wrote. identities is the text of an age identity file. If it is empty,
// passphrase is called instead. A wrong key or passphrase is model.CodeUnauthorized.
func ReadKit(path, identities string, passphrase func() (string, error)) (Kit, error) {
	file, err := os.Open(path)
	if err != nil {
		return Kit{}, model.Errorf(model.CodeInvalid, "cannot read the kit: %w", err)
	}
	defer file.Close()

	keys, err := kitIdentities(identities, passphrase)
	if err != nil {
		return Kit{}, err
	}
	plain, err := age.Decrypt(file, keys...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return Kit{}, model.Errorf(model.CodeUnauthorized, "%s is encrypted with another passphrase or key", path)
	}

	var k Kit
	if err == nil {
		k, err = unpackKit(io.LimitReader(plain, maxKitSize))
	}
	if err != nil { // it could quote a key file that was given by mistake
		return Kit{}, model.Errorf(model.CodeInvalid, "%s is damaged, or was not written by pgctl system kit", path)
	}
	return k, nil
}

func kitIdentities(identities string, passphrase func() (string, error)) ([]age.Identity, error) {
	if identities != "" {
		keys, err := age.ParseIdentities(strings.NewReader(identities))
		if err != nil { // it could quote the key
			return nil, model.Errorf(model.CodeInvalid, "the key of the kit is not an age identity")
		}
		return keys, nil
	}

	text, err := passphrase()
	if err != nil {
		return nil, err
	}
	key, err := age.NewScryptIdentity(text)
	return []age.Identity{key}, err
}

func unpackKit(r io.Reader) (k Kit, err error) {
	files := map[string][]byte{}
	in := tar.NewReader(r)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return k, err
		}
		if !filepath.IsLocal(header.Name) || strings.Contains(header.Name, "/") || header.Size > maxKitSize {
			return k, fs.ErrInvalid
		}
		files[header.Name], err = io.ReadAll(in)
		if err != nil {
			return k, err
		}
	}

	err = json.Unmarshal(files[kitIndex], &k)
	for _, name := range []string{kitIndex, kitSnapshotKey, kitSecretKey} {
		delete(files, name)
	}
	k.Files = files
	return k, err
}
