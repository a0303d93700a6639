package main

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/urfave/cli/v2"

	"github.com/pgctl/pgctl/internal/redact"
	"github.com/pgctl/pgctl/model"
)

// synonyms maps words that users know from patronictl, kubectl and elsewhere to words of the tree.
var synonyms = map[string][]string{
	"add":         {"create", "set"},
	"change":      {"undo"},
	"config":      {"context", "setting"},
	"console":     {"ui"},
	"cordon":      {"drain"},
	"create":      {"add", "set"},
	"db":          {"database"},
	"delete":      {"remove", "drop", "revoke", "forget"},
	"describe":    {"show"},
	"drop":        {"delete", "forget"},
	"exec":        {"psql"},
	"get":         {"list", "show"},
	"health":      {"status"},
	"install":     {"up"},
	"kill":        {"terminate"},
	"ls":          {"list"},
	"member":      {"instance"},
	"node":        {"host"},
	"promote":     {"switchover", "failover"},
	"remove":      {"delete", "drop", "revoke", "forget"},
	"rm":          {"delete", "remove", "drop"},
	"server":      {"raft"},
	"session":     {"client"},
	"show":        {"get", "status"},
	"snapshot":    {"raft"},
	"status":      {"show"},
	"switch":      {"use", "switchover"},
	"sync":        {"git"},
	"topology":    {"show"},
	"uncordon":    {"undrain"},
	"use-context": {"use"},
	"user":        {"role"},
}

const applyHint = "write the change into the manifest, and run pgctl apply -f FILE"

// commandHints answers the words for which the name of a command is not enough.
var commandHints = map[string]string{
	"create":       applyHint,
	"edit-config":  "use pgctl cluster edit CLUSTER, or " + applyHint,
	"flush":        "use pgctl restart CLUSTER --cancel, or pgctl switchover CLUSTER --cancel",
	"logout":       "use pgctl context delete CONTEXT",
	"query":        "use pgctl psql CLUSTER -- -c SQL",
	"scale":        applyHint,
	"service-file": "use pgctl dsn --format service",
	"show-config":  "use pgctl show CLUSTER --manifest",
}

// optionHints answers an unknown option of a command. Without an option, it answers those that resemble no known one.
var optionHints = map[string]string{
	"backup create --keep":     "did you mean --no-expiry?",
	"dsn --jdbc":               "use --driver jdbc",
	"dsn --keywords":           "use --format keywords",
	"failover":                 "--to INSTANCE names the new primary; see pgctl failover --help",
	"migration cutover --back": "use pgctl migration rollback CLUSTER",
	"psql":                     "put the arguments for psql after --, as in pgctl psql shop -- -c 'select 1'",
	"restore --as":             "to restore into a new cluster, use pgctl clone CLUSTER NEW-CLUSTER",
	"restore --database":       "to restore one database, use pgctl undo CLUSTER --database DATABASE",
	"restore --table":          "to restore one table, use pgctl undo CLUSTER --database DATABASE --table TABLE",
	"restore --undo":           "--revert takes a restore back; for a dropped table, use pgctl undo CLUSTER",
	"switchover":               "--to INSTANCE names the new primary; see pgctl switchover --help",
	"upgrade --postgres":       "use pgctl upgrade minor",
	"upgrade --rollback":       "use pgctl system rollback, or for a major version pgctl upgrade rollback CLUSTER",
}

// misspelling matches what may be meant as a command or option, unlike a token, a URL or -pPASSWORD.
var misspelling = regexp.MustCompile(`^(-[a-zA-Z]|(--)?[a-zA-Z][a-z-]{0,30})?$`)

func withoutSecret(word string) string {
	if misspelling.MatchString(word) {
		return word
	}
	return redact.Hidden
}

func didYouMean(choices []string) string {
	return "did you mean " + english.WordSeries(choices, "or") + "?"
}

// unknownCommand returns the error for a word that the current group lacks. The rest of the line refines the hint.
func (l *line) unknownCommand(word string, rest []string) error {
	e := usageError("unknown command %q for %s", withoutSecret(word), l.name())
	if end := slices.IndexFunc(rest, isOption); end >= 0 {
		rest = rest[:end]
	}

	near, score := nearestCommands(l.root, l.path, slices.Concat([]string{word}, rest))
	switch {
	case commandHints[word] != "" && (score <= scoreSame || strings.Contains(word, "-")):
		return e.WithHint("%s", commandHints[word])
	case len(near) > 0:
		return e.WithHint("%s", didYouMean(near))
	case l.command == l.root:
		return e.WithHint("see pgctl help --all")
	}
	return e.WithHint("see %s --help", l.name())
}

// missingVerb returns the error for a line that ends at a group.
func (l *line) missingVerb() error {
	e := usageError("missing command after %s", l.name())
	for _, d := range l.root.descendants() {
		if d.Name == l.command.Name && d.command != l.command {
			return e.WithHint("see also %s", fullName(d.path))
		}
	}
	return e
}

