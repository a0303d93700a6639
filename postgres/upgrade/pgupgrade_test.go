package upgrade

import (
	"io/fs"
	"strings"
	"testing"
)

const outputDir = "/data/new/pg_upgrade_output.d/20261226T014000.000"

func TestExplainFailure(t *testing.T) {
	files := map[string]string{
		outputDir + "/tables_using_reg.txt": "In database: app\n  public.t.c\n",
		outputDir + "/log/pg_upgrade_utility.log": "ALTER ROLE app PASSWORD 'secret';\n" +
			"psql:globals.sql:30: ERROR:  unrecognized configuration parameter \"force_parallel_mode\"\n",
	}
	read := func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}
		return nil, fs.ErrNotExist
	}
	for output, want := range map[string]string{
		"Checking cluster versions   ok\nRestoring global objects in the new cluster   \n*failure*\n\n" +
			"Consult the last few lines of \"" + outputDir + "/log/pg_upgrade_utility.log\" for\n" +
			"the probable cause of the failure.\nFailure, exiting\n": `Restoring global objects in the new cluster: ` +
			`unrecognized configuration parameter "force_parallel_mode"`,
		"Checking cluster versions   ok\nChecking for reg* data types   fatal\n\nA list is in the file:\n    " +
			outputDir + "/tables_using_reg.txt\nFailure, exiting\n": "Checking for reg* data types A list is in the file: " +
			"In database: app public.t.c",
	} {
		if got := explainFailure(output, read); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func FuzzExplainFailure(f *testing.F) {
	f.Add("a ok\nb\n*failure*\n\""+outputDir+"/log/x.log\"", "ERROR:  no\n")
	f.Fuzz(func(t *testing.T, output, file string) {
		got := explainFailure(output, func(string) ([]byte, error) { return []byte(file), nil })
		if len([]rune(got)) > 1004 || strings.Contains(got, "\n") {
			t.Errorf("not one short line: %q", got)
		}
	})
}
