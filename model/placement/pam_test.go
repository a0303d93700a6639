package placement

import (
	"testing"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/hba"
)

func TestPAMLinesNeedABuildWithPAM(t *testing.T) {
	for _, line := range []string{
		"hostssl all +team all pam",
		`local all all pam pamservice="a b" # why`,
		`local "a#b" all "pam" "pamservice=a b"`,
		"local all all pam pam_use_hostname=1",
		"hostssl all all all pam clientcert=verify-ca",
		"local pam pam md5",
		`local all "a pam #" md5`,
		"local all all md5 # not pam",
	} {
		rule, err := hba.Parse(line)
		if err != nil {
			t.Fatal(err)
		}

		for _, lacks := range []bool{false, true} {
			host := &model.Host{Postgres: []model.PostgresVersion{{Major: 18, LacksPAM: lacks}}}
			unmet := Unmet(model.ClusterSpec{Version: 18, HBA: []string{line}}, host)
			if (len(unmet) > 0) != (rule.Method == "pam" && lacks) {
				t.Errorf("%s, LacksPAM %v: %v", line, lacks, unmet)
			}
		}
	}
}
