package manifest

import (
	"regexp"
	"slices"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

const (
	newLoginPath = "spec.usersWithSecretRotation"
	inPlacePath  = "spec.usersWithInPlaceSecretRotation"
	neverPath    = "spec.usersIgnoringSecretRotation"
)

// secretsSection covers the cluster's own certificate and the rotation of passwords.
var secretsSection = section{
	fields: []field{
		bind(newLoginPath, func(s *spec) *[]string { return &s.Rotation.NewLogin },
			(*reader).roleSet, listOf(text(""), "Roles whose rotation creates a new login role")).causes(EffectNone, ""),
		bind(inPlacePath, func(s *spec) *[]string { return &s.Rotation.InPlace },
			(*reader).roleSet, listOf(text(""), "Roles whose rotation replaces the password")).causes(EffectNone, ""),
		bind(neverPath, func(s *spec) *[]string { return &s.Rotation.Never },
			(*reader).roleSet, listOf(text(""), "Roles whose password is never rotated")).causes(EffectNone, ""),
		{path: "spec.tls", treatment: object},
		bind("spec.tls.secretName", func(s *spec) *string { return &s.TLS.SecretName },
			(*reader).secretName, text("Secret with the server certificate")).causes(EffectReload, ""),
		bind("spec.tls.certificateFile", func(s *spec) *string { return &s.TLS.CertificateFile },
			(*reader).secretName,
			text("Key of the certificate in that secret; default tls.crt")).causes(EffectReload, ""),
		bind("spec.tls.privateKeyFile", func(s *spec) *string { return &s.TLS.PrivateKeyFile },
			(*reader).secretName,
			text("Key of the private key in that secret; default tls.key")).causes(EffectReload, ""),
		bind("spec.tls.caFile", func(s *spec) *string { return &s.TLS.CAFile },
			(*reader).secretName, text("Key of the CAs of client certificates")).causes(EffectReload, ""),
		bind("spec.tls.crlFile", func(s *spec) *string { return &s.TLS.CRLFile },
			(*reader).secretName, text("Key of their revocation lists, in the same secret")).causes(EffectReload, ""),
		bind("spec.tls.caSecretName", func(s *spec) *string { return &s.TLS.CASecretName },
			(*reader).secretName, text("Secret with the CA certificate, if it is another")).causes(EffectReload, ""),
	},
	check: (*reader).checkSecrets,
}

var secretNames = nameRule{
	regexp.MustCompile(`^[-._A-Za-z0-9]+$`), 253, "letters, digits, dashes, underscores and dots",
}

func (r *reader) secretName(p *element, into *string) {
	if s, ok := r.text(p); ok && s != "" && r.matches(p, s, secretNames) {
		*into = s
	}
}

func (r *reader) roleSet(p *element, into *[]string) {
	roleNames.readList(r, p, into)
	slices.Sort(*into)
	*into = slices.Compact(*into)
}

func (r *reader) checkSecrets() {
	spec := &r.cluster.Spec
	switch t := &spec.TLS; {
	case t.SecretName == "":
		if _, given := r.lines["spec.tls.secretName"]; !given && *t != (model.TLS{}) {
			r.invalid(r.at("spec.tls.secretName"), "is missing")
		}
		*t = model.TLS{} // as in the operator, an empty name disables the section
	case t.CASecretName != "" && t.CAFile == "":
		r.invalid(r.at("spec.tls.caFile"), "is missing; it names the key in caSecretName")
	case t.CRLFile != "" && t.CAFile == "":
		r.invalid(r.at("spec.tls.caFile"), "is missing; crlFile needs it")
	}

	listed := map[string]string{}
	users := spec.Roles()
	paths := []string{newLoginPath, inPlacePath, neverPath}
	for i, roles := range [][]string{spec.Rotation.NewLogin, spec.Rotation.InPlace, spec.Rotation.Never} {
		for _, role := range roles {
			flags, declared := users[role]
			switch at := r.at(paths[i]); {
			case listed[role] != "":
				r.invalid(at, "role %s is also listed in %s", role, listed[role])
			case paths[i] == neverPath:
			case !declared && (role != config.DefaultSuperuser || paths[i] != inPlacePath):
				r.invalid(at, "role %s is not listed in spec.users", role)
			case slices.Contains(flags, "NOLOGIN"):
				r.warn(at, "has no effect on role "+role+", which cannot log in")
			case paths[i] == newLoginPath && len(role) > model.MaxRotatedRole:
				r.invalid(at, "role %s is longer than %d characters, which leaves no room for a date",
					role, model.MaxRotatedRole)
			}
			listed[role] = paths[i]
		}
	}
}
