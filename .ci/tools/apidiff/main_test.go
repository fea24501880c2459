package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/exp/apidiff"
)

func module(t *testing.T, load func(string) (*apidiff.Module, error), public, internal string) *apidiff.Module {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module example.com/m\n\ngo 1.21\n")},
		"p.go":            {Data: []byte("package p\n" + public)},
		"internal/q/q.go": {Data: []byte("package q\n" + internal)},
	}); err != nil {
		t.Fatal(err)
	}
	m, err := load(dir)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestMovedTypesKeepTheirMembers(t *testing.T) {
	const (
		types   = "type T struct{ A int }\nfunc (T) M(x int) *T { return nil }\ntype I interface{ N() T }\n"
		aliases = "import \"example.com/m/internal/q\"\ntype T = q.T\ntype I = q.I\nfunc F(T) {}\n"
	)
	released := module(t, loadRelease, types+"func F(T) {}\n", "")
	for _, c := range []struct{ from, to, want string }{
		{"x int", "y int", ""},
		{"A int", "A, B int", ""},
		{"A int", "B int", "T.A: removed"},
		{"A int", "A int; b []int", "comparable"},
		{"x int", "x string", "T.M: changed"},
		{"N() T", "N() T; O()", "I.O: added"},
	} {
		changes := incompatible(released, module(t, load, aliases, strings.Replace(types, c.from, c.to, 1)))
		if len(changes) != min(len(c.want), 1) || !strings.Contains(strings.Join(changes, ""), c.want) {
			t.Errorf("%q became %q: reported %q, want %q", c.from, c.to, changes, c.want)
		}
	}
}

func TestInternalPackagesMayMove(t *testing.T) {
	const from = "./p.F: changed from func(m/internal/q.T) to "
	for to, want := range map[string]bool{
		"func(m/internal/r/q.T)": true, "func(m/internal/r/q.U)": false, "func(m/internal/q.T) error": false, "func(m/q.T)": false,
	} {
		if got := movedInternally(from + to); got != want {
			t.Errorf("%s: %v, want %v", to, got, want)
		}
	}
}
