package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/internal/manual"
	"github.com/pgctl/pgctl/lab/browser"
)

// notAskedWithoutQuorum lists the commands, with their subcommands, that the test below does not run.
var notAskedWithoutQuorum = []string{
	// These call no daemon.
	"manifest validate", "manifest schema", "explain", "version", "completion", "help", "dev", "host init",
	"system kube manifests", "backup extract", "system debug replay", "access certificate ca",
	"access certificate renew",
	"context list", "context use", "context delete",
	// These need SSH, Kubernetes, a terminal or a lost installation before they call one.
	"up", "host join", "host add", "host replace", "host reboot", "host uninstall", "upgrade minor", "system upgrade",
	"system rollback", "system kube run", "system recover", "context login", "cluster edit",
	// This one does not end. The console is tested in a browser.
	"ui",
}

// argumentsWithoutQuorum has those of the commands for which the words of their usage are not enough.
var argumentsWithoutQuorum = map[string]string{
	"access certificate revoke": strings.Repeat("ab", 32),
	"access key rotate":         "gossip",
	"access team apply":         "-f DIR/team.yaml",
	"access token create":       "robot --role viewer",
	"adopt":                     "old --patroni http://127.0.0.1:1 --dry-run",
	"client terminate":          "shop --user app",
	"cluster compare":           "shop shop",
	"cluster leftover delete":   "shop 1",
	"cluster query":             "shop --sql select",
	"delete":                    "shop --confirm shop",
	"dsn":                       "shop",
	"manifest export":           "--dir DIR/export",
	"migration import":          "old --team acme --from postgres://postgres@127.0.0.1:1?passfile=DIR/pgpass",
	"operation wait":            "1 --timeout 10s",
	"restart":                   "shop",
	"role retire":               "shop app",
	"role rotate":               "shop app",
	"rollout wait":              "ROLLOUT --timeout 10s",
	"secret set":                "key a=b",
	"system debug bundle":       "DIR/bundle",
	"system debug profile":      "dev-1 heap DIR/profile",
	"system dns enable-updates": "127.0.0.1:1 --tsig-key-file DIR/tsig",
	"system kit":                "DIR/kit --passphrase-file DIR/phrase",
	"system raft restore":       "DIR/snapshot --yes",
	"system raft save":          "DIR/second",
	"system setting apply":      "-f DIR/settings.yaml",
	"system setting diff":       "-f DIR/settings.yaml",
	"system vip add":            "pool 10.0.0.1-10.0.0.9",
	"system webhook delete":     "--installation",
	"system webhook set":        "--installation",
	"system webhook test":       "--installation",
}

func TestEveryCommandSaysThatThereIsNoQuorum(t *testing.T) {
	rareCase(t, "hosts")

	apply(t, manifest("shop", 1, ""))
	dir := t.TempDir()
	for name, text := range map[string]string{
		"shop.yaml":     manifest("shop", 2, ""),
		"tsig":          `key pgctl { algorithm hmac-sha256; secret "c2VjcmV0"; };`,
		"pgpass":        "*:*:*:*:secret",
		"phrase":        "correct horse battery staple",
		"settings.yaml": "custom.key: value",
		"team.yaml":     "{apiVersion: acid.zalan.do/v1, kind: PostgresTeam, metadata: {name: acme}, spec: {}}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, "system", "raft", "save", filepath.Join(dir, "snapshot"))

	killHost(t, "dev-2")
	killHost(t, "dev-3")
	waitForOutput(t, []string{"list"}, "no Raft quorum", "shop")

	var running errgroup.Group
	running.SetLimit(12)
	for _, line := range commandsWithoutQuorum(t) {
		running.Go(func() error {
			started := time.Now()
			out, _ := runCLI("", strings.Fields(strings.ReplaceAll(line, "DIR", dir))...)
			t.Logf("%4.1f s: %s", time.Since(started).Seconds(), line)

			isGroup := strings.Contains(out, "COMMANDS:")
			if !isGroup && !containsAll(out, []string{"no Raft quorum", api.RunbookQuorum}) {
				t.Errorf("pgctl %s does not say so:\n%s", line, out)
			}
			return nil
		})
	}
	_ = running.Wait()

	mustRun(t, "dev", "start", "dev-2")
	eventually(t, "the warning ends", func() (bool, string) {
		out, err := runCLI("", "system", "setting", "set", "custom.quorum", "back")
		return err == nil && !strings.Contains(out, "no Raft quorum"), out
	})
}

func TestConsoleSaysThatThereIsNoQuorum(t *testing.T) {
	rareCase(t, "console")

	killHost(t, "dev-2")
	killHost(t, "dev-3")
	c := console{browser.Start(t), t}
	link := startCLI(t, "ui", "--no-browser")()
	c.Open(link)
	c.Await(`find(".notice", "No Raft quorum")`)
	c.Screenshot("no-quorum")
	c.visit("/create")
	c.Await(`find("footer button", "Create cluster").disabled`)

	c.Open(c.text(`find(".notice a", "Runbook").href`))
	c.Await(`find("h1", "No Raft quorum") && find("pre", "pgctl system raft recover")`)
	c.Screenshot("runbook")

	c.Open(link)
	c.Await(`find(".notice", "No Raft quorum")`)
	mustRun(t, "dev", "start", "dev-2")
	c.Await(`!find(".notice", "No Raft quorum")`)
}

// commandsWithoutQuorum returns a command line for each command in the generated reference.
func commandsWithoutQuorum(t *testing.T) (lines []string) {
	reference, _ := manual.Find("reference/cli")
	optional := regexp.MustCompile(`\[.*\]`)
	examples := strings.NewReplacer("FILE|DIR|-", "DIR/shop.yaml", "CLUSTER|INSTANCE", "shop", "NEW-CLUSTER", "copy",
		"CLUSTER", "shop", "INSTANCE", "shop-0", "HOST", "dev-1", "ROLE", "postgres", "DATABASE", "app", "SLOT", "feed",
		"OPERATION", "1", "BACKUP", "1", "SETTING", "custom.key", "SECRET", "key", "TOKEN", "robot", "TEAM", "acme",
		"POOL", "pool", "NEW-SOURCE", "infra", "SOURCE", "infra", "URL", "https://git.example/x")

	for _, heading := range regexp.MustCompile(`(?m)^#+ pgctl (.*)$`).FindAllStringSubmatch(reference.Markdown, -1) {
		name := heading[1]
		if slices.ContainsFunc(notAskedWithoutQuorum, func(s string) bool { return strings.HasPrefix(name+" ", s+" ") }) {
			continue
		}

		arguments, listed := argumentsWithoutQuorum[name]
		usage := regexp.MustCompile("```text\npgctl " + name + " ([^a-z].*)").FindStringSubmatch(reference.Markdown)
		if !listed && usage != nil {
			arguments = examples.Replace(optional.ReplaceAllString(usage[1], ""))
		}
		lines = append(lines, name+" "+arguments)
	}
	if len(lines) < 100 {
		t.Fatalf("found only these commands: %q", lines)
	}
	return lines
}
