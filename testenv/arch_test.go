package testenv

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// The architecture as tests: who may import what, what lies at the top level, and
// that documents name things that exist. `make arch` runs them. Run them with -count=1: the test cache does not see what `go list` reads.

const modulePath = "github.com/holdfast-mq/holdfast"

// importOrder is the import rule: outside tests, a package imports only its own folder, its parents, and the folders below
// it in this list. A package belongs to the longest name that contains it.
var importOrder = []string{
	"testenv", "docs",
	"cmd",
	"node",
	ingressTest, "ingress", "ingress/engine", "ingress/jobqueue", "ingress/stream",
	"ingress/accounts", "ingress/ports", "ingress/api", "ingress/plan",
	"ingress/jobs", "ingress/worker", "ingress/jobclient", "ingress/jsapi",
	"ingress/hub", "ingress/conn", "ingress/link",
	"replication",
	"storage",
	"discovery",
	"clients/go", "clients/go/duration", "clients/go/wire",
}

// importsOnly narrows the rule for some folders.
var importsOnly = map[string][]string{
	"ingress/jobs":      {"ingress/jsapi", "storage", "clients/go/duration"},
	"ingress/worker":    {"ingress/jobclient", "ingress/jsapi", "clients/go", "clients/go/wire"},
	"ingress/jobclient": {"ingress/jsapi"},
	"ingress/hub":       nil,
	"ingress/conn":      nil,
	"ingress/link":      nil,
}

const ingressTest = "ingress/ingresstest"

// A thirdPartyRow says where a library may be imported directly, in code that is not a test.
type thirdPartyRow struct {
	library string // an import path; everything below it too
	only    []string
	but     []string // exceptions below library that only does not govern
}

// thirdParty gives each library its one place.
var thirdParty = []thirdPartyRow{
	{library: "github.com/nats-io/nats-server", only: []string{"ingress/hub", "testenv/..."}},
	{
		library: "github.com/nats-io",
		only:    []string{"ingress/...", "testenv/...", "cmd/jsbench", "cmd/holdfast/...", "docs/examples/...", "clients/go/..."},
	},
	{
		library: "github.com/cockroachdb/pebble",
		only:    []string{"storage", "testenv/..."},
		but:     []string{"github.com/cockroachdb/pebble/v2/vfs"},
	},
	{
		library: "github.com/cockroachdb/pebble/v2/vfs",
		only:    []string{"storage", "storage/disk", "storage/seglog", ingressTest, "cmd/holdfast/dev", "testenv/..."},
	},
	{
		library: "github.com/hashicorp/raft",
		only:    []string{"replication/...", "testenv/..."},
	},
	{library: "github.com/hashicorp/serf", only: []string{"discovery"}},
	{library: "github.com/hashicorp/memberlist", only: []string{"discovery"}},
	{library: "github.com/minio/minio-go", only: []string{"node/backup/objectstore", "testenv/internal/archivetest"}},
	{library: "github.com/aws", only: []string{"node/backup/objectstore"}},
	{library: "github.com/jackc", only: []string{"cmd/holdfast/outbox", "testenv/..."}},
	{library: "github.com/prometheus", only: []string{"node/...", "cmd/holdfast/backup/archiver", "cmd/holdfast/gateway", "cmd/holdfast/outbox", "testenv/..."}},
	{library: "github.com/alecthomas/kong", only: []string{"cmd/...", "testenv/..."}},
}

// standardOnly lists packages that import nothing but the standard library, apart from packages of ours.
var standardOnly = []string{"storage/record", "ingress/jsapi", "replication/command", "ingress/jobclient"}

// A reachRow says which libraries a package may not reach over any chain of imports.
type reachRow struct {
	pkg    string
	except string
	never  []string
}

var neverReaches = []reachRow{
	{pkg: "ingress/...", except: ingressTest, never: []string{
		"github.com/cockroachdb/pebble", "github.com/hashicorp/raft", "github.com/hashicorp/serf",
	}},
	{pkg: "storage/...", never: []string{
		"github.com/hashicorp/raft", "github.com/hashicorp/serf", "github.com/nats-io",
	}},
	{pkg: "replication/...", never: []string{"github.com/hashicorp/serf", "github.com/nats-io"}},
	{pkg: "discovery", never: []string{
		"github.com/hashicorp/raft", "github.com/cockroachdb/pebble", "github.com/nats-io",
	}},
}

