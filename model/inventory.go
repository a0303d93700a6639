package model

import (
	"slices"
	"strings"
)

// DefaultLocale is the locale of the Postgres Operator's clusters. pgctl up installs it on every host.
const DefaultLocale = "en_US.UTF-8"

// NormalizeLocale returns a locale name, language[_territory][.codeset][@modifier], with the codeset spelled as
// glibc does for lookups: "en_US.UTF-8" becomes "en_US.utf8".
func NormalizeLocale(name string) string {
	base, modifier, hasModifier := strings.Cut(name, "@")
	language, codeset, hasCodeset := strings.Cut(base, ".")
	if !hasCodeset {
		return name
	}

	codeset = strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') {
			return r
		}
		return -1
	}, strings.ToLower(codeset))
	if strings.Trim(codeset, "0123456789") == "" {
		codeset = "iso" + codeset
	}

	if hasModifier {
		codeset += "@" + modifier
	}
	return language + "." + codeset
}

// HasLocale reports whether the host is known to have a C library locale.
func (h *Host) HasLocale(name string) bool {
	name = NormalizeLocale(name)
	base, _, _ := strings.Cut(name, "@") // glibc falls back to the locale without the modifier
	return name == "C" || name == "POSIX" || slices.Contains(h.Locales, name) || slices.Contains(h.Locales, base)
}

// Installation returns the host's installation of a PostgreSQL major version.
func (h *Host) Installation(major int) (PostgresVersion, bool) {
	for _, v := range h.Postgres {
		if v.Major == major {
			return v, true
		}
	}
	return PostgresVersion{}, false
}

// MissingExtensions returns those of the extensions that the host is known to lack for a major version.
func (h *Host) MissingExtensions(major int, extensions []string) []string {
	postgres, _ := h.Installation(major)
	return slices.DeleteFunc(slices.Clone(extensions), func(name string) bool {
		return postgres.Extensions == nil || slices.Contains(postgres.Extensions, name)
	})
}
