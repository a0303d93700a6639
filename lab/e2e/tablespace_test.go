package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The playground's hosts share a file system, so each copy must keep its tablespace apart from the primary's.
func TestTablespaceIsCopiedAndPurged(t *testing.T) {
	location := testbed.dir + "/quick"
	if err := os.Mkdir(location, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(location, 0o777); err != nil { // PostgreSQL may run as another user
		t.Fatal(err)
	}
	location += "/space"
	yard := func(instances int) string {
		return strings.Replace(manifest("yard", instances), "{app: []}", "{app: [SUPERUSER]}", 1)
	}
	apply(t, yard(1))
	execOnPrimary(t, "yard", "COPY (SELECT LIMIT 0) TO PROGRAM 'mkdir "+location+"'",
		"CREATE TABLESPACE quick LOCATION '"+location+"'", "CREATE TABLE box TABLESPACE quick AS SELECT 7 AS n")
	apply(t, yard(2))
	mustRun(t, "reinit", "yard", "yard-1", "--wait")
	waitForEvent(t, "yard", "is kept in", location+"/pgctl-")
	waitForResult(t, instanceDSN(t, "yard", hostOf(t, "yard", "yard-1")), "SELECT n FROM box", "7")
	if n := countFiles(t, location+"/pgctl-*/PG_15_*"); n != 2 {
		t.Errorf("%d copies of the tablespace, want the standby's old and new one", n)
	}
	purgeCluster(t, "yard")
	eventually(t, "the tablespace is deleted", func() (bool, string) {
		entries, err := os.ReadDir(location)
		return err == nil && len(entries) == 0, fmt.Sprint(entries, err)
	})
}