// A banRow names import paths that some packages may not use, not even in their tests.
type banRow struct {
	in, except []string
	paths      []string // ours are relative to the module; each stands for everything below it too
}

var bans = []banRow{
	{in: []string{"storage/..."}, paths: []string{"ingress", "replication"}},
	{in: []string{"discovery/..."}, paths: []string{"ingress", "replication", "storage", "testenv"}},
	{in: []string{"replication/..."}, paths: []string{"ingress"}},
	{except: []string{"node/...", "discovery/...", "testenv/..."}, paths: []string{"discovery"}},
	{except: []string{"cmd/...", "testenv/..."}, paths: []string{"cmd"}},
	{except: []string{"cmd/...", "node/...", "testenv/...", "ingress/worker"}, paths: []string{"node"}},
	{except: []string{"cmd/...", "node/...", "testenv/..."}, paths: []string{"github.com/alecthomas/kong", "go.yaml.in/yaml/v3"}},
	{except: []string{"replication/...", "testenv/..."}, paths: []string{"github.com/hashicorp/raft"}},
	{except: []string{"discovery/..."}, paths: []string{"github.com/hashicorp/serf", "github.com/hashicorp/memberlist"}},
}

// topLevel is the fixed top level; names with a leading dot and what .gitignore names are free.
var topLevel = []string{
	"cmd", "node", "ingress", "replication", "discovery", "storage", "clients", "testenv", "docs",
	"go.mod", "go.sum", "Makefile", "README.md", "LICENSE", "CHANGELOG.md",
}

// TestArchImports checks our own imports.
func TestArchImports(t *testing.T) {
	t.Parallel()
	g := loadGraph(t)
	report(t, checkImports(g, importOrder, importsOnly))
	report(t, checkSiblings(g))
}

// TestArchThirdParty checks that each library is imported in its one place.
func TestArchThirdParty(t *testing.T) {
	t.Parallel()
	report(t, checkThirdParty(loadGraph(t), thirdParty, standardOnly))
}

// TestArchReach checks the transitive rules.
func TestArchReach(t *testing.T) {
	t.Parallel()
	report(t, checkReach(loadGraph(t), neverReaches))
}

// TestArchBans checks the rules that apply to tests too.
func TestArchBans(t *testing.T) {
	t.Parallel()
	report(t, checkBans(loadGraph(t), bans))
}

// TestArchPackageDocs checks that every package has a doc.go that opens with its contract.
func TestArchPackageDocs(t *testing.T) {
	t.Parallel()
	for _, p := range loadGraph(t).ours() {
		if problem := checkDoc(p); problem != "" {
			t.Error(problem)
		}
	}
}

// TestArchTopLevel checks that nothing new appears beside the folders of the message's path.
func TestArchTopLevel(t *testing.T) {
	t.Parallel()
	root := moduleRoot(t)
	entries, err := os.ReadDir(root)
	if err != nil {
		t.Fatal(err)
	}
	ignored := gitIgnored(t, root)
	for _, e := range entries {
		name := e.Name()
		fixed := slices.Contains(topLevel, name) || slices.Contains(ignored, name)
		if !fixed && !strings.HasPrefix(name, ".") {
			t.Errorf("%s does not belong at the top level, which is: %s", name, strings.Join(topLevel, " "))
		}
	}
}

// TestArchDocuments checks that links in the documents resolve and that files they name exist.
func TestArchDocuments(t *testing.T) {
	t.Parallel()
	root := moduleRoot(t)
	for _, file := range sourceFiles(t, root) {
		if !strings.HasSuffix(file, ".md") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range checkDocument(os.DirFS(root), file, string(text)) {
			t.Error(problem)
		}
	}
}

// TestArchStandsAlone checks that nothing in the tree depends on where it was written.
func TestArchStandsAlone(t *testing.T) {
	t.Parallel()
	root := moduleRoot(t)
	for _, file := range sourceFiles(t, root) {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		if found := outsidePath.FindString(string(text)); found != "" {
			t.Errorf("%s names a path outside the tree: %q", file, strings.TrimSpace(found))
		}
	}
}

