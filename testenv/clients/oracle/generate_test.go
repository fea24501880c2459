package oracle

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
)

// A node is a durable call, or combines the nodes in Of.
type node struct {
	Op        string   `json:"op"`
	Name      string   `json:"name,omitempty"`
	MS        int      `json:"ms,omitempty"`
	Attempts  int      `json:"attempts,omitempty"`
	Fails     int      `json:"fails,omitempty"`
	Permanent bool     `json:"permanent,omitempty"`
	Held      bool     `json:"held,omitempty"`
	Signals   []string `json:"signals,omitempty"`
	Topics    []string `json:"topics,omitempty"`
	Times     int      `json:"times,omitempty"`
	Of        []node   `json:"of,omitempty"`
}

// An input is a signal or a message.
type input struct {
	At     int    `json:"at"`
	Signal string `json:"signal,omitempty"`
	Topic  string `json:"topic,omitempty"`
	Value  string `json:"value"`
}

type fault struct {
	Write int    `json:"write"`
	When  string `json:"when"`
	Kind  string `json:"kind"`
	Down  int    `json:"down"`
}

type testCase struct {
	Program node    `json:"program"`
	Inputs  []input `json:"inputs,omitempty"`
	Faults  []fault `json:"faults,omitempty"`
	Emit    bool    `json:"emit,omitempty"`
}

// A dialect is the kind of handler that a program is generated for.
type dialect struct {
	eventLoop, instantSteps bool
}

type generator struct {
	dialect
	random    *rand.Rand
	names     int
	inputs    []input
	hasLosers bool
}

func newGenerator(d dialect, seed int) *generator {
	return &generator{dialect: d, random: rand.New(rand.NewPCG(uint64(seed), 0))}
}

func pick[T any](g *generator, choices ...T) T { return choices[g.random.IntN(len(choices))] }

// newCase returns a program with enough inputs to end. Its last step commits all that it has observed.
func (g *generator) newCase() testCase {
	program := node{Op: "seq", Of: []node{g.newNode(pick(g, 2, 2, 3, 3, 3, 4, 4, 5), []string{""}), {Op: "step", Name: "last", Attempts: 1}}}
	if g.hasLosers && pick(g, false, true, true) { // they end meanwhile, so a replay has to choose between outcomes
		program.Of = append(program.Of, node{Op: "sleep", Name: "pause", MS: 20_011})
	}
	slices.SortStableFunc(g.inputs, func(a, b input) int { return cmp.Compare(a.At, b.At) })
	return testCase{Program: program, Inputs: g.inputs}
}

// newNode returns a tree with so many calls. The loops around it evaluate it once for each suffix.
func (g *generator) newNode(calls int, suffixes []string) node {
	if calls*len(suffixes) <= 2 && g.random.IntN(16) == 0 {
		times := pick(g, 2, 2, 2, 3)
		var inner []string
		for _, suffix := range suffixes {
			for round := range times {
				inner = append(inner, fmt.Sprint(suffix, "-", round))
			}
		}
		return node{Op: "loop", Times: times, Of: []node{g.newNode(calls, inner)}}
	}
	if calls == 1 {
		return g.newCall(suffixes)
	}
	ops := []string{"seq", "seq", "catch", "catch", "rethrow", "finally", "settled"}
	if g.eventLoop {
		ops = append(ops, "all", "all", "race", "race", "race", "race")
	}
	n, first := node{Op: pick(g, ops...)}, 1+g.random.IntN(calls-1)
	g.hasLosers = g.hasLosers || n.Op == "race"
	sizes := []int{first, calls - first}
	if first > 1 && slices.Contains([]string{"settled", "all", "race"}, n.Op) && g.random.IntN(3) == 0 {
		sizes = []int{1, first - 1, calls - first}
	}
	for _, size := range sizes {
		n.Of = append(n.Of, g.newNode(size, suffixes))
	}
	return n
}

func (g *generator) newCall(suffixes []string) node {
	ops := []string{"step", "step", "step", "step", "step", "sleep", "signal", "receive", "any"}
	n := node{Op: pick(g, ops...), Name: string(rune('a' + g.names))}
	g.names++
	if n.Op == "step" {
		n.Attempts, n.Fails, n.Permanent = pick(g, 1, 1, 2, 2, 3), pick(g, 0, 0, 0, 0, 1, 1, 2, 9), pick(g, false, false, true)
		n.Held = !n.Permanent && n.Fails < 9 && pick(g, false, true)
		if !g.instantSteps {
			n.MS = pick(g, 0, 0, 0, 1, 7, 7, 60, 170, 610) * (9 + g.random.IntN(3))
		}
		return n
	}
	if n.Op == "sleep" || g.random.IntN(3) > 0 {
		n.MS = g.newSpan()
	}
	switch n.Op {
	case "receive":
		n.Topics = []string{pick(g, "chat", "chat", "news")}
	case "any":
		n.Signals, n.Topics = []string{n.Name + "1", n.Name + "2"}, pick(g, nil, []string{"chat"}, []string{"chat", "news"})
	}
	for _, signal := range n.Signals {
		g.addInput(input{Signal: signal})
	}
	for _, suffix := range suffixes {
		if n.Op == "signal" {
			g.addInput(input{Signal: n.Name + suffix})
		} else if len(n.Topics) > 0 {
			for _, topic := range n.Topics {
				g.addInput(input{Topic: topic})
			}
		}
	}
	return n
}

func (g *generator) newSpan() int { return 1 + g.random.IntN(pick(g, 2_000, 10_000, 30_000)) }

func (g *generator) addInput(in input) {
	in.At, in.Value = pick(g, 0, 1, 1, 1, 2)*g.newSpan(), fmt.Sprint("i", len(g.inputs))
	g.inputs = append(g.inputs, in)
}

// newFaults returns each fault at each write alone, and two series of faults.
func (g *generator) newFaults(writes []int) (plans [][]fault) {
	down := func() int { return pick(g, 0, g.newSpan(), 100_003) }
	for _, write := range writes {
		for _, kind := range []string{"crash", "stop"} {
			plans = append(plans, []fault{{write, "before", kind, down()}}, []fault{{write, "after", kind, down()}})
		}
	}
	for range 2 {
		var series []fault
		for write := pick(g, 1, 2, 3); len(series) < 3; write += pick(g, 1, 2, 3) {
			series = append(series, fault{write, pick(g, "before", "after"), pick(g, "crash", "crash", "stop"), down()})
		}
		plans = append(plans, series)
	}
	return plans
}
