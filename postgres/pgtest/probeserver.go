package pgtest

import (
	"fmt"
	"testing"

	"github.com/pgctl/pgctl/model"
)

// OnOldestAndNewest runs a subtest for each of these two versions, or one if they are the same.
func OnOldestAndNewest(t *testing.T, test func(*testing.T, model.PostgresVersion)) {
	t.Helper()
	all := Installed(t)
	for n, version := range all {
		if n == 0 || n == len(all)-1 {
			t.Run(fmt.Sprint(version.Major), func(t *testing.T) { test(t, version) })
		}
	}
}

// CreateProbes creates [ProbeOwner], gives it the database postgres, and creates [ProbeSchema] and [ProbePolicy] there.
// The result returns what the server has logged since then, for [CheckProbes].
func (s *Server) CreateProbes() (log func() string) {
	s.t.Helper()
	s.SQL("create role " + ProbeOwner + " login; alter database postgres owner to " + ProbeOwner)
	s.SQL(ProbeSchema+ProbePolicy+probeDefaults, "--username="+ProbeOwner)

	start := len(s.Log())
	return func() string { return s.Log()[start:] }
}

// probeDefaults are those with which a careless session evaluates the most.
const probeDefaults = `
	alter database postgres set search_path = public, pg_catalog;
	alter database postgres set constraint_exclusion = on;`
