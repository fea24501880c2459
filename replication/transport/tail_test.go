package transport

import (
	"slices"
	"testing"
	"time"
)

func TestTailGuardAllows(t *testing.T) {
	t.Parallel()
	const wait = 30 * time.Second
	candidate := logEnd{term: 2, index: 10}
	for _, c := range []struct {
		name    string
		hellos  map[string]logEnd
		leader  string
		at      time.Duration
		ok      bool
		skipped []string
	}{
		{name: "a voter is unheard", hellos: map[string]logEnd{"b": candidate}, at: wait - 1},
		{name: "all are heard", hellos: map[string]logEnd{"b": candidate, "c": {2, 9}}, ok: true},
		{name: "a longer log", hellos: map[string]logEnd{"b": candidate, "c": {2, 11}}},
		{name: "a shorter log of a later term", hellos: map[string]logEnd{"b": candidate, "c": {3, 5}}},
		{name: "a longer log of an earlier term", hellos: map[string]logEnd{"b": candidate, "c": {1, 50}}, ok: true},
		{name: "a non-voter is ahead", hellos: map[string]logEnd{"b": candidate, "c": candidate, "x": {9, 9}}, ok: true},
		{name: "a voter is out of service", hellos: map[string]logEnd{"b": candidate, "c": {}}, ok: true},
		{name: "as recent as the leader", hellos: map[string]logEnd{"b": candidate}, leader: "b", ok: true},
		{name: "behind the leader", hellos: map[string]logEnd{"b": {2, 11}}, leader: "b"},
		{name: "the wait is over", hellos: map[string]logEnd{"b": {2, 11}}, at: wait, ok: true, skipped: []string{"c", "b"}},
		{name: "no majority starts the wait", hellos: map[string]logEnd{"c": {}}, at: 2 * wait},
	} {
		g := newTailGuard(wait, "a")
		if ok, _ := g.allows(2*wait, candidate); ok {
			t.Fatal("a vote is allowed before the voters are known")
		}
		g.setVoters(0, []string{"a", "b", "c"})
		for peer, end := range c.hellos {
			g.recordHello(0, peer, end)
		}
		if c.leader != "" {
			g.followLeader(0, c.leader, 2, logEnd{term: 1, index: 1})
		}
		if ok, skipped := g.allows(c.at, candidate); ok != c.ok || !slices.Equal(skipped, c.skipped) {
			t.Errorf("%s: got %t, %v; want %t, %v", c.name, ok, skipped, c.ok, c.skipped)
		}
	}
}

func TestTailIsConfirmedByCatchingUpWithALeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		hello, own logEnd
		want       bool
	}{
		{"behind the leader's hello", logEnd{3, 10}, logEnd{3, 9}, false},
		{"at the leader's hello", logEnd{3, 10}, logEnd{3, 10}, true},
		{"at a hello from before the leader's term", logEnd{2, 10}, logEnd{2, 10}, false},
		{"with an entry of the leader's term", logEnd{2, 10}, logEnd{3, 11}, true},
	} {
		g := newTailGuard(time.Second, "a")
		g.recordHello(0, "b", c.hello)
		if got := g.followLeader(0, "b", 3, c.own); got != c.want {
			t.Errorf("%s: confirmed is %t, want %t", c.name, got, c.want)
		}
	}
}
