package transcript

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	ellipsis = "..."
	units    = `(?:[kKMGT]?i?B|bytes|ms|s|min|h)`
)

var (
	// variable matches what differs between runs: a path, a rule under a heading, or a word with a digit and its unit.
	variable = regexp.MustCompile(`\B/[\w/.@-]*\w|-{3,}|(?:\w[\w/.:@+-]*)?\d(?:[\w/.:@+-]*\w)?(?: ` + units + `\b)?`)
	// identifier matches those that a later command may name: times, IDs of backups and leftovers, and LSNs.
	identifier = regexp.MustCompile(`^(?:[\d-]{8,}T\S+|(?:\d+@)?[\dA-F]+/[\dA-F]{5,}|\d[\da-f]{10})$`)
	// result matches a line that is only a number. That is the answer to a query, and must not differ.
	result  = regexp.MustCompile(`^\d+$`)
	escapes = regexp.MustCompile("\x1b\\[[0-9;?]*[A-Za-z]")
)

// Screen returns the lines that a terminal shows after output.
func Screen(output string) (lines []string) {
	for line := range strings.Lines(strings.TrimRight(escapes.ReplaceAllString(output, ""), "\r\n ")) {
		line = strings.TrimRight(line, "\r\n ")
		lines = append(lines, line[strings.LastIndex(line, "\r")+1:])
	}
	return lines
}

// Identifiers maps those that a page has shown so far to those of this run.
type Identifiers map[string]string

// Compare returns the shown lines for which the real output has no line of the same shape, and learns from the others.
// Output that is not shown at all is reported as a missing ellipsis.
func (ids Identifiers) Compare(shown, actual []string) (missing []string) {
	if len(actual) > 0 && strings.Join(shown, "") == "" {
		return []string{ellipsis}
	}

	var unused []string
	for _, line := range actual {
		unused = append(unused, squeeze(line))
	}
	for _, line := range shown {
		if text := squeeze(line); text == "" || text == ellipsis {
			continue
		}
		shape, words := shapeOf(squeeze(line))
		at := slices.IndexFunc(unused, shape.MatchString)
		if at < 0 {
			missing = append(missing, line)
			continue
		}

		ids.learn(words, shape.FindStringSubmatch(unused[at])[1:])
		unused = slices.Concat(unused[at+1:], unused[:at]) // the next line is most likely to follow
	}
	return missing
}

func (ids Identifiers) learn(shown, actual []string) {
	for n, word := range shown {
		if identifier.MatchString(word) {
			ids[word] = actual[n]
		}
	}
}

// Resolve replaces the identifiers in a shown command by those of this run.
func (ids Identifiers) Resolve(command string) string {
	return variable.ReplaceAllStringFunc(command, func(word string) string { return cmp.Or(ids[word], word) })
}

// Reversed returns the mapping from the identifiers of this run to those of the page.
func (ids Identifiers) Reversed() Identifiers {
	reversed := Identifiers{}
	for _, shown := range slices.Sorted(maps.Keys(ids)) {
		reversed[ids[shown]] = shown
	}
	return reversed
}

func squeeze(line string) string { return strings.Join(strings.Fields(line), " ") }

// shapeOf returns the pattern of a shown line. It has a group for each of the variable words.
func shapeOf(line string) (shape *regexp.Regexp, words []string) {
	if result.MatchString(line) {
		return regexp.MustCompile("^" + line + "$"), nil
	}

	var parts []string
	for part := range strings.SplitSeq(line, ellipsis) {
		part = strings.ToValidUTF8(strings.TrimSpace(part), "")
		words = append(words, variable.FindAllString(part, -1)...)
		fixed := variable.Split(part, -1)
		for n, text := range fixed {
			fixed[n] = regexp.QuoteMeta(text)
		}
		parts = append(parts, strings.Join(fixed, `(\S+)(?: `+units+`)?`))
	}
	return regexp.MustCompile("^" + strings.Join(parts, ".*?") + "$"), words
}
