package manifest

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/postgres/config"
)

// secretsSection covers the cluster's own certificate and the rotation of passwords.
var secretsSection = section{
	fields: slices.Concat([]field{{path: "spec.tls", treatment: object}}, tlsFields(), rotationFields()),
	check:  (*reader).checkSecrets,
	encode: encodeSecrets,
	diff:   diffSecrets,
}

var secretNames = nameRule{
	regexp.MustCompile(`^[-._A-Za-z0-9]+$`), 253, "letters, digits, dashes, underscores and dots",
}

// member is a manifest path and the value that it stands for.
type member[T any] struct {
	path  string
	value *T
}

func tlsMembers(t *model.TLS) []member[string] {
	return []member[string]{
		{"spec.tls.secretName", &t.SecretName},
		{"spec.tls.certificateFile", &t.CertificateFile},
		{"spec.tls.privateKeyFile", &t.PrivateKeyFile},
		{"spec.tls.caFile", &t.CAFile},
		{"spec.tls.caSecretName", &t.CASecretName},
	}
}

func rotationMembers(r *model.Rotation) []member[[]string] {
	return []member[[]string]{
		{"spec.usersWithSecretRotation", &r.NewLogin},
		{"spec.usersWithInPlaceSecretRotation", &r.InPlace},
		{"spec.usersIgnoringSecretRotation", &r.Never},
	}
}

func tlsFields() (fields []field) {
	for i, m := range tlsMembers(&model.TLS{}) {
		fields = append(fields, field{path: m.path, treatment: used, read: func(r *reader, p *element) {
			if s, ok := r.text(p); ok && s != "" && r.matches(p, s, secretNames) {
				*tlsMembers(&r.cluster.Spec.TLS)[i].value = s
			}
		}})
	}
	return fields
}

func rotationFields() (fields []field) {
	for i, m := range rotationMembers(&model.Rotation{}) {
		fields = append(fields, field{path: m.path, treatment: used, read: func(r *reader, p *element) {
			var roles []string
			for _, c := range r.list(p) {
				if s, ok := r.text(c); ok && r.matches(c, s, roleNames) {
					roles = append(roles, s)
				}
			}
			slices.Sort(roles)
			*rotationMembers(&r.cluster.Spec.Rotation)[i].value = slices.Compact(roles)
		}})
	}
	return fields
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
	}
	listed, users := map[string]string{}, spec.Roles()
	for _, m := range rotationMembers(&spec.Rotation) {
		for _, role := range *m.value {
			flags, declared := users[role]
			switch at := r.at(m.path); {
			case listed[role] != "":
				r.invalid(at, "role %s is also listed in %s", role, listed[role])
			case m.value == &spec.Rotation.Never:
			case !declared && (role != config.DefaultSuperuser || m.value != &spec.Rotation.InPlace):
				r.invalid(at, "role %s is not listed in spec.users", role)
			case slices.Contains(flags, "NOLOGIN"):
				r.warn(at, "has no effect on role "+role+", which cannot log in")
			case m.value == &spec.Rotation.NewLogin && len(role) > model.MaxRotatedRole:
				r.invalid(at, "role %s is longer than %d characters, which leaves no room for a date",
					role, model.MaxRotatedRole)
			}
			listed[role] = m.path
		}
	}
}

func encodeSecrets(e *encoder, c *model.Cluster) {
	for _, m := range rotationMembers(&c.Spec.Rotation) {
		e.setOptional(m.path, *m.value)
	}
	for _, m := range tlsMembers(&c.Spec.TLS) {
		e.setOptional(m.path, *m.value)
	}
}

func diffSecrets(d *differ, old, new *model.Cluster) {
	for i, m := range rotationMembers(&new.Spec.Rotation) {
		before := *rotationMembers(&old.Spec.Rotation)[i].value
		d.value(m.path, strings.Join(before, ", "), strings.Join(*m.value, ", "), EffectNone, "")
	}
	for i, m := range tlsMembers(&new.Spec.TLS) {
		d.value(m.path, *tlsMembers(&old.Spec.TLS)[i].value, *m.value, EffectReload, "")
	}
}
