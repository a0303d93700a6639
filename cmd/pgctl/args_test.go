package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgctl/pgctl/model"
)

func TestParseLine(t *testing.T) {
	for typed, want := range map[string]string{
		"--context a host -o json drain db1 -y": "host drain --context=a --output=json --yes=true -- db1",
		"restart shop --wait=false":             "restart --wait=false -- shop",
		"apply -f -":                            "apply --file=- --",
		"psql shop -- -c --help":                "psql -- shop -- -c --help",
		"system setting set key -- -1":          "system setting set -- key -1",
		"delete help":                           "delete -- help",
		"--version":                             "version --",
		"wal push --error-file '' file":         "wal push --error-file= -- file",
	} {
		l, err := parseLine(commands(), splitTyped(typed))
		if got := strings.Join(l.canonical(), " "); err != nil || l.help || got != want {
			t.Errorf("%s: got %s, %v", typed, got, err)
		}
	}
}

func TestOptionalArgumentMayComeFirst(t *testing.T) {
	c := &command{ArgsUsage: "[CLUSTER] LEFTOVER"}
	for n, valid := range []bool{false, true, true, false} {
		if err := c.checkArguments(slices.Repeat([]string{"a"}, n)); (err == nil) != valid {
			t.Errorf("%d arguments: %v", n, err)
		}
	}
}

// rejectionOf returns the message and hint for a wrong command line.
func rejectionOf(t *testing.T, typed string) string {
	t.Helper()
	l, err := parseLine(commands(), splitTyped(typed))
	switch {
	case err != nil:
	case l.command.isGroup():
		err = l.missingVerb()
	default:
		err = l.checkArguments()
	}

	if err == nil || exitStatusOf(err) != exitUsage {
		t.Errorf("%s: got %v, want a usage error", typed, err)
		return ""
	}
	return model.Message(err)
}

func TestWrongOptions(t *testing.T) {
	for typed, want := range map[string]string{
		"list --team ''":                  "--team is empty",
		"--context= delete shop":          "--context is empty",
		"restore shop --to-time ''":       "--to-time is empty",
		"switchover shop --to --dry-run":  "--to requires a value",
		"restart --wait false":            "use --wait=false",
		"restart shop --no-wait":          "use --wait=false",
		"--context prod dev down":         "unknown option --context",
		"list --key me.pem":               "did you mean --key-file?",
		"instance move shop-1 --to db2":   "did you mean --to-host?",
		"backup prune shop --before 3d":   "did you mean --ended-before?",
		"role password shop app --rotate": "pgctl role rotate?",
		"restore shop --as copy":          "pgctl clone",
		"restore shop --database orders":  "pgctl undo",
		"restore shop --table=items":      "pgctl undo",
		"restore shop --undo":             "--revert",
	} {
		if got := rejectionOf(t, typed); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", typed, got, want)
		}
	}
}

func TestGuessesLeadToTheCommand(t *testing.T) {
	for want, guesses := range map[string]string{
		"access certificate ca":     "ca",
		"access certificate revoke": "revoke",
		"access key":                "keys",
		"access team":               "team",
		"access token create":       "token create ci, create token",
		"apply":                     "create cluster, cluster create, scale shop, role create",
		"backup delete":             "delete backup shop 1, backup rm",
		"client list":               "clients shop",
		"client terminate":          "terminate shop",
		"cluster advise":            "advise",
		"cluster compare":           "compare a b",
		"cluster edit":              "edit shop, edit-config shop",
		"cluster leftover list":     "leftovers",
		"cluster pause":             "pause shop, puase shop",
		"cluster reload":            "reload shop",
		"cluster resume":            "resume shop",
		"cluster slot list":         "slots shop",
		"cluster undelete":          "undelete shop",
		"context login":             "login",
		"context use":               "use-context prod, context switch prod, config use-context prod",
		"database drop":             "drop, drop database shop orders",
		"dsn":                       "service-file",
		"host drain":                "drain db1, cordon db1",
		"host init":                 "init",
		"host join":                 "join",
		"host list":                 "hosts, list hosts, get nodes, host ls",
		"host rebalance":            "rebalance",
		"instance move":             "move shop-1",
		"instance reinit":           "reinit shop shop-1, reinitialize",
		"list":                      "cluster list, get clusters, clusters, ls",
		"manifest export":           "export",
		"manifest git":              "sync",
		"manifest git show":         "sync status",
		"manifest schema":           "schema",
		"manifest validate":         "validate -f shop.yaml",
		"migration cutover":         "cutover shop",
		"migration import":          "import shop",
		"operation list":            "operations",
		"operation wait":            "operations wait 1",
		"role password":             "password shop app",
		"show":                      "describe shop, topology, show-config",
		"status":                    "stauts, cluster status",
		"system debug":              "debug",
		"system dns":                "dns",
		"system kit":                "backup kit",
		"system kube":               "kube",
		"system raft list":          "servers",
		"system raft recover":       "raft recover",
		"system raft save":          "snapshot save",
		"system recover":            "backup recover",
		"system setting":            "settings",
		"system upgrade":            "upgrade",
		"system vip":                "vip, vip pool add",
		"system webhook":            "webhook",
		"undo":                      "changes shop",
		"upgrade":                   "major-upgrade",
		"upgrade cutover":           "cutover",
		"upgrade show":              "major-upgrade show shop",
	} {
		for guess := range strings.SplitSeq(guesses, ", ") {
			_, hint, _ := strings.Cut(rejectionOf(t, guess), "\n")
			if !strings.Contains(hint, "pgctl "+want) {
				t.Errorf("%s: got %q, want %s", guess, hint, want)
			}
		}
	}
}

func TestUsageErrorsRepeatNoSecret(t *testing.T) {
	for _, typed := range []string{
		"pgctl_hunter2", "postgres://app:hunter2@db", "list --token=hunter2", "psql shop -phunter2",
		"role rotate shop app hunter2", "context login --oidc=hunter2", "secret password=hunter2",
	} {
		if got := rejectionOf(t, typed); strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s", typed, got)
		}
	}
}

func FuzzParseLine(f *testing.F) {
	for _, seed := range []string{
		"-o json host --context=a drain db1 -y", `psql shop -- -c "select 1"`, "help -- host", "get nodes", `show a\ b '`,
	} {
		f.Add(seed)
	}

	tree := commands()
	f.Fuzz(func(t *testing.T, typed string) {
		cursorAfter(tree, "pgctl "+typed).paths()

		l, err := parseLine(tree, splitTyped(typed))
		if err == nil {
			err = l.checkArguments()
		}
		if err != nil && exitStatusOf(err) != exitUsage {
			t.Fatalf("%v is no usage error", err)
		}
		if err != nil || l.help {
			return
		}

		again, err := parseLine(tree, l.canonical())
		if err != nil || !slices.Equal(again.canonical(), l.canonical()) {
			t.Fatalf("%q parses as %q, %v", l.canonical(), again.canonical(), err)
		}
	})
}
