package main

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/config"
	"github.com/pgctl/pgctl/provision/contexts"
)

// clientFlags returns the flags of all commands that call the REST API.
func clientFlags() []cli.Flag {
	flag := func(name, variable, usage string) *cli.StringFlag {
		return &cli.StringFlag{Name: name, EnvVars: []string{variable}, Usage: usage}
	}
	return []cli.Flag{
		outputFlag(),
		flag("context", "PGCTL_CONTEXT", "the `CONTEXT`, that is the installation, to use"),
		flag("address", "PGCTL_ADDRESS", "`HOST:PORT` of a daemon, or a comma-separated list"),
		flag("ca", "PGCTL_CA", "CA certificate `FILE` for verifying the daemon"),
		flag("cert", "PGCTL_CERT", "client certificate `FILE`"),
		flag("key-file", "PGCTL_KEY", "client private key `FILE`"),
		flag("token-file", "PGCTL_TOKEN", "`FILE` containing an API token, instead of a certificate"),
		flag("config", "PGCTL_CONFIG", "configuration `FILE` (default: ~/.config/pgctl/config.toml)"),
	}
}

// someClientFlags returns the named ones of clientFlags.
func someClientFlags(names ...string) []cli.Flag {
	return slices.DeleteFunc(clientFlags(), func(f cli.Flag) bool { return !slices.Contains(names, f.Names()[0]) })
}

const outputVariable = "PGCTL_OUTPUT"

func outputFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "output", Aliases: []string{"o"}, EnvVars: []string{outputVariable}, Value: "table",
		Usage: "print the result as `table|json|yaml`",
	}
}

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not prompt for confirmation"}
}

// confirmFlag returns the flag of session.confirmByName. The daemon gets its values too, and may need one for a change
// that makes backups unreadable.
func confirmFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "confirm", Usage: "accept a loss of data by repeating the `NAME` of what loses it"}
}

func dryRunFlag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "show the plan without applying it"}
}

// configPath returns the path of the client configuration file.
func configPath(c *cli.Context) (string, error) {
	if path := c.String("config"); path != "" {
		return path, nil
	}
	return contexts.DefaultPath()
}

func userAgent() string { return "pgctl/" + version() }

// clientConfig returns the API client's configuration. Flags override environment variables, which override
// the selected context. On a host, a user without any context gets that of the daemon.
func clientConfig(c *cli.Context) (client.Config, error) {
	path, err := configPath(c)
	if err != nil {
		return client.Config{}, err
	}
	chosen, err := contexts.Load(path, c.String("context"), c.IsSet("config"))
	if err != nil {
		return client.Config{}, err
	}
	if len(chosen.Addresses) == 0 && c.String("address") == "" {
		chosen, err = contextOfHost(path)
		if err != nil {
			return client.Config{}, err
		}
	}
	if c.String("token-file") != "" { // the certificate may have more rights than the user means to use
		chosen.Cert = ""
		chosen.Key = ""
	}

	out := client.Config{
		Addresses: chosen.Addresses,
		CA:        cmp.Or(c.String("ca"), chosen.CA),
		UserAgent: userAgent(),
		Context:   c.String("context"),
		Cert:      cmp.Or(c.String("cert"), chosen.Cert),
		Key:       cmp.Or(c.String("key-file"), chosen.Key),
		Token:     cmp.Or(c.String("token-file"), chosen.Token),
	}
	if list := c.String("address"); list != "" {
		out.Addresses = strings.Split(list, ",")
	}

	out.TokenSource = contexts.PersonalToken(out)
	return out, nil
}

// contextOfHost returns the context of the local daemon. It fails if there is none, or if the user has contexts in the
// file at path, and so may mean another installation.
func contextOfHost(path string) (contexts.Context, error) {
	cfg, _ := contexts.Read(path) // Load has just read the file
	if cfg.Current == "" && len(cfg.Contexts) > 0 {
		return contexts.Context{}, usageError("no context is current").
			WithHint("choose one of %s with pgctl context use CONTEXT", strings.Join(cfg.Names(), ", "))
	}

	if len(cfg.Contexts) == 0 {
		if host, err := contexts.OfHost(config.DefaultPath); err != nil || len(host.Addresses) > 0 {
			return host, err
		}
	}
	return contexts.Context{}, usageError("no daemon address is configured").WithHint("either write %s:\n"+
		"    current = \"prod\"\n    [contexts.prod]\n    addresses = [\"10.0.0.11:7432\"]\n"+
		"    ca = \"ca.pem\"\n    cert = \"me.pem\"\n    key = \"me-key.pem\"\n"+
		"  or log in with a token: pgctl context login HOST:7432\n"+
		"  or use --address HOST:7432 --ca ca.pem --cert me.pem --key-file me-key.pem\n"+
		"  or start a playground on this machine: pgctl dev up", path)
}

// describeInstallation returns the name of the context that cfg comes from, or else its addresses.
func describeInstallation(c *cli.Context, cfg client.Config) string {
	addresses := "at " + strings.Join(cfg.Addresses, ",")
	path, err := configPath(c)
	if err != nil || c.String("address") != "" {
		return addresses
	}

	name, _ := contexts.ResolveName(path, c.String("context")) // clientConfig has just read the file
	return cmp.Or(name, addresses)
}

const (
	defaultWaitTimeout = 5 * time.Minute
	longWaitTimeout    = 24 * time.Hour // for work whose duration depends on the size of a database
)

func waitFlags(timeout time.Duration) []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "wait", Value: true, Usage: "wait until it is done; --wait=false only submits it"},
		timeoutFlag(timeout),
	}
}

func timeoutFlag(timeout time.Duration) cli.Flag {
	return durationFlag("timeout", timeout, "stop waiting after `DURATION`; the work continues")
}

// durationFlag is like cli.DurationFlag, with the syntax of model.ParseDuration. Read it with Context.Duration.
func durationFlag(name string, value time.Duration, usage string) cli.Flag {
	return &cli.GenericFlag{Name: name, Value: &durationValue{value}, Usage: usage}
}

// durationValue keeps the String method of time.Duration, because Context.Duration parses its result.
type durationValue struct{ time.Duration }

// Set implements flag.Value.
func (d *durationValue) Set(text string) (err error) {
	d.Duration, err = model.ParseDuration(text, "")
	return err
}

// pastTime returns the value of a flag such as --since in the form for the API.
func (s *session) pastTime(flag string) (string, error) {
	return model.PastTimeParameter(s.String(flag), flag, time.Now())
}
