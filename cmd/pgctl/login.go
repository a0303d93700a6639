package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	apilogin "github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/contexts"
	"github.com/pgctl/pgctl/provision/fleet"
)

func loginCommand() *command {
	return &command{
		Name: "login", ArgsUsage: "[ADDRESS]", Usage: "save the address and credentials of an installation",
		Description: withExamples(
			"ADDRESS is the address of any daemon. The token is prompted for or read from standard input.\n"+
				"Without --ca or --ca-fingerprint you are asked to confirm the CA's fingerprint. To print it,\n"+
				"run on any host: openssl x509 -noout -fingerprint -sha256 -in /etc/pgctl/tls/ca.pem",
			"pgctl context login 10.0.0.11",
			"pgctl context login 10.0.0.11 --oidc",
			"pgctl context login 10.0.0.11 --context prod --ca ca.pem < token"),
		Flags: append([]cli.Flag{
			caFingerprintFlag(),
			&cli.BoolFlag{Name: "oidc", Usage: "sign in at the identity provider with a browser, instead of using a token"},
			&cli.StringFlag{
				Name: "flow", Usage: "sign in with the OAuth2 flow `device|code`", DefaultText: "the setting oidc.flow",
			},
		}, clientFlags()...),
		Effect: modifies,
		Prints: []any{contexts.LoginResult{}},
		Run:    login,
	}
}

func caFingerprintFlag() cli.Flag {
	return &cli.StringFlag{Name: "ca-fingerprint", Usage: "expected SHA-256 `FINGERPRINT` of the CA certificate"}
}

func login(ctx context.Context, s *session, _ []string) error {
	configured, _, _ := strings.Cut(s.String("address"), ",")
	address := cmp.Or(s.Args().First(), configured)
	if address == "" {
		return usageError("no address specified").
			WithHint("give the address of any daemon: pgctl context login 10.0.0.11:7432")
	}
	address = withDefaultPort(address)

	ca, err := s.trustCA(ctx, address)
	if err != nil {
		return err
	}
	path, err := configPath(s.Context)
	if err != nil {
		return err
	}

	options := contexts.LoginOptions{
		Path:      path,
		Name:      s.String("context"),
		Address:   address,
		CA:        ca,
		UserAgent: userAgent(),
		Cert:      s.String("cert"),
		Key:       s.String("key-file"),
		Token:     s.readToken,
		DryRun:    s.Bool("dry-run"),
	}
	options.Provider, err = s.providerLogin()
	if err != nil {
		return err
	}

	result, err := contexts.Login(ctx, options)
	if err != nil && ctx.Err() != nil {
		return model.Errorf(model.CodeRefused, "the login was interrupted, and nothing was saved")
	}
	if err != nil {
		return err
	}

	s.noteChange(result.Changed)
	return s.print(result, func(w io.Writer) {
		switch {
		case !options.DryRun:
			s.progressf("logged in to %s, which has %s\n\nTry: %s status",
				result.Name, english.Plural(result.Hosts, "host", ""), commandPrefix(result.Name, result.Current))
		case result.Changed:
			fmt.Fprintf(w, "this would save the context %s in %s\n", result.Name, path)
		default:
			fmt.Fprintf(w, "context %s is up to date\n", result.Name)
		}
	})
}

// providerLogin interprets --oidc and --flow. It returns nil without them.
func (s *session) providerLogin() (*contexts.ProviderLogin, error) {
	flow := apilogin.Flow(s.String("flow"))
	if !s.Bool("oidc") && flow == "" {
		return nil, nil
	}
	if err := flow.Check(); flow != "" && err != nil {
		return nil, usageError("%w", err).At("flow")
	}
	if s.String("cert") != "" || s.String("key-file") != "" || s.String("token-file") != "" {
		return nil, usageError("--oidc cannot be combined with --cert, --key-file or --token-file")
	}

	return &contexts.ProviderLogin{
		Flow: flow,
		ShowDevice: func(device apilogin.DeviceLogin) {
			s.progressf("To sign in, open %s\nand enter or confirm the code %s", device.URL, device.UserCode)
		},
		ShowPage: func(url string) {
			s.progressf("To sign in, open %s\nin a browser on this machine", url)
			openBrowser(url)
		},
	}, nil
}

// commandPrefix returns how to invoke pgctl for the named context.
func commandPrefix(name string, current bool) string {
	if current {
		return "pgctl"
	}
	return "pgctl --context " + name
}

// withDefaultPort appends the default API port to an address that has none.
func withDefaultPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil {
		return net.JoinHostPort(address, strconv.Itoa(fleet.APIPort))
	}
	return address
}

// trustCA returns the CA of the daemon at address, verified by --ca, --ca-fingerprint or the user.
func (s *session) trustCA(ctx context.Context, address string) (*x509.Certificate, error) {
	return contexts.TrustCA(ctx, address, contexts.TrustOptions{
		File: s.String("ca"), Fingerprint: s.String("ca-fingerprint"), Confirm: terminalPrompter{}.Confirm,
	})
}

// readToken reads the API token from --token-file, the terminal or standard input. It is never an
// argument, because other users can read the command line.
func (s *session) readToken() (string, error) {
	if path := s.String("token-file"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			return "", usageError("cannot read the token: %w", err).At("token-file")
		}
		return strings.TrimSpace(string(text)), nil
	}

	if isTerminal() {
		return terminalPrompter{}.Secret("Token: ")
	}
	text, err := io.ReadAll(io.LimitReader(s.App.Reader, 4<<10))
	return strings.TrimSpace(string(text)), err
}
