package link

import (
	"slices"
	"strings"
)

// sublist holds the subscriptions of the account by subject. Literal subjects, the great majority, are in a map. Subjects
// with wildcards are in a tree of tokens. A lookup costs one map access and a walk over the matching nodes, and does not
// allocate. A sublist is not safe for concurrent use.
type sublist struct {
	literal map[string]listeners
	wild    level
	count   int // subscriptions; each queue group of a subject is one
}

// listeners are the subscriptions of one subject.
type listeners struct {
	plain  bool
	queues []string
}

func (l listeners) isEmpty() bool { return !l.plain && len(l.queues) == 0 }

// with returns l with a subscription added.
func (l listeners) with(queue string) listeners {
	if queue == "" {
		l.plain = true
		return l
	}
	if !slices.Contains(l.queues, queue) {
		l.queues = append(l.queues, queue)
	}
	return l
}

// without returns l with a subscription removed.
func (l listeners) without(queue string) listeners {
	if queue == "" {
		l.plain = false
		return l
	}
	l.queues = slices.DeleteFunc(l.queues, func(q string) bool { return q == queue })
	return l
}

// size is the number of subscriptions.
func (l listeners) size() int {
	if l.plain {
		return len(l.queues) + 1
	}
	return len(l.queues)
}

// level is the set of tokens that may follow a prefix.
type level struct {
	tokens map[string]*node
	star   *node // *
	rest   *node // >
}

type node struct {
	next level
	subs listeners
}

func (l *level) isEmpty() bool { return len(l.tokens) == 0 && l.star == nil && l.rest == nil }

// get returns the node of a token, or nil.
func (l *level) get(token string) *node {
	switch token {
	case "*":
		return l.star
	case ">":
		return l.rest
	default:
		return l.tokens[token]
	}
}

func (l *level) set(token string, n *node) {
	switch token {
	case "*":
		l.star = n
	case ">":
		l.rest = n
	default:
		if n == nil {
			delete(l.tokens, token)
			return
		}
		if l.tokens == nil {
			l.tokens = map[string]*node{}
		}
		l.tokens[token] = n
	}
}

// hasWildcard reports whether a subscription's subject has a * or > token.
func hasWildcard(subject string) bool {
	for rest := subject; rest != ""; {
		var token string
		token, rest, _ = strings.Cut(rest, ".")
		if token == "*" || token == ">" {
			return true
		}
	}
	return false
}

func (s *sublist) add(subject, queue string) {
	if hasWildcard(subject) {
		n := s.wild.ensureNode(subject)
		s.count -= n.subs.size()
		n.subs = n.subs.with(queue)
		s.count += n.subs.size()
		return
	}
	if s.literal == nil {
		s.literal = map[string]listeners{}
	}
	l := s.literal[subject]
	s.count -= l.size()
	l = l.with(queue)
	s.count += l.size()
	s.literal[subject] = l
}

// ensureNode returns the node of a subject, and creates it if necessary.
func (l *level) ensureNode(subject string) *node {
	for {
		token, rest, more := strings.Cut(subject, ".")
		n := l.get(token)
		if n == nil {
			n = &node{}
			l.set(token, n)
		}
		if !more {
			return n
		}
		l, subject = &n.next, rest
	}
}

func (s *sublist) remove(subject, queue string) {
	if hasWildcard(subject) {
		s.count -= s.wild.remove(subject, queue)
		return
	}
	l, ok := s.literal[subject]
	if !ok {
		return
	}
	s.count -= l.size()
	l = l.without(queue)
	s.count += l.size()
	if l.isEmpty() {
		delete(s.literal, subject)
		return
	}
	s.literal[subject] = l
}

// remove deletes a subscription, prunes a branch that has become empty, and returns the number of deleted subscriptions.
func (l *level) remove(subject, queue string) int {
	token, rest, more := strings.Cut(subject, ".")
	n := l.get(token)
	if n == nil {
		return 0
	}
	var removed int
	if more {
		removed = n.next.remove(rest, queue)
	} else {
		removed = n.subs.size()
		n.subs = n.subs.without(queue)
		removed -= n.subs.size()
	}
	if n.subs.isEmpty() && n.next.isEmpty() {
		l.set(token, nil)
	}
	return removed
}

// match reports whether a subscription matches a literal subject.
func (s *sublist) match(subject string) bool {
	return !s.literal[subject].isEmpty() || s.wild.match(subject)
}

func (l *level) match(subject string) bool {
	for {
		if l.rest != nil && !l.rest.subs.isEmpty() {
			return true
		}
		token, rest, more := strings.Cut(subject, ".")
		star, literal := l.star, l.tokens[token]
		if !more {
			if star != nil && !star.subs.isEmpty() {
				return true
			}
			return literal != nil && !literal.subs.isEmpty()
		}
		switch {
		case star != nil && literal != nil:
			if star.next.match(rest) {
				return true
			}
			l = &literal.next
		case star != nil:
			l = &star.next
		case literal != nil:
			l = &literal.next
		default:
			return false
		}
		subject = rest
	}
}

// matchUnder reports whether a subscription matches some subject that continues prefix, which ends with a dot.
func (s *sublist) matchUnder(prefix string) bool {
	for subject := range s.literal {
		if strings.HasPrefix(subject, prefix) {
			return true
		}
	}
	return s.wild.matchUnder(prefix)
}

func (l *level) matchUnder(prefix string) bool {
	if prefix == "" || l.rest != nil {
		return !l.isEmpty()
	}
	token, rest, _ := strings.Cut(prefix, ".")
	star, literal := l.star, l.tokens[token]
	if star != nil && star.next.matchUnder(rest) {
		return true
	}
	return literal != nil && literal.next.matchUnder(rest)
}
