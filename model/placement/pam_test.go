package placement

import (
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestPAMLinesNeedABuildWithPAM(t *testing.T) {
	for line, needsPAM := range map[string]bool{
		"hostssl all +team all pam":                    true,
		`local "a#b" all "pam" "pamservice=a b"`:       true,
		"hostssl all all all pam clientcert=verify-ca": true,
		"local pam pam md5":                            false,
		"local all all md5 # not pam":                  false,
	} {
		for _, lacks := range []bool{false, true} {
			host := &model.Host{Postgres: []model.PostgresVersion{{Major: 18, LacksPAM: lacks}}}
			unmet := Unmet(model.ClusterSpec{Version: 18, HBA: []string{line}}, host)
			if (len(unmet) > 0) != (needsPAM && lacks) {
				t.Errorf("%s, LacksPAM %v: %v", line, lacks, unmet)
			}
		}
	}
}
