package control

import (
	"bytes"
	"crypto/x509"
	"fmt"

	"github.com/jackc/pgpassfile"
	"github.com/jackc/pgx/v5"

	"github.com/pgctl/pgctl/postgres/config"
)

// parseUpstream is like pgx.ParseConfig for the connection string of u. The instance's OS user controls the files that
// u names, which pgx would read as the daemon and without a limit.
func parseUpstream(u config.Upstream) (*pgx.ConnConfig, error) {
	conninfo := config.GoConninfo(u) + " passfile=/dev/null sslrootcert='' sslcert='' sslkey=''"
	if u.CA != "" && u.Outside != nil && u.Outside.SSLMode == "require" {
		conninfo += " sslmode=verify-ca" // as in libpq
	}
	cfg, err := pgx.ParseConfig(conninfo)
	if err != nil {
		return nil, err
	}

	text, _ := u.Files.ReadFile(u.Passfile) // the server reports a missing password
	if passfile, err := pgpassfile.ParsePassfile(bytes.NewReader(text)); err == nil {
		cfg.Password = passfile.FindPassword(cfg.Host, fmt.Sprint(cfg.Port), cfg.Database, cfg.User)
	}

	if u.CA == "" {
		return cfg, nil
	}
	return cfg, trustOnly(cfg, u)
}

// trustOnly makes the certificates in u.CA the roots for all hosts of cfg.
func trustOnly(cfg *pgx.ConnConfig, u config.Upstream) error {
	text, err := u.Files.ReadFile(u.CA)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s has no certificate", u.CA)
	}

	if cfg.TLSConfig != nil {
		cfg.TLSConfig.RootCAs = roots
	}
	for _, other := range cfg.Fallbacks {
		if other.TLSConfig != nil {
			other.TLSConfig.RootCAs = roots
		}
	}
	return nil
}
