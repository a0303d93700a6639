package client

import (
	"context"
	"crypto/x509"
	"net/http"
	"slices"
	"time"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/model"
)

type expiryKey struct{}

// OnExpiry returns a context whose calls pass a sentence to warn when a daemon has accepted a certificate or token that
// will soon expire. warn may be called concurrently.
func OnExpiry(ctx context.Context, warn func(message string)) context.Context {
	return context.WithValue(ctx, expiryKey{}, warn)
}

func (c *Client) reportExpiry(ctx context.Context, response *http.Response) {
	warn, ok := ctx.Value(expiryKey{}).(func(string))
	if !ok {
		return
	}

	if message := response.Header.Get(api.HeaderTokenExpiry); message != "" {
		warn(message)
	} else if now := time.Now(); c.certificate.IsNear(now) {
		warn(c.certificate.describe(now) + "; " + c.certificate.remedy)
	}
}

// ownCertificate is the end of the client's certificate. It is zero for none, and for a host's, which its daemon renews
// and other daemons accept regardless.
type ownCertificate struct {
	model.Expiration
	path, remedy string
}

func newOwnCertificate(leaf *x509.Certificate, config Config) ownCertificate {
	if slices.ContainsFunc(leaf.URIs, isOfHost) {
		return ownCertificate{}
	}

	notice := model.ExpiryNotice // nothing renews it unasked
	if leaf.NotAfter.Sub(leaf.NotBefore) <= model.BriefLifetime {
		notice = 0
	}
	command := "pgctl access certificate renew"
	if config.Context != "" {
		command += " --context " + config.Context
	}
	return ownCertificate{
		Expiration: model.ExpirationWithNotice(leaf.NotAfter, notice),
		path:       config.Cert,
		remedy:     "run " + command + ", which needs only keys.age and its passphrase",
	}
}

func (o ownCertificate) describe(now time.Time) string {
	return "your certificate " + o.path + " " + o.Describe(now)
}

// check returns model.CodeUnauthorized if the certificate has expired.
func (o ownCertificate) check(now time.Time) error {
	if o.End.IsZero() || !now.After(o.End) {
		return nil
	}
	return model.Errorf(model.CodeUnauthorized, "%s", o.describe(now)).WithHint("%s", o.remedy)
}
