package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/api/output"
)

// leaf is a command that people call.
type leaf struct {
	*command
	path string // such as "host drain"
}

func allLeaves() (all []leaf) {
	for _, d := range rootCommand(commands()).leaves() {
		all = append(all, leaf{d.command, strings.Join(d.path, " ")})
	}
	return all
}

func (l leaf) has(option string) bool {
	return slices.ContainsFunc(l.allFlags(), func(f cli.Flag) bool { return f.Names()[0] == option })
}

// TestRules checks the rules for commands in docs/CONTRIBUTING.md, as far as they do not follow from a declaration.
func TestRules(t *testing.T) {
	checkGroups(t, commands())
	checkOneDefinition(t)

	meanings := map[string]string{}
	for _, l := range allLeaves() {
		t.Run(l.path, func(t *testing.T) {
			checkHelp(t, l)
			checkValues(t, l)
			checkOptions(t, l, meanings)
			checkEffect(t, l)
			checkWaiting(t, l)
			checkOutput(t, l)
			checkFilters(t, l)
		})
	}
}

func checkGroups(t *testing.T, commands []*command) {
	for _, c := range commands {
		if c.Hidden || len(c.Subcommands) == 0 {
			continue
		}
		if c.Run != nil || c.Action != nil || c.ArgsUsage != "" {
			t.Errorf("group %s does something without a verb", c.Name)
		}
		if strings.HasSuffix(c.Name, "s") && !slices.Contains([]string{"access", "class", "dns"}, c.Name) {
			t.Errorf("group %s is not a singular noun", c.Name)
		}
		checkGroups(t, c.Subcommands)
	}
}

func checkHelp(t *testing.T, l leaf) {
	_, examples, _ := strings.Cut(l.Description, "Examples:")
	if l.Usage == "" || !strings.Contains(examples, "pgctl "+l.path) {
		t.Error("the help lacks a summary or an example")
	}
}

// freeText has the names of values that need no completer.
var freeText = strings.Fields(`
	ADDRESS BRANCH CALLER CIDR COMMAND DSN DURATION EXTENSION FINGERPRINT IMAGE INDEX INSTALLATION KEY LIST LSN NAME
	NAMESPACE NUMBER OBJECT PATH PATTERN PID PORT PSQL-ARGUMENTS RANGE REGION SELECTOR SIZE STATEMENT TABLE TIME UID
	URL USER VALUE VERSION`)

var (
	valueName  = regexp.MustCompile(`[A-Z][A-Z0-9-]*`)
	backquoted = regexp.MustCompile("`([^`]+)`")
)

// valueOf returns what the help calls the value of an option, or "" for a switch.
func valueOf(f cli.Flag) string {
	documented := f.(cli.DocGenerationFlag)
	if !documented.TakesValue() {
		return ""
	}
	if m := backquoted.FindStringSubmatch(documented.GetUsage()); m != nil {
		return m[1]
	}
	return "UNNAMED"
}

func isChoice(value string) bool { return value != "" && !valueName.MatchString(value) }

func checkValues(t *testing.T, l leaf) {
	names := valueName.FindAllString(l.ArgsUsage, -1)
	if slices.Contains(names, "NAME") || slices.Contains(names, "ID") {
		t.Errorf("the arguments %s are not named for what they are", l.ArgsUsage)
	}
	if regexp.MustCompile(`CLUSTER \[?INSTANCE`).MatchString(l.ArgsUsage) {
		t.Error("an instance needs no cluster before it")
	}

	for _, f := range l.allFlags() {
		names = append(names, valueName.FindAllString(valueOf(f), -1)...)
	}
	for _, name := range names {
		_, completed := completers[name]
		if !completed && !slices.Contains(freeText, name) && !strings.HasPrefix(name, "NEW-") {
			t.Errorf("%s is neither in completers nor in freeText", name)
		}
	}
}

var secretWords = regexp.MustCompile(`\b(key|token|passphrase|password|secret|kit)\b`)

// checkOptions compares the options with meanings, which has the aliases and value of those seen so far.
func checkOptions(t *testing.T, l leaf, meanings map[string]string) {
	var seen []string
	for _, f := range l.allFlags() {
		for _, name := range f.Names() {
			if slices.Contains(seen, name) {
				t.Errorf("option %s is there twice", name)
			}
			seen = append(seen, name)
		}

		name := f.Names()[0]
		value := valueOf(f)
		if isChoice(value) {
			value = "CHOICE"
		}
		meaning := strings.Join(f.Names(), ",") + " " + value
		if other, ok := meanings[name]; ok && other != meaning {
			t.Errorf("%q is %q in another command", meaning, other)
		}
		meanings[name] = meaning

		isSecret := value == "FILE" && secretWords.MatchString(name+" "+f.(cli.DocGenerationFlag).GetUsage())
		if isSecret && !strings.HasSuffix(name, "file") {
			t.Errorf("--%s takes the file of a secret, but does not end in -file", name)
		}
	}
}

