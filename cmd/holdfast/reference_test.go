package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// referencePage is a page of docs/reference. The tests named TestReference… generate the parts between its markers.
type referencePage struct {
	t          *testing.T
	path, text string
}

func openReference(t *testing.T, name string) *referencePage {
	path := filepath.Join("..", "..", "docs", "reference", name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return &referencePage{t: t, path: path, text: string(text)}
}

// check fails if a generated part is stale. Under `make reference`, it rewrites the part instead.
func (p *referencePage) check(part, want string) {
	p.t.Helper()
	start, end := "<!-- make reference: "+part+" -->\n\n", "\n<!-- end -->"
	before, rest, _ := strings.Cut(p.text, start)
	got, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		p.t.Errorf("%s lacks the markers %q and %q", p.path, start, end)
	case os.Getenv("WRITE_REFERENCE") != "":
		p.text = before + start + want + end + after
		if err := os.WriteFile(p.path, []byte(p.text), 0o644); err != nil {
			p.t.Fatal(err)
		}
	case got != want:
		p.t.Errorf("%s is stale; run make reference (-page +code):\n%s", p.path, cmp.Diff(got, want))
	}
}

// describedRow returns a row for a name that has no help text in the code. Its last cell is kept from the page.
func (p *referencePage) describedRow(name string, cells ...string) string {
	_, rest, _ := strings.Cut(p.text, "\n| "+codeSpan(name)+" |")
	line, _, _ := strings.Cut(rest, " |\n")
	meaning := strings.TrimSpace(line[strings.LastIndex(line, "|")+1:])
	if meaning == "" {
		p.t.Errorf("%s does not explain %s; run make reference, and fill in the last cell of its row", p.path, name)
	}
	return "| " + codeSpan(name) + " " + markdownRow(append(cells, meaning)...)
}

func markdownHead(columns ...string) string {
	return markdownRow(columns...) + strings.Repeat("|---", len(columns)) + "|\n"
}

func markdownRow(cells ...string) string {
	var row strings.Builder
	for _, cell := range cells {
		row.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
	}
	return row.String() + "|\n"
}

var markdownText = strings.NewReplacer("<", "&lt;", "*", `\*`).Replace

func codeSpan(words ...string) string {
	if text := strings.Join(words, "`, `"); text != "" {
		return "`" + text + "`"
	}
	return ""
}

// goSource is the code below some directories of the module, without its tests.
type goSource struct {
	files     []*ast.File
	values    map[string]ast.Expr // of constants and variables, by their unqualified names
	functions map[string]*ast.FuncDecl
}

func parseGoSource(t *testing.T, dirs ...string) *goSource {
	s := &goSource{values: map[string]ast.Expr{}, functions: map[string]*ast.FuncDecl{}}
	for _, dir := range dirs {
		err := filepath.WalkDir(filepath.Join("..", "..", dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			s.files = append(s.files, file)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	eachSyntaxNode(s, func(spec *ast.ValueSpec) {
		for i, value := range spec.Values {
			s.values[spec.Names[i].Name] = value
		}
	})
	eachSyntaxNode(s, func(f *ast.FuncDecl) { s.functions[f.Name.Name] = f })
	return s
}

func eachSyntaxNode[N ast.Node](s *goSource, visit func(N)) {
	for _, file := range s.files {
		for n := range ast.Preorder(file) {
			if match, ok := n.(N); ok {
				visit(match)
			}
		}
	}
}

// text evaluates a literal, a constant that is one, or a concatenation of those. Anything else becomes "?".
func (s *goSource) text(e ast.Expr) string {
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		return s.text(sum.X) + s.text(sum.Y)
	}
	if value, ok := s.values[unqualified(e)]; ok {
		e = value
	}
	literal, ok := e.(*ast.BasicLit)
	if !ok {
		return "?"
	}
	if text, err := strconv.Unquote(literal.Value); err == nil {
		return text
	}
	return literal.Value
}

// unqualified returns "b" for the expressions b and a.b, and "" for all others.
func unqualified(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// literalElements returns the elements of a composite literal, or nil for any other expression.
func literalElements(e ast.Expr) []ast.Expr {
	if literal, ok := e.(*ast.CompositeLit); ok {
		return literal.Elts
	}
	return nil
}

// literalFields returns those elements of a composite literal that have keys.
func literalFields(e ast.Expr) map[string]ast.Expr {
	fields := map[string]ast.Expr{}
	for _, element := range literalElements(e) {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			fields[unqualified(pair.Key)] = pair.Value
		}
	}
	return fields
}
