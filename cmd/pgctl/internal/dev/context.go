package dev

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/provision/contexts"
)

const contextName = "dev"

// ClientConfig returns an API client configuration with the playground's operator certificate.
func (p *Playground) ClientConfig() client.Config {
	return client.Config{
		Addresses: p.apiAddresses(),
		CA:        p.file("ca.pem"),
		Cert:      p.file("operator.pem"),
		Key:       p.file("operator-key.pem"),
		UserAgent: "pgctl-dev",
	}
}

// ContextFile returns the path of the playground's own client configuration file.
func (p *Playground) ContextFile() string { return p.file("client.toml") }

func (p *Playground) writeContext() error {
	c := p.ClientConfig()
	return writeTOML(p.ContextFile(), contexts.Config{Current: contextName, Contexts: map[string]contexts.Context{
		contextName: {Addresses: c.Addresses, CA: c.CA, Cert: c.Cert, Key: c.Key},
	}})
}

// InstallContext makes the playground the user's default context and reports whether it did. It never
// overwrites a configuration that the user wrote or added a context to. It fails only if ContextFile cannot be read.
func (p *Playground) InstallContext() (bool, error) {
	path, err := contexts.DefaultPath()
	if err != nil {
		return false, nil // no home directory; the user can set PGCTL_CONFIG
	}
	text, err := os.ReadFile(p.ContextFile())
	if err != nil {
		return false, err
	}

	if !canOverwrite(path) {
		return false, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return false, nil // likewise for a read-only home directory
	}
	err = os.WriteFile(path, text, 0o600)
	return err == nil, nil
}

// UninstallContext removes the user's client configuration if it is the one that InstallContext wrote. It fails only if
// that file cannot be removed.
func (p *Playground) UninstallContext() error {
	path, err := contexts.DefaultPath()
	if err != nil {
		return nil
	}

	installed, err1 := os.ReadFile(path)
	own, err2 := os.ReadFile(p.ContextFile())
	if err1 != nil || err2 != nil || !bytes.Equal(installed, own) {
		return nil // not written for this playground
	}
	return os.Remove(path)
}

// canOverwrite reports whether the file is missing, or was generated for a playground and has no other
// context.
func canOverwrite(path string) bool {
	text, err := os.ReadFile(path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	cfg, err := contexts.Parse(path, text)
	delete(cfg.Contexts, contextName) // the user may have deleted it, and kept another
	return err == nil && bytes.HasPrefix(text, []byte(generatedHeader)) && len(cfg.Contexts) == 0
}
