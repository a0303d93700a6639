package control_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/postgres/pgtest"
)

func TestInventoryKnowsAboutPAM(t *testing.T) {
	for _, v := range pgtest.Versions(t) {
		options, err := exec.Command(v.Bin+"/pg_config", "--configure").Output()
		if err == nil && strings.Contains(string(options), "--with-pam") == v.LacksPAM {
			t.Errorf("PostgreSQL %s: LacksPAM is %v, but it was built with %s", v.Version, v.LacksPAM, options)
		}
	}
}

func TestInventoryKnowsAboutLZ4(t *testing.T) {
	for _, v := range pgtest.Installed(t) {
		options, err := exec.Command(v.Bin+"/pg_config", "--configure").Output()
		if err == nil && strings.Contains(string(options), "--with-lz4") == v.LacksLZ4 {
			t.Errorf("PostgreSQL %s: LacksLZ4 is %v, but it was built with %s", v.Version, v.LacksLZ4, options)
		}
	}
}
