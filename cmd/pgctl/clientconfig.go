package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/node/api/client"
	"github.com/pgctl/pgctl/node/config"
	"github.com/pgctl/pgctl/node/model"
)

// ClientConfig is ~/.config/pgctl/config.toml: where the daemons of each installation are.
type ClientConfig struct {
	Current  string                   `toml:"current"` // context that is used when none is named
	Contexts map[string]ClientContext `toml:"contexts"`
}

// ClientContext is one installation. Relative files are beside the configuration.
type ClientContext struct {
	Addresses []string `toml:"addresses"`
	CA        string   `toml:"ca"`
	Cert      string   `toml:"cert"`
	Key       string   `toml:"key"`
	Token     string   `toml:"token"` // instead of a certificate
}

// clientFlags returns the flags of all commands that call the REST API.
func clientFlags() []cli.Flag {
	flag := func(name, variable, usage string) *cli.StringFlag {
		return &cli.StringFlag{Name: name, EnvVars: []string{variable}, Usage: usage}
	}
	return []cli.Flag{
		outputFlag(),
		flag("context", "PGCTL_CONTEXT", "`NAME` of the context (installation) to use"),
		flag("address", "PGCTL_ADDRESS", "`HOST:PORT` of a daemon, or a comma-separated list"),
		flag("ca", "PGCTL_CA", "CA certificate `FILE` for verifying the daemon"),
		flag("cert", "PGCTL_CERT", "client certificate `FILE`"),
		flag("key", "PGCTL_KEY", "client private key `FILE`"),
		flag("token", "PGCTL_TOKEN", "`FILE` containing an API token, instead of a certificate"),
		flag("config", "PGCTL_CONFIG", "configuration `FILE` (default: ~/.config/pgctl/config.toml)"),
	}
}

func outputFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "output", Aliases: []string{"o"}, EnvVars: []string{"PGCTL_OUTPUT"}, Value: "table",
		Usage: "output `FORMAT`: table, json or yaml",
	}
}

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Usage: "do not prompt for confirmation"}
}

func dryRunFlag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "show the plan without applying it"}
}

// configPath returns the path of the client configuration file.
func configPath(c *cli.Context) (string, error) {
	if path := c.String("config"); path != "" {
		return path, nil
	}
	return clientConfigPath()
}

func userAgent() string { return "pgctl/" + version() }

// clientConfigPath is where the configuration is when nobody says otherwise.
func clientConfigPath() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", usageError("cannot find your configuration: %v", err).WithHint("set HOME or PGCTL_CONFIG")
	}
	return filepath.Join(dir, "pgctl", "config.toml"), nil
}

// clientConfig returns the API client's configuration. Flags override environment variables, which override
// the selected context.
func settings(c *cli.Context) (client.Config, error) {
	path, err := configPath(c)
	if err != nil {
		return client.Config{}, err
	}
	chosen, err := readContext(path, c.String("context"), c.IsSet("config"))
	if err != nil {
		return client.Config{}, err
	}
	out := client.Config{
		Addresses: chosen.Addresses, CA: chosen.CA, Cert: chosen.Cert, Key: chosen.Key, Token: chosen.Token,
		UserAgent: userAgent(),
	}
	if list := c.String("address"); list != "" {
		out.Addresses = strings.Split(list, ",")
	}
	for _, o := range []struct {
		name string
		into *string
	}{{"ca", &out.CA}, {"cert", &out.Cert}, {"key", &out.Key}, {"token", &out.Token}} {
		if value := c.String(o.name); value != "" {
			*o.into = value
		}
	}
	if len(out.Addresses) == 0 {
		return out, usageError("no daemon address is configured").WithHint("either write %s:\n"+
			"    current = \"prod\"\n    [contexts.prod]\n    addresses = [\"10.0.0.11:7432\"]\n"+
			"    ca = \"ca.pem\"\n    cert = \"me.pem\"\n    key = \"me-key.pem\"\n"+
			"  or log in with a token: pgctl login HOST:7432\n"+
			"  or use --address HOST:7432 --ca ca.pem --cert me.pem --key me-key.pem", path)
	}
	return out, nil
}

