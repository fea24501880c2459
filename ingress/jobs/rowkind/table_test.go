package rowkind

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests read the source, so that they also cover a kind that is added later.

// collisions returns a message for each constant of the sources that is not a valid kind, or has another kind's number.
func collisions(t *testing.T, sources ...string) (problems []string) {
	fset := token.NewFileSet()
	var files []*ast.File
	for _, source := range sources {
		file, err := parser.ParseFile(fset, "", source, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	table, err := new(types.Config).Check("rowkind", fset, files, nil)
	if err != nil {
		t.Fatal(err)
	}
	type slot struct {
		inHistory bool
		number    uint64
	}
	owners := map[slot]string{}
	for _, name := range table.Scope().Names() {
		var number uint64
		if kind, ok := table.Scope().Lookup(name).(*types.Const); ok {
			number, _ = constant.Uint64Val(kind.Val())
		}
		at := slot{strings.HasPrefix(name, "History"), number}
		switch other := owners[at]; {
		case number < 1 || number > 254: // the next number must end the kind's range of keys
			problems = append(problems, name+" is not a constant from 1 to 254")
		case other != "" && (other != "Saved" || name != "Scheduler"):
			problems = append(problems, fmt.Sprintf("%s and %s share the number %d", other, name, number))
		}
		owners[at] = name
	}
	return problems
}

// readSources returns the Go files in and below a directory by path, without the tests.
func readSources(t *testing.T, dir string) map[string]string {
	sources := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		sources[path] = string(source)
		return err
	})
	if err != nil || len(sources) == 0 {
		t.Fatalf("found %d files in %s: %v", len(sources), dir, err)
	}
	return sources
}

func TestNoTwoKindsShareANumber(t *testing.T) {
	var table []string
	for _, source := range readSources(t, ".") {
		table = append(table, source)
	}
	for _, problem := range collisions(t, table...) {
		t.Error(problem)
	}
	for added, want := range map[string]string{
		"const Wake = BatchCameBack + 1":      "Debounce and Wake share the number 64",
		"const ( A = iota + 23; Wake )":       "Pace and Wake share the number 24",
		"const Wake byte = 1":                 "Scheduler and Wake share the number 1",
		"const HistoryWake = HistorySegments": "HistorySegments and HistoryWake share the number 7",
		"const Wake = 0xff":                   "Wake is not a constant from 1 to 254",
	} {
		if got := collisions(t, append(table, "package rowkind; "+added)...); !slices.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", added, got, want)
		}
	}
}

// strayKind matches a constant that is named like a kind and has a number, and a key that begins with a bare number.
var strayKind = regexp.MustCompile(`(?m)^(const |\t)([kK]ind\w*|\w+Kind)( +byte)? += +(iota|\d|').*|\[\]byte\{(0x|[1-9]).*`)

func TestNoKindIsNumberedElsewhere(t *testing.T) {
	for _, line := range []string{"const kindWake = 70", "\tWakeKind = iota + 48", "rows.Put([]byte{70}, nil)"} {
		if !strayKind.MatchString(line) {
			t.Errorf("%q is not recognized", line)
		}
	}
	for _, dir := range []string{"..", "../../jobqueue", "../../plan"} {
		for path, source := range readSources(t, dir) {
			for _, line := range strayKind.FindAllString(source, -1) {
				t.Errorf("%s has %q; add the kind to package rowkind", path, line)
			}
		}
	}
}
