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

// An importRow says which packages of ours a package may import, in code that is not a test. Patterns are
// relative to the module: "a/b" is that package, "a/..." is a and everything below it.
type importRow struct {
	pkg string
	may []string
	// planned marks a package of the design that need not exist yet. Every other row must match something,
	// so that a renamed package cannot take its rule away unseen.
	planned bool
	// listsSiblings makes may apply to the other packages below the same internal directory too.
	listsSiblings bool
}

// ourImports is the table. A package of the tree that no row names is a failure: a new package states its
// place. P/internal/... counts as part of P, here and in thirdParty, unless it has a row of its own.
var ourImports = []importRow{
	{pkg: "storage/record"},
	{pkg: "storage/seglog", may: []string{"storage/record"}},
	{pkg: "storage/disk"},
	{pkg: "storage/pack", may: []string{"storage/record"}},
	{pkg: "storage", may: []string{"storage/pack", "storage/record", "storage/seglog"}},
	{pkg: "discovery"},
	{pkg: timelinePkg},
	{pkg: "replication/clock", may: []string{timelinePkg}},
	{pkg: "replication/lease"},
	{pkg: "replication/marks"},
	{pkg: "replication/placement"},
	{pkg: "replication/membership", may: []string{"replication/placement"}},
	{pkg: "replication/command", may: []string{"storage/record"}},
	{pkg: "replication/transport", may: transportParts},
	{pkg: "replication/transport/memnet"},
	{pkg: "replication/fsmtest", may: []string{"replication/command", "replication/fsm", "storage"}},
	{pkg: "replication", may: []string{timelinePkg, "storage", "storage/seglog", "storage/record", "replication/..."}},
	{pkg: "ingress/jsapi", may: []string{"ingress/jsapi/duration", "ingress/jsapi/subjecttree"}},
	{pkg: "ingress/worker", may: []string{"ingress/jsapi"}},
	{pkg: "ingress/jsapi/lineage", may: []string{"ingress/jsapi"}},
	{pkg: "ingress/plan", may: []string{
		"ingress/jsapi/lineage",
		"ingress/jsapi", "ingress/plan/fair", "ingress/plan/groupcommit", "storage/pack", "storage/record",
		"replication/command", timelinePkg,
	}},
	{pkg: "ingress/plan/groupcommit"},
	{pkg: "ingress/plan/quota", may: []string{"ingress/jsapi", "ingress/plan", "storage/record"}},
	{pkg: "ingress/link", may: []string{"ingress/jsapi", "storage/record"}},
	{pkg: "ingress/conn", may: []string{"ingress/jsapi", "storage/record"}},
	{pkg: "ingress/hub", may: []string{"ingress/jsapi", "storage/record"}},
	{pkg: "ingress/stream/publish", may: ingressPart},
	{pkg: "ingress/stream/deliver", may: ingressPart},
	{pkg: "ingress/api", may: ingressPart},
	{pkg: "ingress/jsapi/subjecttree"},
	{pkg: "ingress/jsapi/duration"},
	{pkg: "ingress/jsapi/reason", may: []string{"ingress/jsapi"}},
	{pkg: "ingress/jsapi/schedule", may: []string{"ingress/jsapi", timelinePkg}},
	{pkg: "ingress/jsapi/declare", may: []string{"ingress/jsapi"}},
	{pkg: jobQueue + "/writeback", listsSiblings: true},
	{pkg: jobQueue + "/coalesce", listsSiblings: true, may: []string{"ingress/jsapi/reason", "ingress/jsapi"}},
	{pkg: jobQueue + "/stats", listsSiblings: true, may: []string{"ingress/jsapi"}},
	{pkg: jobQueue + "/jobs", listsSiblings: true, may: []string{
		jobQueue + "/writeback", "ingress/jsapi/duration", "ingress/jsapi", "storage/record", timelinePkg,
	}},
	{pkg: jobQueue + "/steps", listsSiblings: true, may: []string{jobQueue + "/jobs", "ingress/jsapi", "storage/record"}},
	{pkg: jobQueue + "/batches", listsSiblings: true, may: []string{
		jobQueue + "/steps", jobQueue + "/jobs", "ingress/jsapi", "storage/record",
	}},
	{pkg: "ingress/engine/directory", may: []string{"ingress/jsapi/subjecttree", "ingress/jsapi", "storage/record"}},
	{pkg: "ingress/stream/leader", listsSiblings: true, may: append([]string{"ingress/plan/groupcommit"}, engineShared...)},
	{pkg: "ingress/stream/maintenance", listsSiblings: true, may: append([]string{"ingress/stream/leader"}, engineShared...)},
	{pkg: jobQueue + "/...", listsSiblings: true, may: append([]string{
		jobQueue + "/...", "ingress/jsapi/schedule", "ingress/stream/leader", "ingress/stream/consumer", "ingress/stream/deliver",
		"ingress/jsapi/declare",
	}, engineShared...)},
	{pkg: "ingress/stream/direct", listsSiblings: true, may: append([]string{
		"ingress/stream/leader", "ingress/stream/pace", "ingress/link",
	}, engineShared...)},
	{pkg: "ingress/stream/consumer", listsSiblings: true, may: append([]string{
		"ingress/stream/leader", "ingress/jsapi/subjecttree", "ingress/stream/pace", "ingress/stream/deliver", "ingress/link",
		"ingress/jsapi/declare",
		jobQueue + "/coalesce",
	}, engineShared...)},
	{pkg: "ingress/ports/scope"},
	{pkg: "ingress/ports", may: []string{
		"ingress/stream/leader", "ingress/plan/quota", "ingress/jsapi", "ingress/plan", "storage/record",
	}},
	{pkg: "ingress/accounts/trail", may: []string{"ingress/ports", "ingress/ports/scope", "ingress/jsapi"}},
	{pkg: "ingress/accounts", may: serverShared},
	{pkg: "ingress/stream/source", may: serverShared},
	{pkg: "ingress/engine/request", may: append([]string{
		"ingress/accounts",
	}, serverShared...)},
	{pkg: "ingress/stream/republish", may: append([]string{
		"ingress/accounts",
	}, serverShared...)},
	{pkg: "ingress/engine/pullwatch", may: append([]string{
		"ingress/accounts", "ingress/engine/inboxes",
	}, serverShared...)},
	{pkg: "ingress/stream/streamcopy", may: append([]string{
		"ingress/accounts", "ingress/stream/consumer",
	}, serverShared...)},
	{pkg: "ingress/engine/metaapi", may: append([]string{
		"ingress/accounts", "ingress/engine/request", "ingress/stream/consumer", "ingress/stream/source", "ingress/stream/streamcopy",
		"ingress/jsapi/declare",
	}, serverShared...)},
	{pkg: "ingress/stream/staging", may: append([]string{"ingress/stream/handover"}, serverShared...)},
	{pkg: "ingress/engine/move", may: append([]string{"ingress/engine/inboxes"}, serverShared...)},
	{pkg: "ingress/engine/unload", may: []string{"ingress/stream/leader"}},
	{pkg: "ingress/engine", may: append([]string{"ingress/internal/...", "ingress/stream/deliver"}, serverShared...)},
	{pkg: ingressTest, may: []string{"ingress/...", "storage", "storage/record", "replication/command", "replication/fsmtest", timelinePkg}},
	{pkg: "ingress", may: []string{"ingress/...", "storage/record", "replication/command"}},
	{pkg: "node/backup/archive"},
	{pkg: "node/backup/shipping", may: []string{"storage/record", "storage/seglog"}},
	{pkg: smallFile},
	{pkg: jobClient, may: []string{"ingress/jsapi"}},
	{pkg: "node/secret"},
	{
		pkg: "node/admin/console",
		may: []string{"node/cluster", "node/monitor", jobClient, "ingress", "ingress/jsapi", "storage/record"},
	},
	{pkg: "node/monitor", may: []string{"ingress", "ingress/jsapi", "storage/record"}},
	nodePart("sysreport", "monitor", "ingress", "ingress/jsapi", "replication"),
	nodePart("task", ""),
	nodePart("reload", "", smallFile),
	nodePart("systemd", ""),
	nodePart("descriptors", ""),
	nodePart("idle", "task"),
	nodePart("slowdisk", "task", "storage"),
	nodePart("outage", "task"),
	nodePart("config", "secret task", smallFile, "discovery", "ingress/...", "replication/...", "storage/..."),
	nodePart("datadir", "config task", "replication/...", "storage/..."),
	nodePart("peerauth", "config secret", "discovery", "ingress/...", "replication/..."),
	nodePart("cluster", "config task", "discovery", "replication/...", "storage/...", timelinePkg),
	nodePart("bootstrap", "cluster config secret task", "discovery", "replication/...", "storage/..."),
	nodePart("lifecycle", "bootstrap cluster config peerauth task", "discovery", "replication/...", "storage/..."),
	nodePart("controller", "cluster config task", "discovery", "replication/...", "storage/..."),
	nodePart("verify", "cluster config task", "replication/...", "storage/..."),
	nodePart("backup", "cluster config datadir task verify", "node/backup/archive", "node/backup/shipping", "ingress/...", "replication/...", "storage/..."),
	nodePart("cutoff", "config task", "ingress/..."),
	nodePart("origins", "cluster", "ingress/..."),
	nodePart("frontend", "cluster config cutoff monitor origins peerauth slowdisk task", "discovery", "ingress/...", "replication/...", "storage/..."),
	nodePart("metrics", "cluster config secret verify", "ingress/...", "replication/...", "storage/..."),
	nodePart("recovery", "cluster", "ingress/...", "replication/...", "storage/..."),
	nodePart("admin", "backup cluster config console frontend monitor recovery task verify", smallFile, jobClient, "node/backup/shipping", "ingress/...", "replication/...", "storage/..."),
	nodePart("nodetest", "config task", "replication/...", "storage/..."),
	{pkg: "node", may: []string{"node/...", "ingress/...", "replication/...", "storage/..."}},
	{pkg: "cmd/holdfast/shell"},
	{pkg: "node/host/logbuffer"},
	{pkg: "node/host/collector"},
	{
		pkg: "cmd/holdfast/operate",
		may: []string{"cmd/holdfast/natsclient", smallFile, "node", "replication", "storage/record"},
	},
	{pkg: "cmd/holdfast/backup", may: []string{"node/backup/archive", "node", "ingress", "ingress/jsapi", "ingress/plan", "replication", "replication/clock", "storage/...", jobClient}},
	{pkg: "node/backup/objectstore", may: []string{smallFile}},
	{pkg: "node/backup/chain", may: []string{"node/backup/shipping", "replication", "storage", "storage/seglog"}},
	{pkg: "cmd/holdfast/backup/archiver", may: []string{"node/backup/shipping"}},
	{pkg: "cmd/holdfast/offline", may: []string{"node", "replication/...", "storage/..."}},
	{pkg: "cmd/holdfast/demo", may: []string{"node", "replication"}},
	{pkg: "cmd/holdfast/dev", may: []string{"node", "replication"}},
	{pkg: "cmd/holdfast/natsclient", may: []string{smallFile, "ingress/jsapi", jobClient}},
	{pkg: "cmd/holdfast/queue", may: []string{"ingress/jsapi", jobClient, "cmd/holdfast/natsclient"}},
	{
		pkg: "cmd/holdfast/job",
		may: []string{"ingress/jsapi", jobClient, "cmd/holdfast/natsclient"},
	},
	{pkg: "cmd/holdfast/tenant", may: []string{"ingress/jsapi", "cmd/holdfast/natsclient"}},
	{pkg: "cmd/holdfast/work/supervisor"},
	{pkg: "cmd/holdfast/work", may: []string{smallFile, "ingress/jsapi", "ingress/worker", jobClient, "cmd/holdfast/natsclient"}},
	{pkg: "cmd/holdfast/outbox", may: []string{smallFile, "ingress/jsapi", jobClient, "cmd/holdfast/natsclient"}},
	{pkg: "cmd/holdfast/gateway/signedlink", may: []string{smallFile}},
	{pkg: "cmd/holdfast/gateway/natspool", may: []string{"ingress/jsapi", jobClient, "cmd/holdfast/natsclient"}},
	{pkg: "cmd/holdfast/gateway", may: []string{
		smallFile, "ingress/jsapi", jobClient,
		"cmd/holdfast/natsclient", "cmd/holdfast/gateway/natspool", "cmd/holdfast/gateway/signedlink",
	}},
	{pkg: "cmd/holdfast/migrate", may: []string{"ingress/jsapi", jobClient, "cmd/holdfast/natsclient"}},
	{pkg: "cmd/holdfast", may: []string{"cmd/holdfast/...", "node", "ingress/jsapi", "storage"}},
	{pkg: "cmd/jsbench"},
	{pkg: "docs/examples/...", may: []string{"ingress/worker"}},
	{pkg: "testenv/...", may: []string{"..."}},
}

