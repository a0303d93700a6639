package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// Problem is one error in a manifest file. Line is 0 if it concerns the whole file.
type Problem struct {
	File string `json:"file"`
	Line int    `json:"line,omitempty"`

	Cause model.Error `json:"error"` // Field is the path ("spec.volume.size")
}

// Error formats the problem as "file:line: message".
func (p *Problem) Error() string {
	if p.Line == 0 {
		return p.File + ": " + p.Cause.Error()
	}
	return fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Cause.Error())
}

// Problems lists the errors in a manifest file, in line order.
type Problems []*Problem

// Error returns one line per problem.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// As lets errors.As convert the list to a single *model.Error. Its code is CodeRefused if all problems have
// that code, and CodeInvalid otherwise.
func (ps Problems) As(target any) bool {
	to, ok := target.(**model.Error)
	if !ok {
		return false
	}

	code := model.CodeRefused
	if slices.ContainsFunc(ps, func(p *Problem) bool { return p.Cause.Code != model.CodeRefused }) {
		code = model.CodeInvalid
	}
	*to = model.Errorf(code, "%s", ps.Error())
	for _, p := range ps {
		(*to).Details = append((*to).Details, p.Cause)
		(*to).File = p.File
	}
	return true
}

func (f *file) add(line int, path string, e *model.Error) {
	if len(f.problems) >= maxProblems {
		f.truncated = true
		return
	}
	f.problems = append(f.problems, &Problem{File: f.name, Line: line, Cause: *e.At(path)})
}

func (f *file) sorted() Problems {
	slices.SortStableFunc(f.problems, func(a, b *Problem) int { return cmp.Compare(a.Line, b.Line) })
	if f.truncated {
		f.problems = append(f.problems, &Problem{
			File: f.name, Cause: *model.Errorf(model.CodeInvalid, "too many errors; showing the first %d", maxProblems),
		})
	}
	return f.problems
}

// suggest replaces the hint of e if name resembles a known name. A long list is not searched, to bound the time.
func suggest(e *model.Error, name string, known []string) *model.Error {
	if len(known) > 500 {
		return e
	}
	return e.Suggest(name, known)
}