// readContext reads the configuration and chooses a context. Only a file that was asked for must exist.
func readContext(path, name string, named bool) (ClientContext, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) && !named && name == "" {
		return ClientContext{}, nil
	}
	if err != nil {
		return ClientContext{}, usageError("cannot read the configuration: %v", err)
	}
	cfg, err := parseClientConfig(path, text)
	if err != nil {
		return ClientContext{}, err
	}
	if name == "" {
		name = cfg.Current
	}
	chosen, ok := cfg.Contexts[name]
	if !ok && name == "" {
		return chosen, nil
	}
	if !ok {
		e := model.Errorf(model.CodeNotFound, "%s has no context %q", path, name).At("context")
		names := slices.Sorted(maps.Keys(cfg.Contexts))
		if near := model.Nearest(name, names); near != "" {
			return chosen, e.WithHint("did you mean %s?", near)
		}
		return chosen, e.WithHint("it has: %s", strings.Join(names, ", "))
	}
	for _, file := range []*string{&chosen.CA, &chosen.Cert, &chosen.Key, &chosen.Token} {
		if *file != "" && !filepath.IsAbs(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	return chosen, nil
}

// currentContext is the context that is used when none is named, or the named one.
func currentContext(path, named string) (string, error) {
	if named != "" {
		return named, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	cfg, err := parseClientConfig(path, text)
	return cfg.Current, err
}

// parseClientConfig reads a file strictly.
func parseClientConfig(path string, text []byte) (ClientConfig, error) {
	var cfg ClientConfig
	return cfg, config.DecodeTOML(path, text, &cfg)
}

// ownClientConfig reads a configuration that need not be there yet.
func ownClientConfig(path string) (text []byte, cfg ClientConfig, err error) {
	text, err = os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, cfg, usageError("cannot read the configuration: %v", err)
	}
	cfg, err = parseClientConfig(path, text)
	return text, cfg, err
}

// addContext appends a context to a configuration, and makes it the current one when it is the
// first. One that has the name already is left as it is. It returns what other commands need to choose the context.
func addContext(path, name string, added ClientContext) (how string, err error) {
	text, cfg, err := ownClientConfig(path)
	if err != nil {
		return "", err
	}
	if _, there := cfg.Contexts[name]; !there {
		if cfg.Current == "" && len(cfg.Contexts) == 0 {
			text = append([]byte(fmt.Sprintf("current = %q\n", name)), text...)
			cfg.Current = name
		}
		text = fmt.Appendf(text, "\n[contexts.%s]\naddresses = [\"%s\"]\n", name, strings.Join(added.Addresses, `", "`))
		for _, f := range []struct{ key, file string }{{"ca", added.CA}, {"cert", added.Cert}, {"key", added.Key}, {"token", added.Token}} {
			if f.file != "" {
				text = fmt.Appendf(text, "%s = %q\n", f.key, f.file)
			}
		}
		err = durable.WriteFile(path, text)
	}
	if cfg.Current == name {
		return "", err
	}
	return " --context " + name, err
}

// moveContext gives a context that addContext wrote other addresses; the rest of the file stays as it is.
func moveContext(path, name string, addresses []string) error {
	text, cfg, err := ownClientConfig(path)
	if err != nil || slices.Equal(cfg.Contexts[name].Addresses, addresses) {
		return err
	}
	there := regexp.MustCompile(`(?m)^(\[contexts\.` + regexp.QuoteMeta(name) + `\]\naddresses = )\[.*\]$`)
	return durable.WriteFile(path, there.ReplaceAll(text, fmt.Appendf(nil, `${1}["%s"]`, strings.Join(addresses, `", "`))))
}