// TestArchChecksCanFail runs each check on a small tree that breaks its rule.
func TestArchChecksCanFail(t *testing.T) {
	t.Parallel()
	g := fakeGraph(map[string][]string{
		"storage":                {"storage/record", "github.com/hashicorp/raft"},
		"storage/record":         {"fmt", "example.com/lib"},
		"ingress":                {"ingress/stream/publish"},
		"ingress/stream/publish": {"storage"},
		"stray":                  {"storage"},

		"storage/record/a": {"storage/record", "storage/record/b"},
		"storage/record/b": {"ingress", "storage/record/a"},
	}, map[string][]string{
		"example.com/lib":           {"example.com/deep"},
		"example.com/deep":          {"github.com/hashicorp/serf/serf"},
		"github.com/hashicorp/raft": {},
	})
	order, only := []string{"ingress", "storage"}, map[string][]string{"ingress": nil}
	const document = "# A Title\n[ok](#a-title) [bad](#b) [gone](docs/x.md) [web](https://example.com)\n" +
		"[ok](a.md#kept) [renamed](a.md#old) `storage/gone.go` `a/b`\n"
	reach := []reachRow{{pkg: "ingress/...", never: []string{"github.com/hashicorp/serf"}}}
	tests := []struct {
		name string
		got  []string
		want []string
	}{
		{"imports", checkImports(g, order, only), []string{
			"ingress/stream/publish imports storage; it may import only []",
			"storage/record/b imports ingress, which is above it",
			"stray imports storage, and one of them is not in the import order",
		}},
		{"siblings", checkSiblings(g), []string{
			"storage and ingress import each other: storage/record/b imports ingress",
			"storage/record/b and storage/record/a import each other: storage/record/b imports storage/record/a",
		}},
		{"third party", checkThirdParty(g, thirdParty, []string{"storage/record"}), []string{
			"storage imports github.com/hashicorp/raft, " +
				"which belongs in replication/..., testenv/...",
			"storage/record imports example.com/lib; it may import the standard library only",
		}},
		{"bans", checkBans(g, bans), []string{
			"storage or its tests import github.com/hashicorp/raft", "storage/record/b or its tests import ingress",
		}},
		{"reach", checkReach(g, reach), []string{
			"ingress reaches github.com/hashicorp/serf: " +
				"ingress > ingress/stream/publish > storage > storage/record > example.com/lib > " +
				"example.com/deep > github.com/hashicorp/serf/serf",
			"ingress/stream/publish reaches github.com/hashicorp/serf: " +
				"ingress/stream/publish > storage > storage/record > example.com/lib > " +
				"example.com/deep > github.com/hashicorp/serf/serf",
		}},
		{"document", checkDocument(fstest.MapFS{"a.md": {Data: []byte("# Kept\n")}}, "README.md", document), []string{
			"README.md links to #b, but has no such heading",
			"README.md links to docs/x.md, which does not exist",
			"README.md links to a.md#old, which has no such heading",
			"README.md names storage/gone.go, which does not exist",
		}},
		{"path", outsidePath.FindAllString("see ."+"./shared/x in /work"+"/main", -1), []string{
			" ." + "./shared/", " /work" + "/",
		}},
	}
	for _, tt := range tests {
		if diff := cmp.Diff(tt.want, tt.got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tt.name, diff)
		}
	}
}

// outsidePath matches a path that exists only where the project was written. It is built in pieces so as
// not to match itself.
var outsidePath = regexp.MustCompile("(^|[\\s\"'`(=:])(/work" + "/|\\.\\." + "/shared/)")

func report(t *testing.T, problems []string) {
	t.Helper()
	for _, p := range problems {
		t.Error(p)
	}
}

// A listedPackage is the part of `go list -json` that the checks read.
type listedPackage struct {
	ImportPath                         string
	Name                               string
	Dir                                string
	Imports, TestImports, XTestImports []string
	Standard                           bool
}

