package contexts

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/login"
	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

const (
	// grantSuffix names the file, next to a token file, that holds the login.Grant of a person. It takes precedence.
	grantSuffix = ".oidc"
	// renewBefore leaves a token enough time to be used.
	renewBefore = 30 * time.Second
	// maxPollFailures is how many polls of a device login in a row may get no answer.
	maxPollFailures = 5
)

// ProviderLogin selects a login at the identity provider. Its functions tell the person where to sign in.
type ProviderLogin struct {
	Flow       login.Flow // empty for the installation's
	ShowDevice func(login.DeviceLogin)
	ShowPage   func(url string) // must be opened by a browser on this machine
}

// run waits until the person has signed in.
func (p ProviderLogin) run(ctx context.Context, cfg client.Config) (login.Grant, error) {
	daemon, err := client.New(cfg)
	if err != nil {
		return login.Grant{}, err
	}
	defer daemon.Close()

	if p.Flow == "" {
		methods, err := daemon.LoginMethods(ctx)
		if err != nil {
			return login.Grant{}, err
		}
		p.Flow = methods.Flow
	}
	if p.Flow == login.CodeFlow {
		return codeLogin(ctx, daemon, p.ShowPage)
	}
	return deviceLogin(ctx, daemon, p.ShowDevice)
}

// deviceLogin calls show with what the person must do, and waits until that is done.
func deviceLogin(ctx context.Context, daemon *client.Client, show func(login.DeviceLogin)) (login.Grant, error) {
	device, err := daemon.StartDeviceLogin(ctx)
	if err != nil {
		return login.Grant{}, err
	}
	show(device)

	failures := 0
	interval := time.Duration(max(device.IntervalSeconds, 1)) * time.Second
	for {
		if err := clock.Sleep(ctx, interval); err != nil {
			return login.Grant{}, err
		}
		grant, err := daemon.Grant(ctx, login.GrantRequest{DeviceCode: device.DeviceCode})
		if model.CodeOf(err) == model.CodeUnavailable && failures < maxPollFailures {
			failures++
			interval += time.Second // RFC 8628, section 3.5, asks for slower polls after a timeout
			continue
		}

		failures = 0
		if err != nil || grant.Token != "" {
			return grant, err
		}
		if grant.SlowDown {
			interval += 5 * time.Second
		}
	}
}

// saveGrant stores grant for a token file. An empty grant removes that of an earlier login.
func saveGrant(tokenPath string, grant login.Grant) error {
	if grant.Token == "" {
		if err := os.Remove(tokenPath + grantSuffix); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}

	text, err := json.Marshal(grant) //nolint:gosec // only the owner can read the file
	if err != nil {
		return err
	}
	return durable.WriteFile(tokenPath+grantSuffix, text)
}

// PersonalToken returns a client.Config.TokenSource if cfg.Token comes from a login at the identity provider, and
// otherwise nil. The source renews the token when it is about to expire, or has been refused.
func PersonalToken(cfg client.Config) client.TokenSource {
	path := cfg.Token
	if _, err := os.Stat(path + grantSuffix); path == "" || err != nil {
		return nil
	}

	anonymous := client.Config{Addresses: cfg.Addresses, CA: cfg.CA, UserAgent: cfg.UserAgent, Dial: cfg.Dial}
	return func(ctx context.Context, refused string) (string, error) {
		// Providers end a login whose refresh token is used twice, so commands take turns.
		dir, err := os.Open(filepath.Dir(path))
		if err != nil {
			return "", err
		}
		defer dir.Close()
		if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
			return "", err
		}

		token, err := currentToken(ctx, anonymous, path, refused)
		if model.CodeOf(err) == model.CodeUnauthorized {
			return "", model.AsError(err).
				WithHint("run pgctl context login --oidc %s", strings.TrimPrefix(cfg.Addresses[0], "https://"))
		}
		return token, err
	}
}

// StoredToken is like the source that PersonalToken returns for a token file, but never renews the token. It is for a
// process that may end at any moment, and would lose the new refresh token.
func StoredToken(path string) client.TokenSource {
	return func(context.Context, string) (string, error) {
		grant, err := readGrant(path)
		return grant.Token, err
	}
}

func readGrant(tokenPath string) (grant login.Grant, err error) {
	if text, err := os.ReadFile(tokenPath + grantSuffix); err != nil || json.Unmarshal(text, &grant) != nil {
		return login.Grant{}, model.Errorf(model.CodeUnauthorized, "cannot read %s", tokenPath+grantSuffix)
	}
	return grant, nil
}

func currentToken(ctx context.Context, anonymous client.Config, path, refused string) (string, error) {
	grant, err := readGrant(path)
	if err != nil {
		return "", err
	}
	isUsable := grant.Token != refused && time.Until(grant.Expires) > 0
	if grant.RefreshToken == "" || (isUsable && time.Until(grant.Expires) > renewBefore) {
		return grant.Token, nil
	}

	daemon, err := client.New(anonymous)
	if err != nil {
		return "", err
	}
	defer daemon.Close()

	// Ctrl-C must not lose the new refresh token.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	renewed, err := daemon.Grant(ctx, login.GrantRequest{RefreshToken: grant.RefreshToken})
	switch {
	case err == nil && renewed.Token != "":
		return renewed.Token, saveGrant(path, renewed)
	case isUsable:
		return grant.Token, nil
	case err == nil:
		err = model.Errorf(model.CodeUnavailable, "the identity provider did not renew the token")
	}
	return "", err
}
