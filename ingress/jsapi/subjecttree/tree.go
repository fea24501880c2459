package subjecttree

import (
	"slices"
	"strings"
)

// Tree holds values by subjects that may have wildcards. It finds those that
// a subject matches, or that a subject with wildcards overlaps, in time that depends
// on the number of tokens and hits, not on the number of values. The zero tree is ready.
type Tree[T comparable] struct{ root node[T] }

type node[T comparable] struct {
	next map[string]*node[T] // by token; "*" and ">" are tokens, too
	here []T                 // values whose subject ends here
}

// Empty reports whether the tree holds no value.
func (t *Tree[T]) Empty() bool { return len(t.root.next) == 0 }

// Add stores value under each of the subjects.
func (t *Tree[T]) Add(value T, subjects []string) {
	for _, s := range subjects {
		n := &t.root
		for token := range strings.SplitSeq(s, ".") {
			if n.next == nil {
				n.next = make(map[string]*node[T])
			}
			child := n.next[token]
			if child == nil {
				child = &node[T]{}
				n.next[token] = child
			}
			n = child
		}
		n.here = append(n.here, value)
	}
}

// Remove undoes Add.
func (t *Tree[T]) Remove(value T, subjects []string) {
	for _, s := range subjects {
		t.root.remove(value, strings.Split(s, "."))
	}
}

// remove says that the node is empty after it.
func (n *node[T]) remove(value T, tokens []string) bool {
	if len(tokens) == 0 {
		if i := slices.Index(n.here, value); i >= 0 {
			n.here = slices.Delete(n.here, i, i+1)
		}
	} else if child := n.next[tokens[0]]; child != nil && child.remove(value, tokens[1:]) {
		delete(n.next, tokens[0])
	}
	return len(n.here) == 0 && len(n.next) == 0
}

// Each calls f for the values that a subject without wildcards matches, once for
// Each of their subjects that it matches.
func (t *Tree[T]) Each(subject string, f func(T)) { t.root.each(subject, f) }

// EachRooted is Each for the stored subjects whose first token is not a wildcard.
func (t *Tree[T]) EachRooted(subject string, f func(T)) {
	token, rest, more := strings.Cut(subject, ".")
	switch child := t.root.next[token]; {
	case child == nil:
	case more:
		child.each(rest, f)
	default:
		child.tell(f)
	}
}

func (n *node[T]) each(rest string, f func(T)) {
	if n.next == nil {
		return
	}
	if all := n.next[">"]; all != nil {
		all.tell(f)
	}
	token, rest, more := strings.Cut(rest, ".")
	for _, child := range [2]*node[T]{n.next[token], n.next["*"]} {
		switch {
		case child == nil:
		case more:
			child.each(rest, f)
		default:
			child.tell(f)
		}
	}
}

func (n *node[T]) tell(f func(T)) {
	for _, v := range n.here {
		f(v)
	}
}

// Overlap returns a value other than except one of whose subjects overlaps subject.
func (t *Tree[T]) Overlap(subject string, except T) (T, bool) {
	return t.root.overlap(strings.Split(subject, "."), except)
}

func (n *node[T]) overlap(tokens []string, except T) (v T, ok bool) {
	if len(tokens) == 0 {
		return n.other(except)
	}
	v, ok = n.next[">"].other(except)
	if ok {
		return v, true
	}
	switch tokens[0] {
	case ">":
		return n.below(except)
	case "*":
		for token, child := range n.next {
			if token == ">" {
				continue
			}
			v, ok = child.overlap(tokens[1:], except)
			if ok {
				return v, true
			}
		}
		return v, false
	}
	for _, token := range [2]string{tokens[0], "*"} {
		if child := n.next[token]; child != nil {
			v, ok = child.overlap(tokens[1:], except)
			if ok {
				return v, true
			}
		}
	}
	return v, false
}

// other is a value of this node that is not except.
func (n *node[T]) other(except T) (v T, ok bool) {
	if n == nil {
		return v, false
	}
	for _, v := range n.here {
		if v != except {
			return v, true
		}
	}
	return v, false
}

// below is other for everything below the node.
func (n *node[T]) below(except T) (v T, ok bool) {
	for _, child := range n.next {
		v, ok = child.other(except)
		if ok {
			return v, true
		}
		v, ok = child.below(except)
		if ok {
			return v, true
		}
	}
	return v, false
}