// checkOneDefinition reads the source, because equal copies of an option look like one in the tree.
func checkOneDefinition(t *testing.T) {
	ofHiddenCommands := []string{"daemon.go", "wal.go"}
	definedIn := map[string]string{}

	files, _ := filepath.Glob("*.go") // the pattern is well formed
	for _, path := range files {
		if strings.HasSuffix(path, "_test.go") || slices.Contains(ofHiddenCommands, path) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(file) {
			name := definedOption(node)
			if other, ok := definedIn[name]; ok && name != "" {
				t.Errorf("--%s is defined in %s and in %s; share it in options.go", name, other, path)
			}
			definedIn[name] = path
		}
	}
}

// definedOption returns the name of the option that node defines, if any.
func definedOption(node ast.Node) string {
	var name ast.Expr
	switch node := node.(type) {
	case *ast.CallExpr:
		if function, ok := node.Fun.(*ast.Ident); ok && function.Name == "durationFlag" {
			name = node.Args[0]
		}
	case *ast.CompositeLit:
		if t, ok := node.Type.(*ast.SelectorExpr); ok && strings.HasSuffix(t.Sel.Name, "Flag") {
			name = node.Elts[0].(*ast.KeyValueExpr).Value
		}
	}

	if literal, ok := name.(*ast.BasicLit); ok {
		return strings.Trim(literal.Value, `"`)
	}
	return ""
}

// readingVerbs are the only ones that may lack an Effect, so that none is forgotten.
var readingVerbs = strings.Fields(`advise bundle ca compare completion deviations diff doctor dsn events explain export
	extract get help history list logs lost manifests password profile psql query replay save schema show sql status top
	ui usage validate version view wait whatif`)

// leastEffects has the verbs that promise a confirmation wherever they appear.
var leastEffects = map[string]effect{
	"cutover": disrupts, "drain": disrupts, "failover": disrupts, "reboot": disrupts, "restart": disrupts,
	"revoke": disrupts, "rollback": disrupts, "switchover": disrupts, "terminate": disrupts,
	"abort": destroys, "discard": destroys, "drop": destroys, "prune": destroys,
}

func checkEffect(t *testing.T, l leaf) {
	isService := l.path == "system kube run"
	if (l.Effect == reads) != slices.Contains(readingVerbs, l.Name) && !isService {
		t.Error("its Effect does not agree with readingVerbs")
	}
	if l.Effect < leastEffects[l.Name] {
		t.Errorf("its Effect is too small for %s", l.Name)
	}

	for _, f := range l.Flags {
		if name := f.Names()[0]; slices.Contains([]string{"dry-run", "yes", "wait", "no-wait"}, name) {
			t.Errorf("--%s must follow from Effect or Timeout", name)
		}
	}
}

// immediate has the changes without --wait. They are in effect with the response, or the command itself does the work.
var immediate = []string{
	"access certificate revoke", "access team apply", "access team delete", "access token create",
	"access token revoke", "backup accept", "client terminate", "cluster leftover delete", "cluster pause",
	"cluster reload", "cluster resume", "cluster slot forget", "context delete", "context login", "context use",
	"database drop", "dev demo", "dev down", "dev kill", "dev start", "dev up", "host add", "host init",
	"host join", "host rebalance", "host reboot", "host remove", "host replace", "host undrain", "host uninstall",
	"manifest git remove", "migration abort", "operation cancel", "operation continue", "role drop",
	"secret delete", "system dns disable-updates", "system dns enable-updates", "system kit", "system raft recover",
	"system raft restore", "system rollback", "system setting apply", "system setting set", "system upgrade",
	"system vip add", "system vip remove", "system webhook delete", "system webhook set", "system webhook test",
	"access certificate renew", "host approve", "system raft dismiss", "up", "upgrade minor",
	"class delete", "rollout cancel", "rollout pause",
}

func checkWaiting(t *testing.T, l leaf) {
	mustWait := l.Effect != reads && !slices.Contains(immediate, l.path)
	if mustWait != l.has("wait") {
		t.Error("a change needs either a Timeout or an entry in immediate")
	}
}

// withoutDocument has the commands whose output is for a person or a shell, that of another program, or a log.
var withoutDocument = []string{"completion", "help", "psql", "system kube run"}

func checkOutput(t *testing.T, l leaf) {
	if slices.Contains(withoutDocument, l.path) {
		return
	}
	if l.Run == nil || (len(l.Prints) == 0 && l.Effect == reads) {
		t.Fatal("it needs Run and Prints for -o json")
	}

	for _, zero := range l.Prints {
		kind := reflect.TypeOf(zero).Kind()
		if kind == reflect.Map || kind == reflect.Pointer { // the zero value is null
			continue
		}

		document, err := output.New(zero)
		if err != nil {
			t.Fatal(err)
		}
		if _, isList := document["items"]; l.Name == "list" && !isList {
			t.Errorf("%T has no items", zero)
		}
	}
}

func checkFilters(t *testing.T, l leaf) {
	readsThePast := l.has("follow") || l.has("limit") || l.has("until")
	if readsThePast && !l.has("since") {
		t.Error("it reads the past, but lacks --since")
	}
	if (l.path == "list" || l.path == "status") && !l.has("team") {
		t.Error("it lacks --team")
	}
}
