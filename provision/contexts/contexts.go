// Package contexts manages the client configuration file, by default ~/.config/pgctl/config.toml. The file holds one
// context, a set of addresses and credentials, for each installation that the user works with.
package contexts

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
)

// Config is the content of the configuration file.
type Config struct {
	Current  string             `toml:"current"` // name of the default context
	Contexts map[string]Context `toml:"contexts"`
}

// Context describes how to reach one installation. Relative paths are relative to the configuration file.
type Context struct {
	Addresses []string `toml:"addresses"` // host:port of one or more daemons
	CA        string   `toml:"ca"`        // path of the CA certificate
	Cert      string   `toml:"cert"`      // path of the client certificate
	Key       string   `toml:"key"`       // path of the client certificate's private key
	Token     string   `toml:"token"`     // path of an API token, an alternative to Cert and Key
}

// DefaultPath returns the path of the current user's configuration file. It returns CodeInvalid if the environment
// names no configuration directory.
func DefaultPath() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "cannot locate the configuration: %w", err).
			WithHint("set HOME or PGCTL_CONFIG")
	}
	return filepath.Join(dir, "pgctl", "config.toml"), nil
}

// Load returns the named context, or the current one if name is empty, with its paths resolved. If name is empty and
// there is no current context, it returns the zero Context; the file may then be missing unless mustExist is set. It
// returns CodeInvalid if the file is unreadable or malformed, and CodeNotFound if it lacks the context.
func Load(path, name string, mustExist bool) (Context, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) && !mustExist && name == "" {
		return Context{}, nil
	}
	if err != nil {
		return Context{}, model.Errorf(model.CodeInvalid, "cannot read the configuration: %w", err)
	}
	cfg, err := Parse(path, text)
	if err != nil {
		return Context{}, err
	}

	name = cmp.Or(name, cfg.Current)
	chosen, ok := cfg.Contexts[name]
	if !ok && name == "" {
		return chosen, nil
	}
	if !ok {
		return chosen, cfg.notFound(path, name)
	}
	return chosen.resolved(path), nil
}

// resolved returns c with paths that no longer depend on that of the configuration file.
func (c Context) resolved(path string) Context {
	for _, file := range []*string{&c.CA, &c.Cert, &c.Key, &c.Token} {
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	return c
}

// Read returns the configuration, which is empty if the file is missing. It returns CodeInvalid if the file is
// unreadable or malformed.
func Read(path string) (Config, error) {
	_, cfg, err := readOptional(path)
	return cfg, err
}

// Names returns the names of the contexts in alphabetical order.
func (c Config) Names() []string { return slices.Sorted(maps.Keys(c.Contexts)) }

func (c Config) isEmpty() bool { return c.Current == "" && len(c.Contexts) == 0 }

func (c Config) notFound(path, name string) error {
	return model.Errorf(model.CodeNotFound, "%s has no context %q", path, name).At("context").
		WithHint("available contexts: %s", cmp.Or(strings.Join(c.Names(), ", "), "none")).Suggest(name, c.Names())
}

// ResolveName returns name if it is not empty, and otherwise the name of the current context, if any. It returns
// CodeInvalid if it needs the file, and that exists but is unreadable or malformed.
func ResolveName(path, name string) (string, error) {
	if name != "" {
		return name, nil
	}
	_, cfg, err := readOptional(path)
	return cfg.Current, err
}

// Parse decodes a configuration and rejects unknown keys. The path is used only in error messages.
func Parse(path string, text []byte) (Config, error) {
	var cfg Config
	return cfg, config.DecodeTOML(path, text, &cfg)
}

// readOptional reads and parses a configuration, treating a missing file as empty.
func readOptional(path string) (text []byte, cfg Config, err error) {
	text, err = os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, cfg, model.Errorf(model.CodeInvalid, "cannot read the configuration: %w", err)
	}
	cfg, err = Parse(path, text)
	return text, cfg, err
}

// Add appends a context to the file, preserving the user's comments and formatting. An existing context of that name
// is left unchanged. The first context becomes the current one. Add reports whether the context is current. It creates
// a missing file, and returns CodeInvalid for one that is unreadable or malformed.
func Add(path, name string, added Context) (current bool, err error) {
	text, cfg, err := readOptional(path)
	if err != nil {
		return false, err
	}
	if _, exists := cfg.Contexts[name]; exists {
		return cfg.Current == name, nil
	}

	if cfg.isEmpty() {
		text = append([]byte(fmt.Sprintf("current = %q\n", name)), text...)
		cfg.Current = name
	}
	text = fmt.Appendf(text, "\n[contexts.%s]\naddresses = [\"%s\"]\n", name, strings.Join(added.Addresses, `", "`))
	for _, f := range []struct{ key, file string }{
		{"ca", added.CA}, {"cert", added.Cert}, {"key", added.Key}, {"token", added.Token},
	} {
		if f.file != "" {
			text = fmt.Appendf(text, "%s = %q\n", f.key, f.file)
		}
	}
	return cfg.Current == name, durable.WriteFile(path, text)
}

// SetAddresses replaces the addresses of a context written by Add, leaving the rest of the file unchanged. It returns
// CodeInvalid if the file is unreadable or malformed. A context in another layout is left as it is, without an error.
func SetAddresses(path, name string, addresses []string) error {
	text, cfg, err := readOptional(path)
	if err != nil || slices.Equal(cfg.Contexts[name].Addresses, addresses) {
		return err
	}

	line := regexp.MustCompile(`(?m)^(\[contexts\.` + regexp.QuoteMeta(name) + `\]\naddresses = )\[.*\]$`)
	replacement := fmt.Appendf(nil, `${1}["%s"]`, strings.Join(addresses, `", "`))
	return durable.WriteFile(path, line.ReplaceAll(text, replacement))
}

// Rename gives a context another name, if it exists, and moves its paths from the directory of the old name to that of
// the new one. It renames no file, and does not change which name is current. It returns CodeInvalid if the file is
// unreadable or malformed, and CodeRefused, without changing it, if the new name is taken or the context is in an
// unknown layout.
func Rename(path, from, to string) error {
	text, cfg, err := readOptional(path)
	if _, exists := cfg.Contexts[from]; err != nil || !exists {
		return err
	}

	header := headerOf(from)
	files := strings.NewReplacer(`"`+from+"/", `"`+to+"/", `'`+from+"/", `'`+to+"/")
	var next []byte
	inside := false
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(strings.TrimSpace(line), "[") {
			inside = header.MatchString(line)
			line = header.ReplaceAllLiteralString(line, fmt.Sprintf("[contexts.%q]", to))
		} else if inside {
			line = files.Replace(line)
		}
		next = append(next, line...)
	}

	cfg, err = Parse(path, next)
	if _, remains := cfg.Contexts[from]; err != nil || remains {
		return model.Errorf(model.CodeRefused, "cannot rename the context %s in %s", from, path).WithHint("rename it by hand")
	}
	return durable.WriteFile(path, next)
}
