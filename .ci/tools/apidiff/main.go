// Command apidiff prints the incompatible API changes from older checkouts of a module to a newer one, and exits with 1 if
// there are any.
//
// It uses the library behind golang.org/x/exp/cmd/apidiff. That command compiles the checkouts, which takes minutes;
// this one only type-checks their declarations. It saves the API of an older checkout as OLD_DIR.api, which then replaces it.
package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

// expected matches changes of the constants that are meant to differ between releases.
var expected = regexp.MustCompile(`^\./(cmd/node\.Version|replication\.FeatureLevel): value changed `)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: apidiff NEW_DIR OLD_DIR...")
		os.Exit(2)
	}
	current, code := must(load(os.Args[1])), 0
	for _, dir := range os.Args[2:] {
		for _, message := range incompatible(must(loadRelease(dir)), current) {
			fmt.Printf("incompatible with %s: %s\n", dir, message)
			code = 1
		}
	}
	os.Exit(code)
}

func must(module *apidiff.Module, err error) *apidiff.Module {
	if err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(2)
	}
	return module
}

func incompatible(released, current *apidiff.Module) (messages []string) {
	for _, pkg := range slices.Concat(released.Packages, current.Packages) {
		adoptAliased(pkg)
	}
	for _, change := range apidiff.ModuleChanges(released, current).Changes {
		if !change.Compatible && !expected.MatchString(change.Message) && !movedInternally(change.Message) {
			messages = append(messages, change.Message)
		}
	}
	return messages
}

// movedInternally reports whether a signature differs only in the folders of internal packages, which no program can name.
func movedInternally(message string) bool {
	message = regexp.MustCompile(`/internal/(\w+/)*`).ReplaceAllString(message, "/internal/")
	_, signatures, _ := strings.Cut(message, ": changed from ")
	before, after, changed := strings.Cut(signatures, " to ")
	return changed && before == after && strings.Contains(before, "/internal/")
}

// adoptAliased makes pkg the declaring package of each internal type that it exports through an alias. The library would
// otherwise reject a type that moved behind an alias, and compare none of its fields and methods.
func adoptAliased(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		alias, ok := pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.Exported() {
			continue
		}
		named, ok := types.Unalias(alias.Type()).(*types.Named)
		if ok && named.Obj().Pkg() != nil && strings.Contains(named.Obj().Pkg().Path(), "/internal/") {
			*named.Obj() = *types.NewTypeName(alias.Pos(), pkg, name, named)
		}
	}
}

// load returns the importable packages of the module in dir.
func load(dir string) (*apidiff.Module, error) {
	loaded, err := packages.Load(&packages.Config{
		Mode: packages.NeedName | packages.NeedTypes | packages.NeedImports | packages.NeedDeps | packages.NeedModule,
		Dir:  dir, Env: append(os.Environ(), "CGO_ENABLED=0"), ParseFile: parseDeclarations,
	}, "./...")
	if err != nil {
		return nil, err
	}
	module := &apidiff.Module{}
	for _, pkg := range loaded {
		for _, e := range pkg.Errors {
			if !strings.HasSuffix(e.Msg, " and not used") { // an import that only function bodies need
				return nil, e
			}
		}
		if pkg.Name != "main" && !strings.Contains(pkg.PkgPath+"/", "/internal/") {
			module.Path, module.Packages = pkg.Module.Path, append(module.Packages, pkg.Types)
		}
	}
	if len(module.Packages) == 0 {
		return nil, fmt.Errorf("%s has no importable packages", dir)
	}
	return module, nil
}

// parseDeclarations parses a file and replaces each function's body with an endless loop, which fits any signature.
func parseDeclarations(fset *token.FileSet, name string, src []byte) (*ast.File, error) {
	file, err := parser.ParseFile(fset, name, src, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
			f.Body.List = []ast.Stmt{&ast.ForStmt{For: f.Body.Pos(), Body: &ast.BlockStmt{Lbrace: f.Body.Pos(), Rbrace: f.Body.Pos()}}}
		}
	}
	return file, nil
}
