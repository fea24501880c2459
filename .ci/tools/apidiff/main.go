// Command apidiff prints the incompatible changes of the Go API that the manual shows, from a checkout of a release to a
// newer one. It exits with 1 if there are any that the changelog does not announce.
//
// It uses the library behind golang.org/x/exp/cmd/apidiff. That command compiles the checkouts, which takes minutes;
// this one only type-checks their declarations.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// promised has the packages that the manual shows, each with a pattern for the changes that concern its users.
var promised = []struct{ released, current, changes string }{
	{"clients/go", "clients/go", ``},
	{"clients/go/otel", "clients/go/otel", ``},
	{"ingress/worker", "ingress/worker", ``},
	{"testenv", "testenv", `^(Start|Node|\(\*Node\)\.URL):`},
	{"node", "node", `^Config: removed`},
	{"node/config", "node/config", `^Config\.\w+:`}, // the fields behind that alias
}

// announced has the incompatible changes for which the changelog has an upgrade step, by package. Empty it after a release.
var announced = map[string][]string{
	"clients/go": {
		"(*Queue).ConfigureBursts: removed",
		"(*Queue).ConfigureHistory: removed",
		"(*Queue).SchedulesWithTenants: removed",
		"(*Queue).SetTenantMaxJobs: removed",
		"BurstSettings: removed",
		"HistorySettings: removed",
		"TenantSchedule: removed",
		"Failure.Succeeded: removed",
		"UseNoAttempt: removed",
	},
	"node/config": {"Config.NATSURL: removed"},
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: apidiff RELEASED_DIR CURRENT_DIR")
	}
	code := 0
	for _, p := range promised {
		messages, err := incompatible(filepath.Join(os.Args[1], p.released), filepath.Join(os.Args[2], p.current), p.changes)
		if err != nil {
			log.Fatalf("apidiff: %s: %v", p.current, err)
		}
		for _, message := range messages {
			if !slices.Contains(announced[p.current], message) {
				fmt.Printf("incompatible change in %s: %s\n", p.current, message)
				code = 1
			}
		}
	}
	os.Exit(code)
}

// incompatible returns the incompatible changes between the packages in two directories that match the pattern.
func incompatible(releasedDir, currentDir, pattern string) (messages []string, err error) {
	released, err := load(releasedDir)
	if err != nil {
		return nil, err
	}
	current, err := load(currentDir)
	if err != nil {
		return nil, err
	}
	matches := regexp.MustCompile(pattern).MatchString
	for _, change := range apidiff.Changes(released, current).Changes {
		if !change.Compatible && matches(change.Message) {
			messages = append(messages, change.Message)
		}
	}
	return messages, nil
}

func load(dir string) (*types.Package, error) {
	const mode = packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps
	loaded, err := packages.Load(&packages.Config{Mode: mode, Dir: dir, ParseFile: parseDeclarations}, ".")
	if err != nil {
		return nil, err
	}
	for _, e := range loaded[0].Errors {
		if !strings.HasSuffix(e.Msg, " and not used") { // an import that only function bodies need
			return nil, e
		}
	}
	return loaded[0].Types, nil
}

// parseDeclarations parses a file and replaces each function's body with an endless loop, which fits any signature.
func parseDeclarations(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
	file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			f.Body.List = []ast.Stmt{
				&ast.ForStmt{For: f.Body.Pos(), Body: &ast.BlockStmt{Lbrace: f.Body.Pos(), Rbrace: f.Body.Pos()}},
			}
		}
	}
	return file, nil
}