const (
	jobQueue    = "ingress/jobqueue"
	timelinePkg = "storage/timeline"
	smallFile   = "node/host/smallfile"
	jobClient   = "ingress/jobclient"
	ingressTest = "ingress/ingresstest"
)

// nodePart returns the row of a package in node. siblings names the others there that it may import.
func nodePart(name, siblings string, others ...string) importRow {
	const dir = "node/"
	for sibling := range strings.FieldsSeq(siblings) {
		others = append(others, dir+sibling)
	}
	return importRow{pkg: dir + name, may: others, listsSiblings: true}
}

// transportParts is what the transport may import: words, formats and what it must ask before it sends.
var transportParts = []string{"storage/record", "replication/command", "replication/clock", "replication/lease"}

// engineShared is what all parts of an engine may import. The consumer and maintenance packages never import each other.
var engineShared = []string{
	"ingress/jsapi", "ingress/plan", "ingress/api", "ingress/stream/publish", "ingress/plan/quota", "ingress/plan/fair",
	"storage/pack", "storage/record", "replication/command", timelinePkg, "ingress/jsapi/lineage",
}

// serverShared is what all parts of ingress.Server may import. Among themselves they form layers, in the order of their rows.
var serverShared = append([]string{
	"ingress/ports", "ingress/ports/scope", "ingress/stream/leader", "ingress/engine/directory",
	"ingress/stream/pace", "ingress/accounts/trail", "ingress/link", "ingress/conn",
}, engineShared...)

