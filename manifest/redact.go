package manifest

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

var (
	secretName   = regexp.MustCompile(`(?i)passw|passphrase|secret|token|credential|conninfo|(api|access|private)_?key`)
	secretOption = regexp.MustCompile(`(?i)(\w*(?:passw|secret)\w*=)("[^"]*"|\S+)`)
)

// Redact returns a shallow copy of c with likely secrets in parameters, pg_hba lines and the mask of a clone
// replaced by "(hidden)".
func Redact(c *model.Cluster) *model.Cluster {
	redacted := *c
	redacted.Spec.Parameters = maps.Clone(c.Spec.Parameters)
	for name, value := range redacted.Spec.Parameters {
		redacted.Spec.Parameters[name] = redactValue(".parameters."+name, value)
	}

	redacted.Spec.HBA = slices.Clone(c.Spec.HBA)
	for i, line := range redacted.Spec.HBA {
		redacted.Spec.HBA[i] = redactOptions(line)
	}

	if c.Spec.Clone.Mask != "" {
		redacted.Spec.Clone.Mask = redactedValue
	}
	if c.Status.Data.Origin != nil && c.Status.Data.Origin.Clone.Mask != "" {
		redacted.Status.Data.Origin = new(*c.Status.Data.Origin)
		redacted.Status.Data.Origin.Clone.Mask = redactedValue
	}
	return &redacted
}

// IsRedacted reports whether Redact has hidden anything in c.
func IsRedacted(c *model.Cluster) bool {
	hidden := func(s string) bool { return strings.Contains(s, redactedValue) }
	return slices.ContainsFunc(c.Spec.HBA, hidden) || c.Spec.Clone.Mask == redactedValue ||
		slices.ContainsFunc(slices.Collect(maps.Values(c.Spec.Parameters)), hidden)
}

const redactedValue = "(hidden)"

// redactValue hides the value of a parameter whose name suggests a secret, to keep it out of plans, logs and
// events.
func redactValue(path, value string) string {
	_, name, _ := strings.Cut(path, ".parameters.")
	if value != "" && secretName.MatchString(name) {
		return redactedValue
	}
	return value
}

// redactOptions hides the values of pg_hba options such as ldapbindpasswd and radiussecrets.
func redactOptions(lines string) string {
	return secretOption.ReplaceAllString(lines, "${1}"+redactedValue)
}
