package tidy

import (
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// A sentence is text for people: that of an error, event, step or reason. sentenceFlow follows sentences through local
// variables, and through the parameters and results of functions, to the places where code matches them.
//
// It works on names rather than types, so that it needs no compilation. It takes the variables of a function that share
// a name for one, and likewise the methods of a package. It does not follow calls of another package's methods.
type sentenceFlow struct {
	functions map[string][]*function // by "package.Function" or "package..Method"
	phrases   map[string]bool        // untyped string constants, by "package.Name"; typed ones are values
	changed   bool
}

// function is a declared function or a package's variable, including the function literals in it.
type function struct {
	*sentenceFlow
	id, pkg    string // such as "postgres/control.hint" and "control"
	body       ast.Node
	parameters []string // their names; empty for those that are no strings
	isString   bool     // its first result

	sentences map[string]bool // the variables that hold one, and result if it returns one
}

const result = "return"

var (
	sentenceField = regexp.MustCompile(
		`^(\w*(Error|Message|Reason|Failure|Step)|Hint|Problem|Activity|Detail|Result|Unusable|Damage|[wW]aiting|` +
			`message|reason|failure|problem|step|hint)$`)
	errorVariable = regexp.MustCompile(`(^|\.)(err|\w+Err|failure|cause)$`)
	// These return text that they were given.
	textCopier = regexp.MustCompile(`^(string|\[\]byte|append|cmp\.Or|fmt\.Sprint\w*|(redact|untrusted)\.\w+|` +
		`(strings|bytes)\.(To|Trim|Replace|Split|Fields|Lines|Join|Cut)\w*)$`)
	textMatcher = regexp.MustCompile(`^((strings|bytes)\.(Contains|Has|Cut|Index|LastIndex|Equal|Count|Split)\w*|` +
		`fmt\.Sscan\w*)$`)
	textEditor    = regexp.MustCompile(`^(strings|bytes)\.(TrimPrefix|TrimSuffix|Replace|ReplaceAll)$`)
	regexpMatcher = regexp.MustCompile(`\.(Match(String)?|Find(All)?(String)?(Submatch)?(Index)?)$`)
)

// sentenceMatches returns where the files, by their paths, match a sentence. The keys of the result are function.id.
func sentenceMatches(files map[string]*ast.File) map[string][]token.Pos {
	flow := &sentenceFlow{functions: map[string][]*function{}, phrases: map[string]bool{}, changed: true}
	var all []*function
	for name, file := range files {
		all = append(all, flow.declare(path.Dir(name), file)...)
	}

	for flow.changed {
		flow.changed = false
		for _, f := range all {
			for n := range ast.Preorder(f.body) {
				f.propagate(n)
			}
		}
	}

	found := map[string][]token.Pos{}
	for _, f := range all {
		for n := range ast.Preorder(f.body) {
			if f.matchesSentence(n) {
				found[f.id] = append(found[f.id], n.Pos())
			}
		}
	}
	return found
}

// declare notes the functions and phrases of a file, and returns the former.
func (flow *sentenceFlow) declare(dir string, file *ast.File) (declared []*function) {
	pkg := file.Name.Name
	for _, declaration := range file.Decls {
		f := &function{sentenceFlow: flow, id: dir + ".var", pkg: pkg, body: declaration, sentences: map[string]bool{}}
		declared = append(declared, f)
		if d, ok := declaration.(*ast.FuncDecl); ok {
			f.id = dir + "." + d.Name.Name
			f.register(d)
		}
	}

	for n := range ast.Preorder(file) {
		d, ok := n.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST {
			continue
		}
		for _, spec := range d.Specs {
			constant := spec.(*ast.ValueSpec)
			for i, value := range constant.Values {
				if constant.Type == nil && flow.isPhrase(pkg, value) {
					flow.phrases[pkg+"."+constant.Names[i].Name] = true
				}
			}
		}
	}
	return declared
}

func (f *function) register(d *ast.FuncDecl) {
	key := f.pkg + "." + d.Name.Name
	if d.Recv != nil {
		key = f.pkg + ".." + d.Name.Name
	}
	f.functions[key] = append(f.functions[key], f)

	isString := func(field *ast.Field) bool { return types.ExprString(field.Type) == "string" }
	f.isString = d.Type.Results != nil && isString(d.Type.Results.List[0])
	for _, field := range d.Type.Params.List {
		for _, name := range field.Names {
			parameter := ""
			if isString(field) {
				parameter = name.Name
			}
			f.parameters = append(f.parameters, parameter)
		}
	}
}

// callees returns the declared functions that a call may refer to.
func (f *function) callees(call *ast.CallExpr) []*function {
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return f.functions[f.pkg+"."+types.ExprString(call.Fun)]
	}
	if imported := f.functions[types.ExprString(selector)]; imported != nil {
		return imported
	}
	if selector.Sel.Name == "String" { // too many types have it
		return nil
	}
	return f.functions[f.pkg+".."+selector.Sel.Name]
}

