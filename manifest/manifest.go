// Package manifest parses, encodes and compares cluster manifests. The format is the custom resource of the
// Zalando postgres-operator (acid.zalan.do/v1, kind postgresql), in YAML or JSON, with any number of
// documents per file. The package does no I/O.
//
// Unknown fields are errors, as are unsupported fields that affect data, access or safety. Fields that apply
// only to Kubernetes produce warnings. docs/reference/manifest.md lists every field.
//
// Each group of related fields is read, encoded and compared in one file; sections.go lists them.
package manifest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/pgctl/pgctl/model"
)

// MaxSize is the maximum size of a manifest file in bytes. Callers need not read more than MaxSize+1 bytes.
const MaxSize = 1 << 20

const (
	// maxExpanded limits the size of all values after alias expansion, counting 16 extra bytes per value, so
	// that a few aliases cannot expand to gigabytes.
	maxExpanded = 4 * MaxSize
	// maxSeparators limits the memory of the YAML parser, which takes about 200 bytes for each value.
	maxSeparators = 60_000
	maxEntries    = 10_000 // per mapping or list
	// maxDepth limits nesting. The format needs eight levels, and pod templates in ignored fields about
	// twenty.
	maxDepth = 100
	// maxProblems limits the errors reported per file. A file with more is probably not a manifest.
	maxProblems = 100
)

// Options configures Parse.
type Options struct {
	// CheckParameters validates PostgreSQL parameters for a major version. It returns an error, with the
	// parameter name in Field, for each unknown name, invalid value or setting managed by pgctl. If it is
	// nil, only the rules that hold for all versions are checked.
	CheckParameters func(version int, parameters map[string]string) []model.Error
	// DefaultVersion returns the major version of a cluster whose manifest has none. If it is nil or returns 0, the
	// version stays 0, and Validate refuses the cluster.
	DefaultVersion func(*model.Cluster) int
	// ExpectClasses leaves out the warning about objects of KindClass, which the caller reads with ParseClasses.
	ExpectClasses bool
}

// Document is one parsed cluster and its warnings, in line order.
type Document struct {
	Cluster  model.Cluster `json:"cluster"`
	Warnings []Warning     `json:"warnings,omitempty"`
}

// Warning describes an accepted field that has no effect or a surprising one.
type Warning struct {
	Path    string `json:"path"`
	Line    int    `json:"line"`
	Message string `json:"message"`
}

// String formats the warning as "line N: path: message".
func (w Warning) String() string { return fmt.Sprintf("line %d: %s: %s", w.Line, w.Path, w.Message) }

// Parse returns the clusters in a manifest file. If any is invalid, it returns no clusters and an error of
// type Problems. Kubernetes objects of other kinds are skipped, with a warning on the first cluster; a file with
// nothing else gives model.CodeNotFound. The file name is used only in messages.
func Parse(name string, data []byte, o Options) ([]Document, error) {
	f := &file{name: name, options: o, clusters: map[string]int{}}
	f.read(data)
	if len(f.problems) > 0 {
		return nil, f.sorted()
	}
	if len(f.documents) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "%s contains no object of kind postgresql", name)
	}

	first := &f.documents[0]
	first.Warnings = append(first.Warnings, f.skipped...)
	slices.SortStableFunc(first.Warnings, func(a, b Warning) int { return cmp.Compare(a.Line, b.Line) })
	return f.documents, nil
}

var tagDirective = regexp.MustCompile(`(^|[\n\r\x{85}\x{2028}\x{2029}\x{feff}])%TAG`)

// file is the state of one call to Parse.
type file struct {
	name      string
	options   Options
	problems  Problems
	truncated bool // more than maxProblems were found
	documents []Document
	skipped   []Warning      // objects of other kinds, at most maxProblems
	clusters  map[string]int // line of each cluster name seen so far
	expanded  int            // bytes counted toward maxExpanded

	wanted  string // the kind of objects to read instead of clusters
	teams   []model.PostgresTeam
	classes []model.Class
}

func (f *file) read(data []byte) {
	switch {
	case len(data) > MaxSize:
		f.add(0, "", model.Errorf(model.CodeInvalid, "is larger than %d KiB", MaxSize>>10).
			WithHint("split it into several files"))
	case countSeparators(data) > maxSeparators:
		f.add(0, "", model.Errorf(model.CodeInvalid, "has more than %d lines and list items", maxSeparators).
			WithHint("split it into several files"))
	case !utf8.Valid(data):
		f.add(0, "", model.Errorf(model.CodeInvalid, "is not UTF-8 text"))
	case tagDirective.Match(data): // YAML parsing time is quadratic in the number of directives
		f.add(0, "", model.Errorf(model.CodeInvalid, "has a %%TAG directive").
			WithHint("remove it; custom YAML tags are not supported"))
	default:
		f.parse(data)
	}
}

func countSeparators(data []byte) (n int) {
	for _, separator := range []string{"\n", "\r", "\u0085", "\u2028", "\u2029", ",", "[", "{", "- ", "? "} {
		n += bytes.Count(data, []byte(separator))
	}
	return n - bytes.Count(data, []byte("\r\n"))
}

