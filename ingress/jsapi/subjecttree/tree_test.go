package subjecttree_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/subjecttree"
)

// TestSubjectTreeAgainstPairs compares with a look at every pair of subjects.
func TestSubjectTreeAgainstPairs(t *testing.T) {
	t.Parallel()
	seed := testseed.Pick(t)
	rng := rand.New(rand.NewPCG(seed, 6))
	subject := func() string {
		var tokens []string
		for range 1 + rng.IntN(3) {
			tokens = append(tokens, []string{"a", "b", "c", "*"}[rng.IntN(4)])
		}
		if rng.IntN(4) == 0 {
			tokens = append(tokens, ">")
		}
		return strings.Join(tokens, ".")
	}
	var tree subjecttree.Tree[string]
	have := map[string][]string{}
	for step := range 4000 {
		name := fmt.Sprint(rng.IntN(12))
		if old := have[name]; old != nil {
			tree.Remove(name, old)
			delete(have, name)
		} else {
			have[name] = []string{subject(), subject()}
			tree.Add(name, have[name])
		}
		checkMatches(t, &tree, have, strings.NewReplacer("*", "a", ".>", "").Replace(subject()))
		s, except := subject(), fmt.Sprint(rng.IntN(12))
		want := false
		for other, subjects := range have {
			for _, o := range subjects {
				overlaps := other != except && jsapi.SubjectsOverlap(o, s)
				want = want || overlaps
			}
		}
		got, ok := tree.Overlap(s, except)
		if ok != want {
			t.Fatalf("seed %d step %d: %q overlaps %q, want %v; have %v", seed, step, s, got, want, have)
		}
		if ok && !slices.ContainsFunc(have[got], func(o string) bool { return jsapi.SubjectsOverlap(o, s) }) {
			t.Fatalf("seed %d step %d: %q does not overlap %s of %v", seed, step, s, got, have[got])
		}
	}
	for name, subjects := range have {
		tree.Remove(name, subjects)
	}
	if !tree.Empty() {
		t.Fatal("tokens are left in an empty tree")
	}
}

// checkMatches compares the values that a subject matches with a look at all of them.
func checkMatches(t *testing.T, tree *subjecttree.Tree[string], have map[string][]string, subject string) {
	t.Helper()
	got, want := map[string]int{}, map[string]int{}
	tree.Each(subject, func(name string) { got[name]++ })
	for name, subjects := range have {
		for _, s := range subjects {
			if jsapi.SubjectMatches(s, subject) {
				want[name]++
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("%q matches (-want +got):\n%s\nhave %v", subject, diff, have)
	}
}
