package daemon

import (
	"context"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/pgctl/pgctl/internal/clock"
	"github.com/pgctl/pgctl/node/model"
	"github.com/pgctl/pgctl/node/peer"
	"github.com/pgctl/pgctl/provision/pki"
	"github.com/pgctl/pgctl/raftstore"
)

// expiresSoon is when people are told that nobody has renewed a certificate.
const expiresSoon = 30 * 24 * time.Hour

// Hosts know each other by certificates. Who holds one of a host is let in whatever the clocks say, until it is barred: when
// the host is removed, or has renewed it for the second time.

func fingerprintOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}

// revoked looks a certificate up at every handshake, and notes those of hosts that are new.
func (d *daemon) revoked(c *x509.Certificate) bool {
	store := d.opened.Load()
	for range 100 { // it lets others in some moments before it is handed over
		if store != nil {
			break
		}
		time.Sleep(time.Millisecond)
		store = d.opened.Load()
	}
	if store == nil {
		return false // it never opens
	}
	known, ok := store.State().Certificate(fingerprintOf(c))
	if !ok && d.config.Cluster.Server && pki.HostOf(c) != "" {
		select {
		case d.shown <- c:
		default: // it will be shown again
		}
	}
	return known.Revoked
}

// groupTLS is for both directions of the store's connections, whose certificates judgePeer checks.
func (d *daemon) groupTLS() *tls.Config {
	both := d.identity.ServerConfig()
	both.GetClientCertificate = d.identity.ClientConfig("").GetClientCertificate
	return both
}

// judgePeer checks whom the store talks to: people and programs have the API.
func (d *daemon) judgePeer(address string, state tls.ConnectionState) error {
	if address != "" {
		return d.identity.VerifyHost(address, state)
	}
	if len(state.PeerCertificates) == 0 || pki.HostOf(state.PeerCertificates[0]) == "" {
		return model.Errorf(model.CodeUnauthorized, "only hosts of this installation speak with the store")
	}
	return d.identity.VerifyClient(state)
}

// knowCertificates records what hosts show, so that it can be barred when one of them is removed.
func (d *daemon) knowCertificates(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case c := <-d.shown:
			if _, ok := d.store.State().Certificate(fingerprintOf(c)); ok {
				continue
			}
			_, err := d.store.Apply(ctx, raftstore.KnowCertificate{Host: pki.HostOf(c), Fingerprint: fingerprintOf(c)})
			if err != nil && ctx.Err() == nil {
				d.log.Info("a host's certificate is not in the store yet", "of", pki.HostOf(c), "error", err)
			}
		}
	}
}

// hostOf is the host that a connection's certificate is of; "" when it is barred since the connection began.
func (d *daemon) hostOf(c *x509.Certificate) string {
	if d.revoked(c) {
		return ""
	}
	return pki.HostOf(c)
}

// verified tells handlers that the certificates of this listener's connections were checked, by pki instead of crypto/tls.
func verified(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			state := *r.TLS
			state.VerifiedChains = [][]*x509.Certificate{state.PeerCertificates}
			r.TLS = &state
		}
		next.ServeHTTP(w, r)
	})
}

// serveRenewal signs the next certificate of the host that asks: of its own name and role, whatever it wants.
func (d *daemon) serveRenewal(ctx context.Context, from string, body json.RawMessage) (any, error) {
	shown := peer.CallerCertificate(ctx)
	authority, key, err := d.signing(body)
	if err != nil {
		return nil, err
	}
	if _, err := d.store.Apply(ctx, raftstore.KnowCertificate{Host: from, Fingerprint: fingerprintOf(shown), Renewed: true}); err != nil {
		return nil, err
	}
	next, err := authority.Renew(shown, key, time.Now())
	if err != nil {
		return nil, err
	}
	// Known before it is given away: one that was never shown must open nothing either when the host is removed.
	_, err = d.store.Apply(ctx, raftstore.KnowCertificate{Host: from, Fingerprint: pki.Fingerprint(next)})
	return next, err
}

// signing reads the public key that somebody wants a certificate for, and what signs it.
func (d *daemon) signing(body json.RawMessage) (*pki.CA, crypto.PublicKey, error) {
	var der []byte
	if err := json.Unmarshal(body, &der); err != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "unreadable request: %v", err)
	}
	key, err := x509.ParsePKIXPublicKey(der)
	if err != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "this is no public key: %v", err)
	}
	authority, err := d.authority()
	return authority, key, err
}

