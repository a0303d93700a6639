package config

import (
	"slices"
	"testing"
)

func TestPAMLinesUsePgctlsService(t *testing.T) {
	for line, want := range map[string]string{
		"hostssl all +team all pam":            "hostssl all +team all pam pamservice=pgctl",
		`hostssl all "a b", c all pam # note`:  `hostssl all "a b",c all pam pamservice=pgctl`,
		"local all all pam pam_use_hostname=1": "local all all pam pam_use_hostname=1 pamservice=pgctl",
		"local all all pam pamservice=own":     "local all all pam pamservice=own",
		"local pam pam md5":                    "local pam pam md5",
		"# pam":                                "# pam",
	} {
		if got, err := (Settings{HBA: []string{line}}).userLines(nil); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got %q, %v", line, got, err)
		}
	}
}