// ingressPart is what publish, deliver and api may import: never each other, they meet in ingress.
var ingressPart = []string{
	"ingress/jsapi", "ingress/plan", "ingress/link", "ingress/conn", "storage/record", "replication/command",
	"ingress/internal/...", "storage/pack", timelinePkg,
}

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
		only:    []string{"ingress/...", "testenv/...", "cmd/jsbench", "cmd/holdfast/...", "docs/examples/..."},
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
		only:    []string{"replication", "replication/transport", "testenv/..."},
	},
	{library: "github.com/hashicorp/serf", only: []string{"discovery"}},
	{library: "github.com/hashicorp/memberlist", only: []string{"discovery"}},
	{library: "github.com/minio/minio-go", only: []string{"node/backup/objectstore"}},
	{library: "github.com/jackc", only: []string{"cmd/holdfast/outbox", "testenv/..."}},
	{library: "github.com/prometheus", only: []string{"node", "cmd/holdfast/backup/archiver", "cmd/holdfast/gateway", "cmd/holdfast/outbox", "testenv/..."}},
	{library: "github.com/alecthomas/kong", only: []string{"cmd/...", "testenv/..."}},
}

// standardOnly lists packages that import nothing but the standard library, apart from the packages of ours
// in their row.
var standardOnly = []string{"storage/record", "ingress/jsapi", "replication/command", jobClient}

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
	{in: []string{"storage/..."}, paths: []string{"ingress", "replication", "discovery"}},
	{in: []string{"discovery/..."}, paths: []string{"ingress", "replication", "storage", "testenv"}},
	{in: []string{"replication/..."}, paths: []string{"ingress", "discovery"}},
	{except: []string{"cmd/...", "testenv/...", "ingress/worker"}, paths: []string{"cmd"}},
	{except: []string{"cmd/...", "testenv/..."}, paths: []string{"github.com/alecthomas/kong", "go.yaml.in/yaml/v3"}},
	{except: []string{"replication/...", "testenv/..."}, paths: []string{"github.com/hashicorp/raft"}},
	{except: []string{"discovery/..."}, paths: []string{"github.com/hashicorp/serf", "github.com/hashicorp/memberlist"}},
}

