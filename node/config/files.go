package config

import (
	"bytes"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/node/model"
)

// ReadKeyFile reads a key that only root, or the daemon's user, may read.
func ReadKeyFile(path, field string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, model.Invalid(field, "cannot read the key: %v", err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return nil, model.Invalid(field, "%s can be read by others", path).WithHint("chmod 600 %s", path)
	}
	key, err := os.ReadFile(path)
	if err != nil {
		return nil, model.Invalid(field, "cannot read the key: %v", err)
	}
	return bytes.TrimSpace(key), nil
}

func (c *Daemon) ServersFile() string { return filepath.Join(c.DataDir, "servers.json") }

func (c *Daemon) RaftDir() string { return filepath.Join(c.DataDir, "raft") }

// GenerationFile is the file that remembers the newest generation of the group.
func (c *Daemon) GenerationFile() string { return filepath.Join(c.DataDir, "generation") }

// KeyFiles are where the key for secrets may be: where it was configured, and where an invited server puts it.
func (c *Daemon) KeyFiles() []string {
	received := filepath.Join(c.DataDir, "secret.key")
	if c.Cluster.SecretKeyFile == "" {
		return []string{received}
	}
	return []string{received, c.Cluster.SecretKeyFile}
}

// ReadSecretKey reads the key that only servers hold.
func (c *Daemon) ReadSecretKey() ([]byte, error) {
	files := c.KeyFiles()
	if _, err := os.Stat(files[0]); err != nil {
		files = files[1:]
	}
	if len(files) == 0 {
		return nil, model.Invalid("cluster.secret_key_file", "a server needs the key for secrets")
	}
	return ReadKeyFile(files[0], "cluster.secret_key_file")
}
