package e2e

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// shellBlock matches a fenced sh block in Markdown.
var shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```")

// skippedCommands maps the prefixes of documented commands that are not run to the reason.
var skippedCommands = map[string]string{
	"make ":                        "runs this test, or takes minutes",
	"PGCTL_LAB_LOAD=pgbench make ": "takes an hour",
	"go test ":                     "benchmarks; need the source tree",
	"scripts/install-postgres":     "already run by make test",
	"pgctl dev down --purge":       "every test of this package ends with it",
	"pgctl daemon ":                "the playground starts its own daemons",
	"pgctl up ":                    "TestJourney runs it on hosts that are reached over SSH",
	"pgctl move ":                  "the free host varies; covered by TestTuningAndMove",
	"pgctl init ":                  "covered by TestPackage on disposable hosts",
	"pgctl join ":                  "covered by TestPackage on disposable hosts",
	"pgctl upgrade":                "TestJourney upgrades hosts that are reached over SSH",
	"pgctl host reboot ":           "TestJourney reboots hosts that are reached over SSH",
	"pgctl host uninstall ":        "covered by TestLeaving on hosts that are reached over SSH",
	"pgctl release shop --plain":   "the other pages need shop; covered by TestLeaving",
	"pgctl host replace ":          "TestJourney replaces a host that is reached over SSH",
	"pgctl vip pool add ":          "the playground has no subnet; the lab's virtual IP scenarios add a pool",
	"kubectl ":                     "needs Kubernetes; covered by TestKubernetes",
	"podman ":                      "needs a container registry",
	"install -m ":                  "requires systemd",
	"systemctl ":                   "requires systemd",
	"journalctl ":                  "requires systemd",
	"pgctl sync ":                  "needs a repository; covered by TestGitSync",
	"ssh-keyscan ":                 "needs a git server",
	"pgctl secret set deploy-key ": "needs the output of ssh-keyscan",
	"age-keygen ":                  "not installed by make test",
	"pgctl settings set logs.":     "needs a log server; covered by TestConsole",
	"pgctl settings set oidc.":     "needs an identity provider; covered by TestLoginAtIdentityProvider",
	"pgctl webhook set ":           "needs a receiver; covered by TestWebhooks",
	"pgctl webhook test ":          "needs a receiver; covered by TestWebhooks",
	"pgctl login ":                 "covered by TestTokenRoles",
	"pgctl revoke ":                "would revoke this test's certificate; covered by TestTokenRoles",
	"pgctl dsn shop --user repo":   "the example declares no role report",
	"pgctl import ":                "needs a source; covered by TestImport",
	"pgctl backup ":                "shop has no repository; covered by TestPointInTimeRestore",
	"pgctl major-upgrade ":         "shop has the only version that is always installed; covered by TestMajorUpgrade",
	"pgctl changes ":               "shop has no repository; covered by TestUndoByName",
	"pgctl slots shop --forget ":   "shop has no logical slot; covered by TestSlotStaysLostAfterRestore",
	"pgctl restore ":               "shop has no repository; covered by TestPointInTimeRestore",
	"for part in /mnt/":            "covered by TestTotalLoss",

	"pgctl keys rotate ca --ca-from DIR": "needs the key of the root CA",
}

// expectedErrors maps the prefixes of commands that must fail to a substring of their output.
var expectedErrors = map[string]string{
	"pgctl switchover shop --to shop-2 --at": "is already scheduled for", // the page schedules a restart first
	"pgctl host remove dev-4":                "the daemon on dev-4 is still running",
	"pgctl raft recover dev-1":               "form a majority",
	"pgctl failover shop":                    "is not known to have failed", // the primary is healthy
}

// promptInput maps the prefixes of interactive commands to their input.
var promptInput = map[string]string{
	"pgctl delete shop":      "shop\n",
	"pgctl snapshot restore": "y\n",
	"pgctl psql shop":        "select 1;\n\\q\n",
}

// endlessCommands run until they are interrupted.
var endlessCommands = []string{"pgctl events shop --follow", "while ", "pgctl logs shop -f", "pgctl ui"}

// TestDocumentedCommands runs the documentation's shell blocks against the playground. The quick start runs
// first because the other pages build on it.
func TestDocumentedCommands(t *testing.T) {
	mainPath(t, "clusters", 125)

	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob(filepath.Join(root, "docs/*/*.md"))
	if err != nil {
		t.Fatal(err)
	}
	first := filepath.Join(root, "docs/getting-started/quickstart.md")
	readme := filepath.Join(root, "README.md")
	rest := slices.DeleteFunc(append(pages, readme), func(p string) bool { return p == first })
	pages = append([]string{first}, rest...)
	r := &docRunner{t: t}
	for _, page := range pages {
		r.dir = t.TempDir()
		for from, to := range map[string]string{
			root + "/examples": "examples", root + "/examples/shop.yaml": "shop.yaml", root + "/packaging": "packaging",
			testbed.dir + "/ca.pem":       "ca.pem",
			testbed.dir + "/operator.pem": "me.pem", testbed.dir + "/operator-key.pem": "me-key.pem",
		} {
			// Copy rather than link, because the commands modify files.
			if out, err := exec.Command("cp", "-r", from, filepath.Join(r.dir, to)).CombinedOutput(); err != nil {
				t.Fatalf("cp: %v %s", err, out)
			}
		}
		r.runPage(page)
		if page == first { // the quick start ends by stopping the playground
			mustRun(t, "dev", "up")
			waitHealthy(t, "shop", 2)
		}
	}
	if r.ran < 40 {
		t.Errorf("only %d commands were run", r.ran)
	}
	for prefix := range skippedCommands {
		if !slices.ContainsFunc(r.skipped, func(command string) bool { return strings.HasPrefix(command, prefix) }) {
			t.Errorf("skippedCommands entry %q matches no documented command", prefix)
		}
	}
	waitHealthy(t, "shop", 2)
	purgeCluster(t, "shop")
}

// docRunner runs the commands of documentation pages.
type docRunner struct {
	t   *testing.T
	dir string // working directory

	ran     int
	skipped []string
}

func (r *docRunner) runPage(page string) {
	r.t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(block[1], "while ") {
			r.run(filepath.Base(page), block[1])
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(block[1], "\\\n", " ")) {
			line, _, _ = strings.Cut(strings.TrimSpace(line), " #")
			line = strings.TrimSpace(line)
			if line != "" {
				r.run(filepath.Base(page), line)
			}
		}
	}
}

// run runs one command, replacing the example address with the playground's.
func (r *docRunner) run(page, command string) {
	r.t.Helper()
	for prefix := range skippedCommands {
		if strings.HasPrefix(command, prefix) {
			r.skipped = append(r.skipped, command)
			return
		}
	}
	for _, binary := range []string{"psql", "jq", "curl", "openssl"} {
		if _, err := exec.LookPath(binary); err != nil && regexp.MustCompile(`\b`+binary+`\b`).MatchString(command) {
			r.t.Logf("%s: %s: skipped, %s is not installed", page, command, binary)
			return
		}
	}
	// These commands need a settled cluster. In particular, a primary cannot verify a snapshot that was saved
	// during a sync rule change, or confirm itself after a restore once it is stopped.
	waits := []string{"pgctl switchover", "pgctl failover", "pgctl reinit", "pgctl snapshot save", "pgctl delete"}
	if slices.ContainsFunc(waits, func(prefix string) bool { return strings.HasPrefix(command, prefix) }) {
		waitHealthy(r.t, "shop", 2)
		if current, _ := primaryOf(r.t, "shop"); current == "shop-1" && strings.HasSuffix(command, "shop-1") {
			mustRun(r.t, "switchover", "shop", "--to", "shop-0", "--wait")
			waitHealthy(r.t, "shop", 2)
		}
	}
	r.ran++
	limit := waitTimeout
	if r.isEndless(command) {
		limit = 4 * time.Second
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	typed := strings.ReplaceAll(command, "10.0.0.11", "127.0.0.1")
	c := exec.CommandContext(ctx, "script", "-qec", typed, "/dev/null") // prompts need a terminal
	// script passes SIGTERM on to the command, whereas SIGKILL would leave that running.
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	var out bytes.Buffer
	stdin := strings.NewReader(lookupByPrefix(promptInput, command))
	c.Dir = r.dir
	c.Stdin = stdin
	c.Stdout = &out
	c.Stderr = &out
	c.WaitDelay = time.Second
	c.Env = append(testbed.env, "PAGER=cat", "PATH="+filepath.Dir(testbed.binary)+":"+os.Getenv("PATH"))
	err := c.Run()
	r.checkResult(ctx, page, command, out.String(), err)
}

func (r *docRunner) isEndless(command string) bool {
	return slices.ContainsFunc(endlessCommands, func(part string) bool { return strings.Contains(command, part) })
}

func (r *docRunner) checkResult(ctx context.Context, page, command, out string, err error) {
	r.t.Helper()
	status := 0
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		status = failed.ExitCode()
	}
	want := lookupByPrefix(expectedErrors, command)
	fails := false
	switch {
	case want != "":
		fails = status == 0 || !strings.Contains(out, want)
	case ctx.Err() != nil:
		fails = !r.isEndless(command) || strings.TrimSpace(out) == ""
	case strings.HasPrefix(command, "pgctl status"):
		fails = status != 0 && status != 3 && status != 4 // a host was killed just before
	case strings.HasPrefix(command, "pgctl diff"):
		fails = status != 0 && status != 10
	default:
		fails = err != nil
	}
	if fails {
		r.t.Errorf("%s: %s: %v (status %d)\n%s", page, command, err, status, out)
	}
}

// lookupByPrefix returns the entry whose key is the longest prefix of command, or "".
func lookupByPrefix(entries map[string]string, command string) (found string) {
	longest := ""
	for prefix, text := range entries {
		if strings.HasPrefix(command, prefix) && len(prefix) > len(longest) {
			longest = prefix
			found = text
		}
	}
	return found
}
