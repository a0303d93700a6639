package contexts

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// currentKey matches the assignment of the current context, without a comment after it. The group is the value.
var currentKey = regexp.MustCompile(`(?m)^[ \t]*current[ \t]*=[ \t]*("[^"\n]*"|'[^'\n]*')`)

// headerOf returns a pattern for the line that begins the table of a context.
func headerOf(name string) *regexp.Regexp {
	return regexp.MustCompile(`^\s*\[contexts\.["']?` + regexp.QuoteMeta(name) + `["']?\]`)
}

// An Edit is a planned change of the configuration file, which keeps the user's comments and formatting.
type Edit struct {
	Before  Config
	Changed bool     // false if the file is already as wanted
	Removes []string // paths of the credentials that go with a deleted context

	path string
	text string
}

// PlanUse plans to make a context the current one. It returns CodeNotFound if there is none of that name, CodeInvalid
// if the file is unreadable or malformed, and CodeRefused if its layout is unknown.
func PlanUse(path, name string) (Edit, error) {
	text, cfg, err := readOptional(path)
	if err != nil {
		return Edit{}, err
	}
	if _, exists := cfg.Contexts[name]; !exists {
		return Edit{}, cfg.notFound(path, name)
	}
	if cfg.Current == name {
		return Edit{Before: cfg}, nil
	}

	e := Edit{Before: cfg, Changed: true, path: path, text: fmt.Sprintf("current = %q\n%s", name, text)}
	if at := currentKey.FindSubmatchIndex(text); at != nil {
		e.text = string(text[:at[2]]) + strconv.Quote(name) + string(text[at[3]:])
	}
	return e, e.verify(Config{Current: name, Contexts: cfg.Contexts})
}

// PlanDelete plans to delete a context, if it exists, and the files that Login saved for it. If it is the current one,
// no other takes its place, since later commands would reach an installation that nobody has chosen. It returns
// CodeInvalid if the file is unreadable or malformed, and CodeRefused if its layout is unknown.
func PlanDelete(path, name string) (Edit, error) {
	text, cfg, err := readOptional(path)
	deleted, exists := cfg.Contexts[name]
	if err != nil || !exists {
		return Edit{Before: cfg}, err
	}

	e := Edit{Before: cfg, Changed: true, path: path, text: withoutTable(string(text), name)}
	want := Config{Current: cfg.Current, Contexts: maps.Clone(cfg.Contexts)}
	delete(want.Contexts, name)
	if cfg.Current == name {
		want.Current = ""
		e.text = currentKey.ReplaceAllString(e.text, "")
	}

	e.Removes = slices.DeleteFunc(filesOfLogin(path, name, deleted), func(file string) bool {
		return want.refersTo(path, strings.TrimSuffix(file, grantSuffix))
	})
	return e, e.verify(want)
}

// withoutTable removes the table of a context. Lines that are only a comment stay, as they may be about the next one.
func withoutTable(text, name string) string {
	header := headerOf(name)
	var kept strings.Builder
	inside := false
	for line := range strings.Lines(text) {
		content := strings.TrimSpace(line)
		if strings.HasPrefix(content, "[") {
			inside = header.MatchString(line)
		}
		if !inside || strings.HasPrefix(content, "#") {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// filesOfLogin returns the files of a context that is laid out as Login does it. pgctl up keeps an installation's keys
// in the same directory, so the CA certificate counts only if nothing else is there.
func filesOfLogin(path, name string, c Context) (files []string) {
	hasToken := c.Token == name+"/token"
	if !bareName.MatchString(name) || c.CA != name+"/ca.pem" || (!hasToken && !filepath.IsAbs(c.Cert)) {
		return nil
	}

	dir := filepath.Join(filepath.Dir(path), name)
	entries, _ := os.ReadDir(dir) // what cannot be listed stays
	var others []string
	for _, entry := range entries {
		if hasToken && strings.TrimSuffix(entry.Name(), grantSuffix) == "token" {
			files = append(files, filepath.Join(dir, entry.Name()))
		} else {
			others = append(others, entry.Name())
		}
	}

	if slices.Equal(others, []string{"ca.pem"}) {
		files = append(files, filepath.Join(dir, "ca.pem"))
	}
	return files
}

// refersTo reports whether a context of the configuration at path uses file, under any name.
func (c Config) refersTo(path, file string) bool {
	wanted, err := os.Stat(file)
	if err != nil {
		return false
	}

	for _, other := range c.Contexts {
		other = other.resolved(path)
		for _, used := range []string{other.CA, other.Token} {
			if info, err := os.Stat(used); err == nil && os.SameFile(info, wanted) {
				return true
			}
		}
	}
	return false
}

// verify parses the edited text, because TOML has more ways to write a table than the patterns know.
func (e Edit) verify(want Config) error {
	got, err := Parse(e.path, []byte(e.text))
	same := func(a, b Context) bool { return reflect.DeepEqual(a, b) }
	if err != nil || got.Current != want.Current || !maps.EqualFunc(got.Contexts, want.Contexts, same) {
		return model.Errorf(model.CodeRefused, "cannot change %s without reformatting it", e.path).WithHint("edit it by hand")
	}
	return nil
}

// Apply carries out the edit. It fails with the error of the file system.
func (e Edit) Apply() error {
	if !e.Changed {
		return nil
	}

	target, err := filepath.EvalSymlinks(e.path) // the file may be a link into a repository of dotfiles
	if err != nil {
		return err
	}
	if err := durable.WriteFile(target, []byte(e.text)); err != nil {
		return err
	}

	for _, file := range e.Removes {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		_ = syscall.Rmdir(filepath.Dir(file)) // only once it is empty
	}
	return durable.SyncFileSystems(e.Removes...)
}