// topLevel is the fixed top level; names with a leading dot and what .gitignore names are free.
var topLevel = []string{
	"cmd", "ingress", "replication", "discovery", "storage", "clients", "testenv", "docs",
	"go.mod", "go.sum", "Makefile", "README.md", "LICENSE", "CHANGELOG.md",
}

// TestArchImports checks the table of our own imports.
func TestArchImports(t *testing.T) {
	t.Parallel()
	report(t, checkImports(loadGraph(t), ourImports))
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
		"stray":                  {},

		"storage/record/internal/a": {"storage/record/internal/b"},
		"storage/record/internal/b": {"ingress"},
	}, map[string][]string{
		"example.com/lib":           {"example.com/deep"},
		"example.com/deep":          {"github.com/hashicorp/serf/serf"},
		"github.com/hashicorp/raft": {},
	})
	rows := []importRow{
		{pkg: "storage", may: []string{"storage/record"}},
		{pkg: "storage/record"},
		{pkg: "ingress/...", may: []string{"ingress/..."}},
		{pkg: "gone"},
		{pkg: "later", planned: true},
	}
	const document = "# A Title\n[ok](#a-title) [bad](#b) [gone](docs/x.md) [web](https://example.com)\n" +
		"[ok](a.md#kept) [renamed](a.md#old) `storage/gone.go` `a/b`\n"
	reach := []reachRow{{pkg: "ingress/...", never: []string{"github.com/hashicorp/serf"}}}
	tests := []struct {
		name string
		got  []string
		want []string
	}{
		{"imports", checkImports(g, rows), []string{
			"ingress/stream/publish imports storage; it may import: ingress/...",
			"storage/record/internal/b imports ingress; it may import: ",
			"stray is in no row of the import table: say what it may import",
			"the import table names gone, which does not exist",
		}},
		{"third party", checkThirdParty(g, thirdParty, []string{"storage/record"}), []string{
			"storage imports github.com/hashicorp/raft, " +
				"which belongs in replication, replication/transport, testenv/...",
			"storage/record imports example.com/lib; it may import the standard library only",
		}},
		{"bans", checkBans(g, bans), []string{
			"storage or its tests import github.com/hashicorp/raft", "storage/record/internal/b or its tests import ingress",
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

// owner returns P for a package below P/internal, and any other name unchanged.
func owner(name string) string {
	parent, _, _ := strings.Cut(name+"/", "/internal/")
	return strings.TrimSuffix(parent, "/")
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) })
}