// authority signs hosts' certificates. Only servers can open it.
func (d *daemon) authority() (*pki.CA, error) {
	have, ok := d.store.State().CA()
	if !ok {
		return nil, model.Errorf(model.CodeNotFound, "the servers have no authority for hosts' certificates").
			WithHint("pgctl host authority gives them one")
	}
	secret, err := d.store.Decrypt(have.Key)
	if err != nil {
		return nil, err
	}
	return pki.ParseCA("the authority for hosts", have.Certificate, "its key", secret)
}

// renew gets and adopts the next certificate. New connections show it; those that there are go on.
func (d *daemon) renew(ctx context.Context) error {
	key, public, err := pki.NewKeyPair()
	if err != nil {
		return err
	}
	d.peers.Close() // a connection may show the certificate before this one
	var chain []byte
	if err := d.askServer(ctx, "renew", public, &chain); err != nil {
		return err
	}
	if err := d.identity.VerifyPEM(chain); err != nil { // the others would not, either
		return err
	}
	if err := key.Replace(chain, d.config.TLS.Cert, d.config.TLS.Key); err != nil {
		return err
	}
	next, err := pki.Load(d.config.TLS.CA, d.config.TLS.Cert, d.config.TLS.Key, time.Now())
	if err != nil {
		return err
	}
	d.identity.UseCertificateOf(next)
	d.peers.Close()
	d.log.Info("the certificate is renewed", "until", next.Leaf().NotAfter.UTC())
	return nil
}

// keepCertificate renews this host's certificate in its last third, and tells people in time when that does not work.
func (d *daemon) keepCertificate(ctx context.Context) {
	for !d.current.Load() { // nobody can be asked before
		if clock.Sleep(ctx, time.Second) != nil {
			return
		}
	}
	told := time.Duration(0)
	for {
		leaf, now := d.identity.Leaf(), time.Now()
		pause := pki.RenewAt(leaf).Sub(now)
		if now.Before(leaf.NotBefore) || pause <= 0 {
			limited, cancel := context.WithTimeout(ctx, 30*time.Second)
			err := d.renew(limited)
			cancel()
			pause = leaf.NotAfter.Sub(leaf.NotBefore) / 1000 // eight hours of a year: nothing is urgent
			if left := leaf.NotAfter.Sub(now); err != nil && left < expiresSoon && (told == 0 || clock.SinceBoot()-told > 24*time.Hour) {
				told = clock.SinceBoot()
				d.complainOfCertificate(leaf, left, err)
			}
		}
		if clock.Sleep(ctx, min(max(pause, time.Second), time.Hour)) != nil { // the clock may be set meanwhile
			return
		}
	}
}

// complainOfCertificate says that a certificate ends and why it is not renewed. The other hosts accept it all the same; people
// and applications that check it do not.
func (d *daemon) complainOfCertificate(leaf *x509.Certificate, left time.Duration, why error) {
	severity, what := model.SeverityWarning, "expires on "
	if left <= 0 {
		severity, what = model.SeverityError, "expired on "
	}
	message := fmt.Sprintf("the certificate of %s %s%s UTC and is not renewed: %v; or issue a new one, put it in %s and start the daemon again; "+
		"the hosts go on together meanwhile, but clients that check it do not connect", d.config.Name, what, leaf.NotAfter.UTC().Format(time.DateTime), why, d.config.TLS.Cert)
	d.log.Warn(message)
	d.note(model.Event{Severity: severity, Host: d.config.Name, Kind: "certificate.expires", Message: message})
}

// CA is what hosts' certificates are renewed with.
func (a apiDaemon) CA() (string, error) {
	if !a.config.Cluster.Server {
		return "", model.Errorf(model.CodeUnavailable, "this daemon is an agent").WithHint("ask a server: pgctl servers")
	}
	have, ok := a.store.State().CA()
	if !ok {
		return "", model.Errorf(model.CodeNotFound, "the servers have no authority to renew certificates with")
	}
	return string(have.Certificate), nil
}

// SetCA takes only one whose certificates all hosts accept.
func (a apiDaemon) SetCA(ctx context.Context, certificate, key string) (uint64, error) {
	if err := a.identity.VerifyPEM([]byte(certificate)); err != nil {
		return 0, err
	}
	if _, err := pki.ParseCA("the certificate", []byte(certificate), "the key", []byte(key)); err != nil {
		return 0, err
	}
	sealed, err := a.seal(ctx, "", "", key)
	if err != nil {
		return 0, err
	}
	return a.commit(ctx, raftstore.SetCA{CA: raftstore.CA{Certificate: []byte(certificate), Key: sealed.Ciphertext}})
}

// Revoke bars a certificate.
func (a apiDaemon) Revoke(ctx context.Context, fingerprint string) (uint64, error) {
	return a.commit(ctx, raftstore.BarCertificate{Fingerprint: fingerprint})
}