// An importGraph holds every package that the module's code reaches, tests left out.
type importGraph map[string]listedPackage

// loadGraph asks the go command; what it prints is complete only if it exits well.
func loadGraph(t *testing.T) importGraph {
	t.Helper()
	fields := "-json=ImportPath,Name,Dir,Imports,TestImports,XTestImports,Standard"
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps", fields, "./...")
	cmd.Dir = moduleRoot(t)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, stderr.String())
	}
	g := importGraph{}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p listedPackage
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return g
		} else if err != nil {
			t.Fatalf("go list: %v", err)
		}
		g[p.ImportPath] = p
	}
}

// fakeGraph makes a graph of packages of ours (relative names) and of others; an import that neither lists
// is standard.
func fakeGraph(ours, others map[string][]string) importGraph {
	g := importGraph{}
	add := func(path string, imports []string) {
		p := listedPackage{ImportPath: path}
		for _, i := range imports {
			if _, isOurs := ours[i]; isOurs {
				i = modulePath + "/" + i
			}
			p.Imports = append(p.Imports, i)
			if _, known := g[i]; !known {
				g[i] = listedPackage{ImportPath: i, Standard: !strings.Contains(i, ".")}
			}
		}
		g[path] = p
	}
	for path, imports := range others {
		add(path, imports)
	}
	for name, imports := range ours {
		add(modulePath+"/"+name, imports)
	}
	return g
}

// ours returns the packages of this module by import path.
func (g importGraph) ours() []listedPackage {
	var out []listedPackage
	for _, p := range g {
		if _, ok := relative(p.ImportPath); ok {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, func(a, b listedPackage) int { return strings.Compare(a.ImportPath, b.ImportPath) })
	return out
}

// relative strips the module path; ok is false for a package that is not ours.
func relative(path string) (name string, ok bool) {
	return strings.CutPrefix(path, modulePath+"/")
}

// display names a package the way the tables do.
func display(path string) string {
	if name, ok := relative(path); ok {
		return name
	}
	return path
}

// matches reports whether a relative package name fits a pattern.
func matches(pattern, name string) bool {
	if pattern == "..." {
		return true
	}
	if base, below := strings.CutSuffix(pattern, "/..."); below {
		return name == base || strings.HasPrefix(name, base+"/")
	}
	return pattern == name
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) })
}

// within reports whether path is library or below it, a major version being part of the library.
func within(library, path string) bool {
	return path == library || strings.HasPrefix(path, library+"/")
}

// folderOf returns the longest of the folders that contains a package, or "".
func folderOf(folders []string, name string) (longest string) {
	for _, folder := range folders {
		if within(folder, name) && len(folder) > len(longest) {
			longest = folder
		}
	}
	return longest
}

// ourImports yields each import of one of our packages by another, with relative names. It leaves out imports of a parent.
func (g importGraph) ourImports(yield func(name, imported string) bool) {
	for _, p := range g.ours() {
		name := display(p.ImportPath)
		for _, path := range p.Imports {
			imported, ok := relative(path)
			if ok && !within(imported, name) && !yield(name, imported) {
				return
			}
		}
	}
}

func checkImports(g importGraph, order []string, only map[string][]string) (problems []string) {
	for name, imported := range g.ourImports {
		from, to := folderOf(order, name), folderOf(order, imported)
		allowed, narrowed := only[from]
		switch {
		case from == "" || to == "":
			problems = append(problems, fmt.Sprintf("%s imports %s, and one of them is not in the import order", name, imported))
		case slices.Index(order, to) < slices.Index(order, from):
			problems = append(problems, fmt.Sprintf("%s imports %s, which is above it", name, imported))
		case narrowed && to != from && !slices.Contains(allowed, to):
			problems = append(problems, fmt.Sprintf("%s imports %s; it may import only %v", name, imported, allowed))
		}
	}
	return problems
}