// within reports whether path is library or below it, a major version being part of the library.
func within(library, path string) bool {
	return path == library || strings.HasPrefix(path, library+"/")
}

func checkImports(g importGraph, rows []importRow) []string {
	var problems []string
	used := map[string]bool{}
	for _, p := range g.ours() {
		name := display(p.ImportPath)
		i := slices.IndexFunc(rows, func(r importRow) bool { return matches(r.pkg, name) })
		if i < 0 {
			i = slices.IndexFunc(rows, func(r importRow) bool { return matches(r.pkg, owner(name)) })
		}
		if i < 0 {
			problems = append(problems, name+" is in no row of the import table: say what it may import")
			continue
		}
		used[rows[i].pkg] = true
		for _, path := range p.Imports {
			imported, ok := relative(path)
			sibling := !rows[i].listsSiblings && matches(owner(name)+"/internal/...", imported)
			if ok && !sibling && !matchesAny(rows[i].may, imported) {
				problems = append(problems, fmt.Sprintf("%s imports %s; it may import: %s",
					name, imported, strings.Join(rows[i].may, " ")))
			}
		}
	}
	for _, r := range rows {
		if !r.planned && !used[r.pkg] {
			problems = append(problems, fmt.Sprintf("the import table names %s, which does not exist", r.pkg))
		}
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
	return within(r.library, path) && !free && !matchesAny(r.only, name) && !matchesAny(r.only, owner(name))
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
