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
	"testing"
	"time"
)

// shellBlock is a block of commands in a page.
var shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```")

// skippedCommands are the commands of the documentation that are not run here, by how they begin, and why.
var skippedCommands = map[string]string{
	"make ":                      "it is what runs this, or takes minutes: the demo, the benchmarks",
	"scripts/install-postgres":   "make test has done it before",
	"pgctl dev down --purge":     "every run of this package ends with it",
	"pgctl daemon ":              "the playground's daemons run with configurations of their own",
	"pgctl up ":                  "TestJourney runs it on hosts that are reached over SSH",
	"pgctl init ":                "TestPackage makes an installation of machines that it may change",
	"pgctl join ":                "TestPackage makes an installation of machines that it may change",
	"pgctl upgrade":              "TestJourney upgrades hosts that are reached over SSH",
	"pgctl host reboot ":         "TestJourney reboots hosts that are reached over SSH",
	"pgctl host replace ":        "TestJourney replaces a host that is reached over SSH",
	"install -m ":                "it is for hosts with systemd",
	"systemctl ":                 "it is for hosts with systemd",
	"journalctl ":                "it is for hosts with systemd",
	"age-keygen ":                "the program is not installed by make test",
	"pgctl login ":               "TestRolesOfTokens logs in",
	"pgctl revoke ":              "it would end the certificate of whoever types all this; TestRolesOfTokens revokes one",
	"pgctl host authority ":      "the playground's servers have one; TestCertificatesRenewThemselves uses it",
	"pgctl dsn shop --user repo": "the example declares no role report",
	"pg_basebackup ":             "TestRecoveryAcrossAFailover runs it",
	"cp -a /backup/shop ":        "TestRecoveryAcrossAFailover runs it",
}

// expectedErrors are how a command ends that does not end with 0: what it says then.
var expectedErrors = map[string]string{
	"pgctl switchover shop --to shop-2 --at": "is already scheduled for", // the page has scheduled a restart before
	"pgctl host remove dev-4":                "the daemon on dev-4 is still running",
	"pgctl raft recover dev-1":               "form a majority",
	"pgctl failover shop":                    "is not known to have failed", // of a leader that is well
}

// promptInput are what a person types when a command asks.
var promptInput = map[string]string{"pgctl delete shop": "shop\n", "pgctl snapshot restore": "restore\n", "pgctl psql shop": "select 1;\n\\q\n"}

// endlessCommands are commands that go on until somebody ends them.
var endlessCommands = []string{"pgctl events shop --follow", "while "}

// TestDocumentedCommands runs every command that a block of the documentation shows, in order, against the
// playground; pages that build on the quick start after it.
func TestDocumentedCommands(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob(filepath.Join(root, "docs/*.md"))
	if err != nil {
		t.Fatal(err)
	}
	first := filepath.Join(root, "docs/quickstart.md")
	pages = append([]string{first}, slices.DeleteFunc(append(pages, filepath.Join(root, "README.md")), func(p string) bool { return p == first })...)
	r := &docRunner{t: t}
	t.Cleanup(func() { _, _ = runCLI("", "dev", "up") }) // pages kill hosts: no other scenario is to miss them when this one fails
	for _, page := range pages {
		r.dir = t.TempDir()
		for from, to := range map[string]string{
			root + "/examples": "examples", root + "/examples/shop.yaml": "shop.yaml", root + "/packaging": "packaging",
			testbed.dir + "/ca.pem": "ca.pem", testbed.dir + "/operator.pem": "me.pem", testbed.dir + "/operator-key.pem": "me-key.pem",
		} {
			if out, err := exec.Command("cp", "-r", from, filepath.Join(r.dir, to)).CombinedOutput(); err != nil { // no links: pages write files
				t.Fatalf("cp: %v %s", err, out)
			}
		}
		r.runPage(page)
		if page == first { // it ends with the playground's
			mustRun(t, "dev", "up")
			waitHealthy(t, "shop", 2)
		}
	}
	if r.ran < 40 {
		t.Errorf("only %d commands were run", r.ran)
	}
	for prefix := range skippedCommands {
		if !slices.ContainsFunc(r.skipped, func(command string) bool { return strings.HasPrefix(command, prefix) }) {
			t.Errorf("no page shows a command %q: it needs no exception", prefix)
		}
	}
	waitHealthy(t, "shop", 2)
	purgeCluster(t, "shop")
}

// docRunner types what the pages say.
type docRunner struct {
	t   *testing.T
	dir string // where it is typed

	ran     int
	skipped []string // what was not run
}

func (r *docRunner) runPage(page string) {
	r.t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, block := range shellBlock.FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(block[1], "while ") || strings.Contains(block[1], "recovery.signal") {
			r.run(filepath.Base(page), block[1])
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(block[1], "\\\n", " ")) {
			line, _, _ = strings.Cut(strings.TrimSpace(line), " #")
			if line = strings.TrimSpace(line); line != "" {
				r.run(filepath.Base(page), line)
			}
		}
	}
}

// run types one command, with this installation's address for that of the page.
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
			r.t.Logf("%s: %s: not run, there is no %s here", page, command, binary)
			return
		}
	}
	// What a person waits for as well. A state that was saved in the middle of a change of the rule is one of which a
	// leader cannot prove that it is current.
	waits := []string{"pgctl switchover", "pgctl reinit", "pgctl snapshot save"}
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
	c := exec.CommandContext(ctx, "script", "-qec", typed, "/dev/null") // with a terminal, since some ask
	var out bytes.Buffer
	c.Dir, c.Stdin, c.Stdout, c.Stderr, c.WaitDelay = r.dir, strings.NewReader(lookupByPrefix(promptInput, command)), &out, &out, time.Second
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
	want, fails := lookupByPrefix(expectedErrors, command), false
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

// lookupByPrefix finds the entry whose key a command begins with; "" for none. The longest counts.
func lookupByPrefix(entries map[string]string, command string) (found string) {
	longest := ""
	for prefix, text := range entries {
		if strings.HasPrefix(command, prefix) && len(prefix) > len(longest) {
			longest, found = prefix, text
		}
	}
	return found
}
