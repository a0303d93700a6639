package hba

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
)

// maxFiles ends a cycle of inclusions.
const maxFiles = 1000

var continuation = strings.NewReplacer("\\\r\n", "", "\\\n", "", "\r", " ")

// A Reader reads pg_hba.conf and pg_ident.conf. PostgreSQL's views of them would not do: they drop the quotes that
// tell a role named all from the keyword.
type Reader struct {
	ReadFile func(path string) ([]byte, error)
	Glob     func(pattern string) ([]string, error)
	count    int
}

// Lines returns the records of a file, without comments, and with the contents of all files that it refers to. It
// fails if a file cannot be read or has an unterminated quote, and once the Reader has read 1000 files.
func (r *Reader) Lines(path string) (lines []string, err error) {
	records, err := r.records(path)
	for _, record := range records {
		lines = append(lines, record.String())
	}
	return lines, err
}

func (r *Reader) records(path string) (records []Record, err error) {
	r.count++
	if r.count > maxFiles {
		return nil, fmt.Errorf("%s: too many files are included", path)
	}
	text, err := r.ReadFile(path)
	if err != nil {
		return nil, err
	}

	for line := range strings.SplitSeq(continuation.Replace(string(text)), "\n") {
		record, err := Split(line)
		if err != nil {
			return nil, fmt.Errorf("%s %w", path, err)
		}
		expanded, err := r.expand(filepath.Dir(path), record)
		if err != nil {
			return nil, err
		}
		records = append(records, expanded...)
	}
	return records, nil
}

// expand returns the records for which a line of a file in dir stands.
func (r *Reader) expand(dir string, record Record) (records []Record, err error) {
	if len(record) == 0 {
		return nil, nil
	}
	if len(record) == 2 && slices.Contains([]string{"include", "include_if_exists", "include_dir"}, record[0].String()) {
		return r.include(record[0].String(), resolve(dir, record[1][0]))
	}

	for n, field := range record {
		record[n], err = r.expandField(dir, field)
		if err != nil {
			return nil, err
		}
	}
	return []Record{record}, nil
}

func (r *Reader) include(directive, path string) (records []Record, err error) {
	paths := []string{path}
	switch directive {
	case "include_if_exists":
		if _, err := r.ReadFile(path); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	case "include_dir":
		paths, err = r.Glob(filepath.Join(path, "[^.]*.conf"))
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

// expandField replaces each @FILE by the tokens in that file.
func (r *Reader) expandField(dir string, field Field) (expanded Field, err error) {
	for _, token := range field {
		if !token.IsFile() {
			expanded = append(expanded, token)
			continue
		}

		records, err := r.records(resolve(dir, token[1:]))
		if err != nil {
			return nil, err
		}
		for _, record := range records {
			expanded = append(expanded, slices.Concat(record...)...)
		}
	}
	return expanded, nil
}

// resolve returns the path that a token of a file in dir names.
func resolve(dir string, name Token) string {
	if filepath.IsAbs(name.Text()) {
		return name.Text()
	}
	return filepath.Join(dir, name.Text())
}