// checkSiblings reports the folders of one parent that import each other, through any of their packages.
// The test harnesses are exempt.
func checkSiblings(g importGraph) (problems []string) {
	seen := map[[2]string]bool{}
	for name, imported := range g.ourImports {
		if within(name, imported) || within("testenv", name) {
			continue
		}
		from, to := name, imported
		for !within(filepath.Dir(from), imported) && filepath.Dir(from) != "." {
			from = filepath.Dir(from)
		}
		for filepath.Dir(to) != filepath.Dir(from) {
			to = filepath.Dir(to)
		}
		if seen[[2]string{to, from}] && !seen[[2]string{from, to}] {
			problems = append(problems, fmt.Sprintf("%s and %s import each other: %s imports %s", from, to, name, imported))
		}
		seen[[2]string{from, to}] = true
	}
	return problems
}

func checkThirdParty(g importGraph, rows []thirdPartyRow, standard []string) []string {
	var problems []string
	for _, p := range g.ours() {
		name := display(p.ImportPath)
		for _, path := range p.Imports {
			if _, isOurs := relative(path); isOurs || g[path].Standard {
				continue
			}
			if slices.Contains(standard, name) {
				problems = append(problems,
					fmt.Sprintf("%s imports %s; it may import the standard library only", name, path))
				continue
			}
			i := slices.IndexFunc(rows, func(r thirdPartyRow) bool { return r.refuses(name, path) })
			if i >= 0 {
				problems = append(problems, fmt.Sprintf("%s imports %s, which belongs in %s",
					name, path, strings.Join(rows[i].only, ", ")))
			}
		}
	}
	return problems
}

// refuses reports whether the row keeps the package name from importing path.
func (r thirdPartyRow) refuses(name, path string) bool {
	free := slices.ContainsFunc(r.but, func(b string) bool { return within(b, path) })
	return within(r.library, path) && !free && !matchesAny(r.only, name)
}

func checkBans(g importGraph, rows []banRow) (problems []string) {
	for _, p := range g.ours() {
		name := display(p.ImportPath)
		for _, r := range rows {
			outOfScope := r.in != nil && !matchesAny(r.in, name)
			if outOfScope || matchesAny(r.except, name) {
				continue
			}
			for _, path := range slices.Concat(p.Imports, p.TestImports, p.XTestImports) {
				if slices.ContainsFunc(r.paths, func(banned string) bool { return within(banned, display(path)) }) {
					problems = append(problems, name+" or its tests import "+display(path))
				}
			}
		}
	}
	return problems
}

func checkReach(g importGraph, rows []reachRow) []string {
	var problems []string
	for _, p := range g.ours() {
		name := display(p.ImportPath)
		for _, r := range rows {
			if !matches(r.pkg, name) || name == r.except {
				continue
			}
			for _, library := range r.never {
				if chain := g.chain(p.ImportPath, library); chain != nil {
					problems = append(problems,
						fmt.Sprintf("%s reaches %s: %s", name, library, strings.Join(chain, " > ")))
				}
			}
		}
	}
	return problems
}

// chain returns a shortest chain of imports from a package to a library, nil if there is none.
func (g importGraph) chain(from, library string) []string {
	cameFrom := map[string]string{from: ""}
	for queue := []string{from}; len(queue) > 0; queue = queue[1:] {
		at := queue[0]
		if within(library, at) {
			var chain []string
			for ; at != ""; at = cameFrom[at] {
				chain = append(chain, display(at))
			}
			slices.Reverse(chain)
			return chain
		}
		for _, next := range g[at].Imports {
			if _, seen := cameFrom[next]; !seen {
				cameFrom[next] = at
				queue = append(queue, next)
			}
		}
	}
	return nil
}

// checkDoc returns what is wrong with the doc.go of a package, "" if nothing.
func checkDoc(p listedPackage) string {
	name := display(p.ImportPath)
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, "doc.go"), nil,
		parser.ParseComments|parser.PackageClauseOnly)
	if err != nil {
		return fmt.Sprintf("%s has no doc.go that states its contract: %v", name, err)
	}
	want := "Package " + p.Name
	if p.Name == "main" {
		want = "Command " + filepath.Base(p.Dir)
	}
	if text := docText(file.Doc); !strings.HasPrefix(text, want+" ") {
		return fmt.Sprintf("%s: the package comment in doc.go should begin with %q", name, want)
	}
	return ""
}

func docText(c *ast.CommentGroup) string {
	if c == nil {
		return ""
	}
	return c.Text()
}

