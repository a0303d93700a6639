package preflight

import (
	"slices"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/node/secrets"
	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
	"github.com/pgctl/pgctl/postgres/hba"
)

// A released server has the lines that pgctl writes for its roles. It writes them again, and no manifest may have them.
var ownRole = lazyregexp.New(`^pgctl(_\w+)?$`)

// isOwnRule reports whether a line names only roles of pgctl. They are the third field in both files.
func isOwnRule(line string) bool {
	record, _ := hba.Split(line) // the host has checked the quotes
	isForeign := func(role hba.Token) bool { return !ownRole.MatchString(string(role)) }
	return len(record) > 2 && !slices.ContainsFunc(record[2], isForeign)
}

func isOwnMapping(line string) bool {
	record, _ := hba.Split(line)
	return isOwnRule(line) && record[0].String() == "pgctl"
}

func (j *judgement) deriveLogins() {
	spec := &j.Cluster.Spec
	primary := &j.primary().Server
	spec.Ident = slices.DeleteFunc(slices.Clone(primary.Ident), isOwnMapping)
	for _, line := range slices.DeleteFunc(slices.Clone(primary.HBA), isOwnRule) {
		spec.HBA = append(spec.HBA, j.deriveRule(line))
	}
}

// deriveRule returns a line of pg_hba.conf without its secrets.
func (j *judgement) deriveRule(line string) string {
	record, _ := hba.Split(line) // unlike Parse, it finds the secrets of a rule that the manifest will refuse
	for n, field := range record {
		record[n] = slices.DeleteFunc(field, j.takeSecret)
	}
	line = record.String()

	rule, _ := hba.Parse(line)
	if _, hasService := rule.Option("pamservice"); rule.Method == "pam" && !hasService {
		line += " pamservice=postgresql" // pgctl has another default
	}
	return line
}

// takeSecret reports whether an option of pg_hba.conf is secret, and records it if pgctl can keep it.
func (j *judgement) takeSecret(option hba.Token) bool {
	switch name, value, _ := option.Option(); name {
	case "radiussecrets":
		j.cannotKeep("pg_hba.conf has RADIUS secrets, which are not copied; use another method")
	case "ldapbindpasswd":
		secret := j.Cluster.Name + "-ldap-bind"
		if earlier, found := j.Secrets[secret]; found && string(earlier[model.PasswordKey]) != value {
			j.cannotKeep("pg_hba.conf has several LDAP bind passwords, but a cluster's secret has one; use one account")
		}
		j.Cluster.Spec.LDAPSecret = secret
		j.Secrets = map[string]secrets.Data{secret: {model.PasswordKey: []byte(value)}}
		j.warn("the LDAP bind password moves from pg_hba.conf into the secret %s", secret)
	default:
		return false
	}
	return true
}

func (j *judgement) deriveTLS() {
	if !config.IsOn(j.common("ssl")) {
		j.Cluster.Spec.HBA = asWithoutTLS(j.Cluster.Spec.HBA)
		return
	}
	for _, setting := range []string{"ssl_passphrase_command", "ssl_crl_dir"} {
		if j.common(setting) != "" {
			j.cannotKeep("pgctl does not support %s; do without it", setting)
		}
	}

	j.Cluster.Spec.HostTLS = model.HostTLS{
		Cert: j.tlsFile("ssl_cert_file"),
		Key:  j.tlsFile("ssl_key_file"),
		CA:   j.tlsFile("ssl_ca_file"),
		CRL:  j.tlsFile("ssl_crl_file"),
	}
}

func (j *judgement) tlsFile(setting string) string {
	dir := j.primary().Directory.Path
	path := foreign.Resolve(dir, j.common(setting))
	if isWithin(path, dir) {
		j.cannotKeep("%s is in the data directory, which will be renamed; move the file out of it and reload", setting)
	}
	return path
}
