package main

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"go/scanner"
	"go/token"
	"io/fs"
	"slices"
	"strings"
)

const (
	hookTablePath  = "node/ha/sim/mutation/overlay/hooks.txt"
	mutationImport = `"github.com/pgctl/pgctl/node/ha/sim/mutation"`
)

//go:embed hooks.txt
var hookTable string

// hook is an entry of hooks.txt, which documents the format.
type hook struct {
	line     int // in hooks.txt
	file     string
	original string
	hooked   string
}

func parseHooks(table string) ([]hook, error) {
	var hooks []hook
	var file, previous string
	for i, line := range strings.Split(table, "\n") {
		marker, text, _ := strings.Cut(line, " ")
		switch {
		case previous == "-" && marker != "+":
			return nil, fmt.Errorf("%s:%d: expected a line that starts with +", hookTablePath, i+1)
		case line == "" || marker == "#":
		case marker == "@":
			file = text
		case marker == "-" && file != "" && text != "":
			hooks = append(hooks, hook{line: i + 1, file: file, original: text})
		case marker == "+" && previous == "-":
			hooks[len(hooks)-1].hooked = text
		case marker == "+" && previous == "+":
			hooks[len(hooks)-1].hooked += "\n" + text
		default:
			return nil, fmt.Errorf("%s:%d: unexpected line %q", hookTablePath, i+1, line)
		}
		previous = marker
	}
	return hooks, nil
}

// hookedSources applies the hooks of table, in order, and returns the new contents of the affected files by path.
// The error lists every hook that does not match exactly once.
func hookedSources(module fs.FS, table string) (map[string]string, error) {
	hooks, err := parseHooks(table)
	if err != nil {
		return nil, err
	}
	sources := map[string]string{}
	var errs []error
	for _, h := range hooks {
		if err := h.apply(module, sources); err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", hookTablePath, h.line, err))
		}
	}
	return sources, errors.Join(errs...)
}

// apply inserts the hook into sources[h.file], which it reads from module on first use.
func (h hook) apply(module fs.FS, sources map[string]string) error {
	source, loaded := sources[h.file]
	if !loaded {
		data, err := fs.ReadFile(module, h.file)
		if err != nil {
			return err
		}
		source = string(data)
	}
	have, want := tokenize(source), tokenize(h.original)
	var matches []int
	for i := 0; i+len(want) <= len(have); i++ {
		if slices.EqualFunc(have[i:i+len(want)], want, func(a, b lexeme) bool { return a.text == b.text }) {
			matches = append(matches, i)
		}
	}
	if len(matches) != 1 {
		return fmt.Errorf("%s contains %#q %d times, want exactly once", h.file, h.original, len(matches))
	}
	first, last := have[matches[0]], have[matches[0]+len(want)-1]
	source = source[:first.start] + h.hooked + source[last.end:]
	if !loaded {
		packageName := have[1]
		source = source[:packageName.end] + "; import " + mutationImport + source[packageName.end:]
	}
	sources[h.file] = source
	return nil
}

// lexeme is a Go token and its byte range in the source.
type lexeme struct {
	text       string
	start, end int
}

// tokenize returns the tokens of source that do not depend on its layout. It omits comments, semicolons and
// trailing commas.
func tokenize(source string) []lexeme {
	file := token.NewFileSet().AddFile("", -1, len(source))
	var s scanner.Scanner
	s.Init(file, []byte(source), nil, 0)
	var lexemes []lexeme
	for {
		pos, tok, literal := s.Scan()
		switch tok {
		case token.EOF:
			return lexemes
		case token.SEMICOLON:
			continue
		case token.RPAREN, token.RBRACE, token.RBRACK:
			if n := len(lexemes); n > 0 && lexemes[n-1].text == "," {
				lexemes = lexemes[:n-1]
			}
		}
		text, start := cmp.Or(literal, tok.String()), file.Offset(pos)
		lexemes = append(lexemes, lexeme{text, start, start + len(text)})
	}
}