var (
	linkMark    = regexp.MustCompile(`\]\(([^)\s]+)(?:\s+"[^"]*")?\)`)
	headingMark = regexp.MustCompile(`(?m)^#{1,6}\s+(.+?)\s*$`)
	codeMark    = regexp.MustCompile("`([^`\n]+)`")
	fenceMark   = regexp.MustCompile("(?s)(?:^|\n)```.*?\n```")
	filePath    = regexp.MustCompile(`^(cmd|ingress|replication|discovery|storage|testenv|docs)/[\w./-]*$`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// checkDocument returns the links of a Markdown file that lead nowhere and the files it names that do not
// exist.
func checkDocument(root fs.FS, file, text string) []string {
	var problems []string
	text = fenceMark.ReplaceAllString(text, "")
	anchors := anchorsOf(text)
	exists := func(name string) bool {
		_, err := fs.Stat(root, strings.TrimSuffix(filepath.ToSlash(filepath.Clean(name)), "/"))
		return err == nil
	}
	for _, m := range linkMark.FindAllStringSubmatch(text, -1) {
		target, anchor, _ := strings.Cut(m[1], "#")
		switch {
		case strings.Contains(m[1], "://"), strings.HasPrefix(m[1], "mailto:"):
		case target == "" && !anchors[anchor]:
			problems = append(problems, fmt.Sprintf("%s links to #%s, but has no such heading", file, anchor))
		case target != "" && !exists(filepath.Join(filepath.Dir(file), target)):
			problems = append(problems, fmt.Sprintf("%s links to %s, which does not exist", file, target))
		case anchor != "" && strings.HasSuffix(target, ".md"):
			page, err := fs.ReadFile(root, filepath.ToSlash(filepath.Join(filepath.Dir(file), target)))
			if err != nil || !anchorsOf(string(page))[anchor] {
				problems = append(problems, fmt.Sprintf("%s links to %s, which has no such heading", file, m[1]))
			}
		}
	}
	for _, m := range codeMark.FindAllStringSubmatch(text, -1) {
		if name := m[1]; filePath.MatchString(name) && !strings.HasSuffix(name, "/...") && !exists(name) {
			problems = append(problems, fmt.Sprintf("%s names %s, which does not exist", file, name))
		}
	}
	return problems
}

// moduleRoot finds the directory of go.mod above the test.
func moduleRoot(t *testing.T) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		if dir == filepath.Dir(dir) {
			t.Fatal("no go.mod above the test")
		}
	}
}

// gitIgnored returns the top-level names that .gitignore gives whole ("/name" or "/name/").
func gitIgnored(t *testing.T, root string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, ".gitignore"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for line := range strings.Lines(string(text)) {
		if name := strings.Trim(strings.TrimSpace(line), "/"); strings.HasPrefix(line, "/") {
			names = append(names, name)
		}
	}
	return names
}

// sourceFiles lists the text files of the tree, relative to its root: what git ignores, git's own and
// archives left out.
func sourceFiles(t *testing.T, root string) []string {
	t.Helper()
	ignored := append(gitIgnored(t, root), ".git")
	var files []string
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		switch {
		case d.IsDir() && slices.Contains(ignored, name):
			return filepath.SkipDir
		case d.Type().IsRegular() && slices.Contains(textFiles, filepath.Ext(name)):
			files = append(files, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// textFiles are the extensions of files that people write; Makefile, LICENSE and .ci/run have none.
var textFiles = []string{
	"", ".go", ".md", ".mod", ".yml", ".yaml", ".sh", ".tsv", ".txt", ".conf", ".html", ".js", ".mjs", ".css", ".ts", ".py",
	".mk",
}

// anchorsOf returns the anchors of a document's headings.
func anchorsOf(text string) map[string]bool {
	anchors := map[string]bool{}
	for _, h := range headingMark.FindAllStringSubmatch(fenceMark.ReplaceAllString(text, ""), -1) {
		anchor := notInAnchor.ReplaceAllString(strings.ToLower(h[1]), "")
		anchors[strings.ReplaceAll(anchor, " ", "-")] = true
	}
	return anchors
}
