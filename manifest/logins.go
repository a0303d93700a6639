package manifest

import (
	"errors"
	"path"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// loginsSection covers user name maps, the bind password for LDAP, and certificates that the hosts have.
var loginsSection = section{
	fields: []field{
		bind("spec.patroni.pg_ident", func(s *spec) *[]string { return &s.Ident },
			(*reader).ident, listOf(text(""), "Lines of pg_ident.conf")).causes(EffectReload, ""),
		bind(model.LDAPSecretField, func(s *spec) *string { return &s.LDAPSecret }, (*reader).secretName,
			text("Secret whose key password completes the pg_hba lines with ldapbinddn")).causes(EffectReload, ""),
		{path: model.HostTLSField, treatment: object},
		hostFile("certificateFile", func(s *spec) *string { return &s.HostTLS.Cert },
			"Path of the server certificate on each host; only an admin may change hostTLS"),
		hostFile("privateKeyFile", func(s *spec) *string { return &s.HostTLS.Key }, "Path of its unencrypted key"),
		hostFile("caFile", func(s *spec) *string { return &s.HostTLS.CA }, "Path of the CAs of client certificates"),
		hostFile("crlFile", func(s *spec) *string { return &s.HostTLS.CRL }, "Path of their revocation lists"),
	},
	check: (*reader).checkHostTLS,
}

func hostFile(name string, member func(*spec) *string, description string) field {
	absolute := func(file string) error {
		if !path.IsAbs(file) {
			return errors.New("must be an absolute path outside the data directory")
		}
		return nil
	}
	return bind(model.HostTLSField+"."+name, member, checked(absolute), text(description)).causes(EffectReload, "")
}

func (r *reader) ident(p *element, into *[]string) {
	for _, item := range r.list(p) {
		var line string
		checked(config.CheckIdent)(r, item, &line)
		*into = append(*into, line)
	}
}

func (r *reader) checkHostTLS() {
	switch t := r.cluster.Spec.HostTLS; {
	case t == model.HostTLS{}:
	case t.Cert == "" || t.Key == "":
		r.invalid(r.at(model.HostTLSField), "needs both certificateFile and privateKeyFile")
	case t.CRL != "" && t.CA == "":
		r.invalid(r.at(model.HostTLSField+".caFile"), "is missing; crlFile needs it")
	}
}