// A typed word scores by how well it matches a word of a command. More than scoreSame takes two words, or a plural.
const (
	scoreSame     = 8
	scoreSynonym  = 7
	scoreTypo     = 6
	scorePart     = 4
	scorePlural   = 2  // for "list", after a noun that was typed in the plural
	scoreNotTyped = -1 // prefers the shorter of two commands
)

// nearestCommands returns the full names of the commands that best match the words typed after a group's path, in any
// order, and their score.
func nearestCommands(root *command, path, typed []string) (names []string, best int) {
	const maxNames = 5

	for _, d := range root.descendants() {
		score := scoreCommand(d, path, typed)
		if score > best {
			names = nil
			best = score
		}
		if score == best && score > 0 && len(names) < maxNames {
			names = append(names, fullName(d.path))
		}
	}
	return names, best
}

func scoreCommand(d descendant, path, typed []string) int {
	nouns := d.path[:len(d.path)-1]
	notTyped := scoreNotTyped
	if len(nouns) == 0 && !d.isGroup() { // the daily verbs imply their noun
		nouns = []string{"cluster"}
		notTyped = 0
	}

	score := scoreWord(d.Name, typed)
	if d.Name == "list" && hasPlural(nouns[len(nouns)-1], typed) {
		score += scorePlural
	}
	if score == 0 {
		return 0
	}

	for _, noun := range nouns {
		if slices.Contains(path, noun) {
			score += scoreSame
		} else {
			score += cmp.Or(scoreWord(noun, typed), notTyped)
		}
	}
	return score
}

func hasPlural(noun string, typed []string) bool {
	return slices.ContainsFunc(typed, func(word string) bool {
		singular, isPlural := strings.CutSuffix(word, "s")
		return isPlural && (singular == noun || slices.Contains(synonyms[singular], noun))
	})
}

// scoreWord returns the best score of a typed word for name. Only the first may be misspelled or joined by hyphens,
// because the others may be arguments, and the cluster shop is no typo for show.
func scoreWord(name string, typed []string) int {
	first := typed[0]
	var words, meanings []string
	for _, word := range slices.Concat(typed, strings.Split(first, "-")) {
		singular := strings.TrimSuffix(word, "s")
		words = append(words, word, singular)
		meanings = slices.Concat(meanings, synonyms[word], synonyms[singular])
	}

	switch {
	case slices.Contains(words, name):
		return scoreSame
	case slices.Contains(meanings, name):
		return scoreSynonym
	case model.Nearest(first, []string{name}) != "":
		return scoreTypo
	case min(len(first), len(name)) >= 3 && (strings.Contains(name, first) || strings.HasPrefix(first, name)):
		return scorePart
	}
	return 0
}

// unknownOption returns the error for an option, as typed but without its value.
func (l *line) unknownOption(typed string) error {
	return usageError("unknown option %s for %s", withoutSecret(typed), l.name()).
		WithHint("%s", l.optionHint(strings.TrimLeft(typed, "-")))
}

func (l *line) optionHint(name string) string {
	path := strings.Join(l.path, " ")
	if hint := optionHints[path+" --"+name]; hint != "" {
		return hint
	}
	if flag := l.flag(strings.TrimPrefix(name, "no-")); flag != nil && !takesValue(flag) {
		return "use --" + flag.Names()[0] + "=false"
	}
	if name == "wait" && l.command.Effect != reads {
		return "leave it out: this command returns when it is done"
	}

	// The own options come first, so that --to suggests --to-host, but not --token-file.
	own, _ := l.command.documentedFlags()
	for _, flags := range [][]cli.Flag{own, visibleFlags(l.flags())} {
		if near := nearestOptions(name, flags); len(near) > 0 {
			return didYouMean(near)
		}
	}

	if len(l.path) > 1 { // it may be another verb of the group, as in role password --rotate
		sibling := append(slices.Clone(l.path[:len(l.path)-1]), name)
		if slices.ContainsFunc(l.root.leaves(), func(d descendant) bool { return slices.Equal(d.path, sibling) }) {
			return didYouMean([]string{fullName(sibling)})
		}
	}
	return cmp.Or(optionHints[path], "see "+l.name()+" --help")
}

// nearestOptions returns the options that have a word beginning with name, or else the one that resembles it most.
func nearestOptions(name string, flags []cli.Flag) (near []string) {
	if len(name) < 2 {
		return nil
	}

	var known []string
	for _, long := range longNames(flags) {
		known = append(known, strings.TrimPrefix(long, "--"))
		if strings.Contains(long, "-"+name) {
			near = append(near, long)
		}
	}
	if similar := model.Nearest(name, known); len(near) == 0 && similar != "" {
		return []string{"--" + similar}
	}
	return near
}