// propagate notes where n passes a sentence on.
func (f *function) propagate(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			f.pass(value, f, types.ExprString(n.Lhs[i]))
		}
	case *ast.ValueSpec:
		for i, value := range n.Values {
			f.pass(value, f, n.Names[i].Name)
		}
	case *ast.RangeStmt:
		if n.Value != nil {
			f.pass(n.X, f, types.ExprString(n.Value))
		} else if n.Key != nil {
			f.pass(n.X, f, types.ExprString(n.Key))
		}
	case *ast.ReturnStmt:
		if f.isString && len(n.Results) > 0 {
			f.pass(n.Results[0], f, result)
		}
	case *ast.CallExpr:
		if textCopier.MatchString(types.ExprString(n.Fun)) {
			return
		}
		for _, callee := range f.callees(n) {
			for i := range min(len(n.Args), len(callee.parameters)) {
				f.pass(n.Args[i], callee, callee.parameters[i])
			}
		}
	}
}

// pass notes that a variable of another function, or of f, gets a value from f.
func (f *function) pass(value ast.Expr, to *function, variable string) {
	if !to.sentences[variable] && f.isSentence(value) {
		to.sentences[variable] = true
		f.changed = true
	}
}

func (f *function) isSentence(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return f.sentences[e.Name]
	case *ast.SelectorExpr:
		return sentenceField.MatchString(e.Sel.Name) && !mentions(e.X, "utf8")
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (f.isSentence(e.X) || f.isSentence(e.Y))
	case *ast.SliceExpr:
		return f.isSentence(e.X)
	case *ast.IndexExpr:
		return f.isSentence(e.X)
	case *ast.CallExpr:
		return f.returnsSentence(e)
	}
	return false
}

func (f *function) returnsSentence(call *ast.CallExpr) bool {
	isError := func(e ast.Expr) bool { return errorVariable.MatchString(types.ExprString(e)) }
	switch name := types.ExprString(call.Fun); {
	case strings.HasPrefix(name, "fmt.Sprint") && slices.ContainsFunc(call.Args, isError):
		return true
	case textCopier.MatchString(name):
		return slices.ContainsFunc(call.Args, f.isSentence)
	case strings.HasSuffix(name, ".Error"), strings.HasSuffix(name, ".Describe"), name == "model.Message":
		return true
	}
	return slices.ContainsFunc(f.callees(call), func(callee *function) bool { return callee.sentences[result] })
}

// matchesSentence reports whether n depends on the wording of a sentence. Asking whether there is one, or whether it
// equals an earlier one, does not.
func (f *function) matchesSentence(n ast.Node) bool {
	isPhrase := func(e ast.Expr) bool { return f.isPhrase(f.pkg, e) }
	switch n := n.(type) {
	case *ast.BinaryExpr:
		operands := []ast.Expr{n.X, n.Y}
		isComparison := n.Op == token.EQL || n.Op == token.NEQ
		return isComparison && slices.ContainsFunc(operands, f.isSentence) && slices.ContainsFunc(operands, isPhrase)
	case *ast.SwitchStmt:
		hasPhrase := func(c ast.Stmt) bool { return slices.ContainsFunc(c.(*ast.CaseClause).List, isPhrase) }
		return f.isSentence(n.Tag) && slices.ContainsFunc(n.Body.List, hasPhrase)
	case *ast.CallExpr:
		return slices.ContainsFunc(n.Args, f.isSentence) && f.isMatch(n)
	}
	return false
}

// isMatch reports whether a call looks for words. Splitting lines and trimming punctuation are layout.
func (f *function) isMatch(call *ast.CallExpr) bool {
	switch name := types.ExprString(call.Fun); {
	case textMatcher.MatchString(name):
		needle, _ := stringLiteral(call.Args[1])
		return needle != "\n"
	case textEditor.MatchString(name):
		needle, isLiteral := stringLiteral(call.Args[1])
		return !isLiteral || strings.ContainsFunc(needle, unicode.IsLetter)
	case name == "slices.Contains":
		return f.isPhrase(f.pkg, call.Args[0]) || f.isPhrase(f.pkg, call.Args[1])
	default:
		return regexpMatcher.MatchString(name)
	}
}

// isPhrase reports whether an expression in a package has fixed text.
func (flow *sentenceFlow) isPhrase(pkg string, e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return flow.phrases[pkg+"."+e.Name]
	case *ast.SelectorExpr:
		return flow.phrases[types.ExprString(e)]
	case *ast.BinaryExpr:
		return e.Op == token.ADD && (flow.isPhrase(pkg, e.X) || flow.isPhrase(pkg, e.Y))
	case *ast.CompositeLit:
		return slices.ContainsFunc(e.Elts, func(element ast.Expr) bool { return flow.isPhrase(pkg, element) })
	}
	text, _ := stringLiteral(e)
	return text != ""
}

func stringLiteral(e ast.Expr) (text string, ok bool) {
	literal, ok := e.(*ast.BasicLit)
	if !ok {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}
