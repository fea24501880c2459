package subjecttree

import "strings"

// Any calls f with the values of each stored subject that a subject without wildcards matches, until f returns true.
// It reports whether f did. f must not change or keep the slice.
func (t *Tree[T]) Any(subject string, f func([]T) bool) bool { return t.root.any(subject, f) }

func (n *node[T]) any(rest string, f func([]T) bool) bool {
	if n.next == nil {
		return false
	}
	if all := n.next[">"]; all != nil && f(all.here) {
		return true
	}
	token, rest, more := strings.Cut(rest, ".")
	for _, child := range [2]*node[T]{n.next[token], n.next["*"]} {
		if child != nil && ((more && child.any(rest, f)) || (!more && f(child.here))) {
			return true
		}
	}
	return false
}