func (f *file) parse(data []byte) {
	roots, err := parseDocuments(data)
	for _, root := range roots {
		f.document(root)
	}
	if err != nil {
		f.syntaxError(err)
	} else if len(f.documents)+len(f.problems)+len(f.skipped) == 0 && f.wanted == "" {
		f.add(0, "", model.Errorf(model.CodeInvalid, "contains no manifest").
			WithHint("a manifest needs apiVersion, kind, metadata and spec"))
	}
}

// parseDocuments returns the roots of the YAML documents that are not empty, up to the first syntax error.
func parseDocuments(data []byte) (roots []*yaml.Node, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var root yaml.Node
		switch err := decoder.Decode(&root); {
		case errors.Is(err, io.EOF):
			return roots, nil
		case err != nil:
			return roots, err
		case len(root.Content) > 0 && !isNull(root.Content[0]):
			roots = append(roots, root.Content[0])
		}
	}
}

var syntaxPattern = regexp.MustCompile(`(?s)^yaml: (?:line ([0-9]+): )?(.*)$`)

// syntaxError records a YAML parser error, extracting the line number from its text.
func (f *file) syntaxError(err error) {
	line := 0
	text := err.Error()
	if m := syntaxPattern.FindStringSubmatch(text); m != nil {
		line, _ = strconv.Atoi(m[1])
		text = m[2]
	}
	text = strings.ReplaceAll(strings.TrimSpace(text), "\n", " ")
	f.add(line, "", model.Errorf(model.CodeInvalid, "is not valid YAML: %s", text).
		WithHint("check this line and the previous one for indentation, quotes, or a missing colon or bracket"))
}

func (f *file) document(n *yaml.Node) {
	if f.skip(n) {
		return
	}

	before := len(f.problems)
	f.checkStructure(newElement(nil, "", n), 0)
	if len(f.problems) > before {
		return // duplicate or invalid keys make the document ambiguous
	}

	for _, item := range objects(n) {
		switch {
		case f.skip(item):
		case f.wanted == "":
			f.cluster(newElement(nil, "", item))
		case f.wanted == KindClass:
			f.class(newElement(nil, "", item))
		default:
			f.team(newElement(nil, "", item))
		}
	}
}

// skip reports whether n is a Kubernetes object of another kind, and if so records a warning.
func (f *file) skip(n *yaml.Node) bool {
	kind, foreign := foreignKind(n)
	if f.wanted != "" {
		return kind != f.wanted && kind != "List"
	}

	reason := "pgctl reads only kind postgresql"
	switch kind {
	case "PostgresTeam":
		reason = "apply it with pgctl access team apply"
	case "OperatorConfiguration":
		reason = "apply it with pgctl system setting apply"
	case KindClass:
		if f.options.ExpectClasses {
			return true
		}
		reason = "pgctl apply stores it with a separate request, POST /v1/classes"
	case "Secret":
		reason = "pgctl apply stores it with a separate request, POST /v1/secrets"
	}

	if foreign && len(f.skipped) < maxProblems {
		f.skipped = append(f.skipped, Warning{
			Path:    "kind",
			Line:    n.Line,
			Message: fmt.Sprintf("%q is skipped: %s", truncate(kind), reason),
		})
	}
	return foreign
}

// objects returns the items of a Kubernetes List, or n itself if it is not one.
func objects(n *yaml.Node) []*yaml.Node {
	if items := valueOf(n, "items"); valueOf(n, "kind").Value == "List" && items.Kind == yaml.SequenceNode {
		return items.Content
	}
	return []*yaml.Node{n}
}

// valueOf returns the last value of a key in a mapping, or an empty node.
func valueOf(n *yaml.Node, key string) *yaml.Node {
	for i := len(n.Content) - 2; n.Kind == yaml.MappingNode && i >= 0; i -= 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return &yaml.Node{}
}

func (f *file) cluster(top *element) {
	before := len(f.problems)
	if before >= maxProblems {
		f.truncated = true
		return
	}

	r := &reader{file: f, lines: map[string]int{}}
	r.read(top)
	if len(f.problems) > before || f.truncated {
		return
	}

	if line, ok := f.clusters[r.cluster.Name]; ok {
		f.add(r.lineOf("metadata.name"), "metadata.name", model.Errorf(model.CodeInvalid,
			"cluster %q is already defined on line %d", r.cluster.Name, line))
		return
	}
	if size := len(declaredJSON(&r.cluster)); size > maxStored {
		f.add(top.line, "spec", model.Errorf(model.CodeInvalid, "takes %d KiB in the store; the maximum is %d",
			size>>10, maxStored>>10))
		return
	}

	f.clusters[r.cluster.Name] = r.lineOf("metadata.name")
	slices.SortStableFunc(r.warnings, func(a, b Warning) int { return cmp.Compare(a.Line, b.Line) })
	f.documents = append(f.documents, Document{Cluster: r.cluster, Warnings: r.warnings})
}
