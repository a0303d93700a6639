package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/postgres/config"
	"github.com/pgctl/pgctl/postgres/foreign"
)

// maxAuthFiles ends a cycle of inclusions.
const maxAuthFiles = 1000

var (
	continuation = strings.NewReplacer("\\\r\n", "", "\\\n", "", "\r", " ")
	listItem     = regexp.MustCompile(`("[^"]*"|[^",])+`)
	quotedPart   = regexp.MustCompile(`"(""|[^"])*"`)
)

// An authReader reads pg_hba.conf and pg_ident.conf. PostgreSQL's views of them would not do: they drop the quotes that
// tell a role named all from the keyword.
type authReader struct {
	readFile func(path string) ([]byte, error)
	glob     func(pattern string) ([]string, error)
	count    int
}

// lines returns the records of a file, without comments, and with the contents of all files that it refers to.
func (r *authReader) lines(path string) (lines []string, err error) {
	records, err := r.records(path)
	for _, words := range records {
		lines = append(lines, strings.Join(words, " "))
	}
	return lines, err
}

func (r *authReader) records(path string) (records [][]string, err error) {
	r.count++
	if r.count > maxAuthFiles {
		return nil, fmt.Errorf("%s: too many files are included", path)
	}
	text, err := r.readFile(path)
	if err != nil {
		return nil, err
	}

	for line := range strings.SplitSeq(continuation.Replace(string(text)), "\n") {
		words, ok := config.HBAWords(line)
		if !ok {
			return nil, fmt.Errorf("%s has an unterminated quote", path)
		}
		expanded, err := r.expand(filepath.Dir(path), words)
		if err != nil {
			return nil, err
		}
		records = append(records, expanded...)
	}
	return records, nil
}

// expand returns the records for which a line of a file in dir stands.
func (r *authReader) expand(dir string, words []string) (records [][]string, err error) {
	if len(words) == 0 {
		return nil, nil
	}
	if len(words) == 2 && slices.Contains([]string{"include", "include_if_exists", "include_dir"}, words[0]) {
		return r.include(words[0], foreign.Resolve(dir, unquote(words[1])))
	}

	for n, word := range words {
		words[n], err = r.expandList(dir, word)
		if err != nil {
			return nil, err
		}
	}
	return [][]string{words}, nil
}

func (r *authReader) include(directive, path string) (records [][]string, err error) {
	paths := []string{path}
	switch directive {
	case "include_if_exists":
		if _, err := r.readFile(path); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	case "include_dir":
		paths, err = r.glob(filepath.Join(path, "[^.]*.conf"))
	}

	for _, path := range paths {
		included, err := r.records(path)
		if err != nil {
			return nil, err
		}
		records = append(records, included...)
	}
	return records, err
}

// expandList replaces each @file in a list by the names in that file.
func (r *authReader) expandList(dir, list string) (string, error) {
	var items []string
	for _, item := range listItem.FindAllString(list, -1) {
		name, isFile := strings.CutPrefix(item, "@")
		if !isFile {
			items = append(items, item)
			continue
		}

		records, err := r.records(foreign.Resolve(dir, unquote(name)))
		if err != nil {
			return "", err
		}
		items = append(items, slices.Concat(records...)...)
	}
	return strings.Join(items, ","), nil
}

// unquote returns the text of a word. Between quotes, two of them stand for one.
func unquote(word string) string {
	return quotedPart.ReplaceAllStringFunc(word, func(part string) string {
		return strings.ReplaceAll(part[1:len(part)-1], `""`, `"`)
	})
}
