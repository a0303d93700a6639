package control

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/session"
)

const codeWrongPassword = "28P01" // invalid_password

// Passwords are those of the replication role.
type Passwords struct {
	Current  string
	Previous string   // before the last rotation
	Behind   []string // hosts that still expect Previous
}

// WritePassfile writes the password file. libpq reads it for every connection, so it needs no Reload. It returns
// model.CodeInvalid for a password with a line break or a zero byte.
func (i *Instance) WritePassfile(p Passwords) error {
	if strings.ContainsAny(p.Current+p.Previous, "\n\r\x00") {
		return model.Errorf(model.CodeInvalid, "the replication password contains a line break")
	}

	text := ""
	for _, host := range p.Behind {
		text += PassfileLine(host, p.Previous)
	}
	text += PassfileLine("*", p.Current)

	if err := i.provide(i.Passfile(), []byte(text)); err != nil {
		return i.withHint(fmt.Errorf("write credentials of %s: %w", i.Name, err))
	}
	return nil
}

// PassfileLine returns the line of a libpq password file that gives config.ReplicationRole a password on host.
func PassfileLine(host, password string) string {
	escape := strings.NewReplacer(`\`, `\\`, `:`, `\:`).Replace
	return escape(host) + ":*:*:" + config.ReplicationRole + ":" + escape(password) + "\n"
}

// ClientCA returns the path of the file that WriteCertificates writes Secrets.ClientCA to.
func (i *Instance) ClientCA() string { return filepath.Join(i.Dir(), "tls", "client-ca.crt") }

// WriteCertificates writes the TLS files of s. It reports whether any changed, in which case a running instance needs
// a Reload. After a failure the certificate and the key may not match until a call succeeds.
func (i *Instance) WriteCertificates(s Secrets) (changed bool, err error) {
	if s.ClientCA == nil {
		s.ClientCA = s.CA
	}

	tls := i.TLS()
	for path, data := range map[string][]byte{tls.Cert: s.Cert, tls.Key: s.Key, tls.CA: s.CA, i.ClientCA(): s.ClientCA} {
		wrote, err := i.write(path, data)
		if err != nil {
			return changed, i.withHint(fmt.Errorf("write credentials of %s: %w", i.Name, err))
		}
		changed = changed || wrote
	}
	return changed, nil
}

// WriteCA lets an incarnation that has no agent yet verify the servers of other instances.
func (h *Handle) WriteCA(ca []byte) error {
	_, err := h.write(h.TLS().CA, ca)
	return err
}

// WriteLDAPOption writes config.LDAPFile. A running instance then needs a Reload.
func (i *Instance) WriteLDAPOption(option string) error {
	_, err := i.write(i.file(config.LDAPFile), []byte(option))
	return err
}

// HasLDAPOption reports whether config.LDAPFile holds a password.
func (i *Instance) HasLDAPOption() bool {
	info, err := i.Files().Stat(i.file(config.LDAPFile))
	return err == nil && info.Size() > 0
}

// ensureLDAPFile creates an empty config.LDAPFile if hba needs one, so that a late password fails only LDAP logins.
func (i *Instance) ensureLDAPFile(hba string) error {
	if !strings.Contains(hba, config.LDAPFile) || i.Files().Exists(i.file(config.LDAPFile)) {
		return nil
	}
	f, err := i.Files().OpenFile(i.file(config.LDAPFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// AcceptsPassword reports whether another member lets the replication role log in with password. An error means that
// the answer is unknown.
func (i *Instance) AcceptsPassword(ctx context.Context, member config.Upstream, password string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, i.exchangeTimeout())
	defer cancel()

	cfg, err := upstreamConfig(member)
	if err != nil {
		return false, err
	}
	cfg.Password = password

	conn, err := session.Open(ctx, cfg, session.Member())
	if session.IsTooManyConnections(err) {
		conn, err = session.Open(ctx, cfg, session.Member().InWALSender())
	}
	if pgErr, ok := asPgError(err); ok && pgErr.Code == codeWrongPassword {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, closeConn(conn)
}
