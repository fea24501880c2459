package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func writePackage(t *testing.T, source string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module example.com/m\n\ngo 1.21\n")},
		"p.go":   {Data: []byte("package p\n" + source)},
	}); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestOnlyPromisedNamesAreCompared(t *testing.T) {
	const source = `type Config struct{ DataDir string }
type Node struct{}
func (*Node) URL() string { return "" }
func (*Node) Kill() {}
func Start(...func(*Config)) *Node { return nil }
`
	patterns := map[string]string{}
	for _, p := range promised {
		patterns[p.released] = p.changes
	}
	released := writePackage(t, source)
	for _, c := range []struct{ dir, from, to, want string }{
		{"ingress/worker", "Kill", "Stop", "(*Node).Kill: removed"},
		{"testenv", "Kill", "Stop", ""},
		{"testenv", "URL", "Address", "(*Node).URL: removed"},
		{"testenv", "Start(...", "Start(", "Start: changed"},
		{"node", "Config", "Settings", "Config: removed"},
		{"node/config", "DataDir", "DataDir, NodeID", ""},
		{"node/config", "DataDir", "Dir", "Config.DataDir: removed"},
	} {
		changes, err := incompatible(released, writePackage(t, strings.ReplaceAll(source, c.from, c.to)), patterns[c.dir])
		if err != nil {
			t.Fatal(err)
		}
		if len(changes) != min(len(c.want), 1) || !strings.Contains(strings.Join(changes, ""), c.want) {
			t.Errorf("in %s, %q became %q: reported %q, want %q", c.dir, c.from, c.to, changes, c.want)
		}
	}
}
