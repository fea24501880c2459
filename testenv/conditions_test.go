package testenv

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// exemptFromConditions has parts of the paths that TestArchConditions skips.
var exemptFromConditions = []string{
	"replication/command/builder.go", // older than the linter, and left as it is
	"testenv/clients/corpus/",        // users' programs
	"node_modules/",
}

// TestArchConditions holds the Go files of all modules, tests included, to two rules that golangci-lint does not have.
func TestArchConditions(t *testing.T) {
	t.Parallel()
	root := moduleRoot(t)
	for _, file := range sourceFiles(t, root) {
		exempt := slices.ContainsFunc(exemptFromConditions, func(part string) bool { return strings.Contains(file, part) })
		if filepath.Ext(file) != ".go" || exempt {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		report(t, checkConditions(file, text))
	}
}

const (
	assignsInHeader = "move this assignment out of the header, to a line of its own"
	mixesAndWithOr  = "give this && a name, or put it in parentheses, because it is an operand of ||"
)

// checkConditions finds assignments to existing variables in the header of an if or switch, and each && that is an
// operand of || without parentheses.
func checkConditions(name string, text []byte) (problems []string) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, text, parser.SkipObjectResolution)
	if err != nil {
		return []string{err.Error()}
	}
	add := func(node ast.Node, problem string) {
		problems = append(problems, fmt.Sprintf("%s:%d: %s", name, positions.Position(node.Pos()).Line, problem))
	}
	for node := range ast.Preorder(file) {
		if header := headerStatement(node); assignsExisting(header) {
			add(header, assignsInHeader)
		}
		if or := asBinary(node, token.LOR); or != nil {
			for _, operand := range []ast.Expr{or.X, or.Y} {
				if asBinary(operand, token.LAND) != nil {
					add(operand, mixesAndWithOr)
				}
			}
		}
	}
	return problems
}

// headerStatement returns the statement before the semicolon of an if or switch, or nil.
func headerStatement(node ast.Node) ast.Stmt {
	switch s := node.(type) {
	case *ast.IfStmt:
		return s.Init
	case *ast.SwitchStmt:
		return s.Init
	case *ast.TypeSwitchStmt:
		return s.Init
	}
	return nil
}

func assignsExisting(statement ast.Stmt) bool {
	switch s := statement.(type) {
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	case *ast.IncDecStmt:
		return true
	}
	return false
}

// asBinary returns node if it is an expression with the given operator, and otherwise nil.
func asBinary(node ast.Node, operator token.Token) *ast.BinaryExpr {
	if e, ok := node.(*ast.BinaryExpr); ok && e.Op == operator {
		return e
	}
	return nil
}

func TestArchConditionsCanFail(t *testing.T) {
	t.Parallel()
	for statement, want := range map[string][]string{
		"if err := f(); err != nil {}":            nil,
		"for i = 0; i < n; i++ {}":                nil,
		"x = a || (b && c)":                       nil,
		"x = a && (b || c)":                       nil,
		"if err = f(); err != nil {}":             {assignsInHeader},
		"if a {} else if n++; n > 1 {}":           {assignsInHeader},
		"switch n += 2; {}":                       {assignsInHeader},
		"switch x = f(); x.(type) {}":             {assignsInHeader},
		"x = a || b && c":                         {mixesAndWithOr},
		"f(func() { x = a && b || c && d && e })": {mixesAndWithOr, mixesAndWithOr},
	} {
		var got []string
		for _, problem := range checkConditions("f.go", []byte("package p; func _() { "+statement+" }")) {
			got = append(got, strings.TrimPrefix(problem, "f.go:1: "))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", statement, diff)
		}
	}
}
