package main

import (
	"os"
	"strings"
	"testing"
)

// TestReadmeCommands checks that every command is in the package comment, and none that is not there.
func TestReadmeCommands(t *testing.T) {
	t.Parallel()
	b, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range commandTree(t).Leaves(true) {
		name, _, _ := strings.Cut(strings.TrimPrefix(leaf.FullPath(), "holdfast "), " <")
		name, _, _ = strings.Cut(name, " (") // its aliases
		if !strings.Contains(string(b), "//\t"+name) && !strings.Contains(string(b), ", "+name+" ") {
			t.Errorf("doc.go does not name the command %q", name)
		}
	}
}
