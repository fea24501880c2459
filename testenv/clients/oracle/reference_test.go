package oracle

import (
	"fmt"
	"strings"
)

// A result is how a branch has ended.
type result struct {
	seen   string
	failed bool
}

type call struct {
	node
	seen   string
	resume func(result)
}

// A reference runs a program once, without a journal. Its caller chooses which open call ends next, and how.
type reference struct {
	calls  map[string]call
	result *result
}

func startReference(program node) *reference {
	r := &reference{calls: map[string]call{}}
	r.evaluate(program, "", "", func(end result) { r.result = &end })
	return r
}

// endCall runs the program until each branch is in a call again.
func (r *reference) endCall(name, text string) {
	c := r.calls[name]
	c.resume(result{seen: c.seen + name + "=" + text + ";", failed: c.Op == "step" && strings.HasPrefix(text, "e")})
}

func (r *reference) evaluate(n node, suffix, seen string, done func(result)) {
	switch n.Op {
	case "seq", "loop":
		r.evaluateFrom(0, n, suffix, result{seen: seen}, done)
	case "catch", "rethrow", "finally":
		r.evaluate(n.Of[0], suffix, seen, func(body result) {
			if !body.failed && n.Op != "finally" {
				done(body)
				return
			}
			r.evaluate(n.Of[1], suffix, body.seen, func(handler result) {
				bodyFailureStands := body.failed && n.Op != "catch"
				done(result{handler.seen, handler.failed || bodyFailureStands})
			})
		})
	case "settled", "all", "race":
		r.evaluateTogether(n, suffix, seen, done)
	default:
		r.calls[n.Name+suffix] = call{n, seen, done}
	}
}

// evaluateFrom continues a sequence or a loop at an index.
func (r *reference) evaluateFrom(i int, n node, suffix string, last result, done func(result)) {
	next := func(end result) { r.evaluateFrom(i+1, n, suffix, end, done) }
	switch {
	case last.failed:
		done(last)
	case n.Op == "seq" && i < len(n.Of):
		r.evaluate(n.Of[i], suffix, last.seen, next)
	case i < n.Times && (i == 0 || !strings.HasSuffix(last.seen, "=timeout;")):
		r.evaluate(n.Of[0], fmt.Sprint(suffix, "-", i), last.seen, next)
	default:
		done(last)
	}
}

func (r *reference) evaluateTogether(n node, suffix, seen string, done func(result)) {
	parts, awaited := make([]string, len(n.Of)), len(n.Of)
	for i, branch := range n.Of {
		r.evaluate(branch, suffix, seen, func(end result) {
			parts[i] = end.seen
			awaited--
			failsAll := n.Op == "all" && end.failed
			switch {
			case awaited < 0:
			case n.Op == "race" || failsAll:
				awaited = 0
				done(end)
			case awaited == 0:
				done(result{seen: "(" + strings.Join(parts, ",") + ")"})
			}
		})
	}
}
