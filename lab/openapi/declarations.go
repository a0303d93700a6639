package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// declarations holds what reflection does not see. Types are named as in model.Cluster.
type declarations struct {
	comments  map[string]string   // by type, and by type and field as in model.Status.Port
	constants map[string][]string // the string constants of each type
}

// readDeclarations parses the packages in the given directories of root and below them.
func readDeclarations(root string, dirs ...string) (declarations, error) {
	decls := declarations{map[string]string{}, map[string][]string{}}
	read := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}

		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok {
				decls.add(file.Name.Name+".", decl)
			}
		}
		return nil
	}

	for _, dir := range dirs {
		if err := filepath.WalkDir(filepath.Join(root, dir), read); err != nil {
			return decls, err
		}
	}
	return decls, nil
}

func (decls declarations) add(prefix string, decl *ast.GenDecl) {
	for _, spec := range decl.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			name := prefix + spec.Name.Name
			decls.comments[name] = oneLine(cmp.Or(spec.Doc, decl.Doc))
			if t, ok := spec.Type.(*ast.StructType); ok {
				for _, f := range t.Fields.List {
					for _, field := range f.Names {
						decls.comments[name+"."+field.Name] = oneLine(f.Doc, f.Comment)
					}
				}
			}
		case *ast.ValueSpec:
			t, ok := spec.Type.(*ast.Ident)
			if !ok || decl.Tok != token.CONST {
				continue
			}
			for _, value := range spec.Values {
				if literal, ok := value.(*ast.BasicLit); ok && literal.Kind == token.STRING {
					text, _ := strconv.Unquote(literal.Value) // the parser has checked it
					if name := prefix + t.Name; !slices.Contains(decls.constants[name], text) {
						decls.constants[name] = append(decls.constants[name], text)
					}
				}
			}
		}
	}
}

func oneLine(comments ...*ast.CommentGroup) string {
	var words []string
	for _, c := range comments {
		words = append(words, strings.Fields(c.Text())...)
	}
	return strings.Join(words, " ")
}
