package transport

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// UnconfirmedTail restricts the votes of a replica that may have lost acknowledged entries from the end of its log.
// The callbacks must not block.
type UnconfirmedTail struct {
	// Wait is how long the restrictions hold without a leader, counted from when a majority of the voters is heard.
	Wait time.Duration
	// Confirmed is called once, when the log is known to hold every committed entry that it ever acknowledged.
	Confirmed func()
	// Forced is called when a leader was elected with a vote that this replica gave only because Wait had passed.
	// skipped are the voters that were not heard, or whose logs were ahead of the leader's.
	Forced func(term uint64, skipped []string)
}

// TailWait describes what keeps a replica with an unconfirmed tail from voting freely.
type TailWait struct {
	// Unheard are the voters that have sent no hello, and Ahead those whose logs are ahead of this replica's.
	Unheard, Ahead []string
	// Left is the rest of the wait. It counts down only if Majority is set: a majority of the voters was heard.
	Left     time.Duration
	Majority bool
}

// logEnd is the last entry of a log.
type logEnd struct{ term, index uint64 }

func endOf(h Hello) logEnd { return logEnd{term: h.LastTerm, index: h.LastIndex} }

// behind compares two logs as a Raft election does.
func (e logEnd) behind(o logEnd) bool {
	return cmp.Or(cmp.Compare(e.term, o.term), cmp.Compare(e.index, o.index)) < 0
}

// tailGuard decides which candidates a replica with an unconfirmed tail may support, itself included. It is pure and
// not safe for concurrent use.
//
// Raft relies on a voter to reject a candidate that lacks an entry which the voter acknowledged. This replica cannot,
// so it compares the candidate with logs that must hold such an entry: those of all voters, or that of a leader. The
// most recent log among the voters passes on every replica, so the guards cannot block each other.
//
// For example, A and B have acknowledged entry 10, and A loses it in a crash. C ends at entry 9. Without the guard, A would
// elect C and the entry would be lost. With it, A waits for B's hello, and then supports only a log that reaches entry 10.
type tailGuard struct {
	wait time.Duration
	self string
	// voters is nil until the configuration has been read from the log.
	voters []string
	// ends holds each peer's latest hello. It outlives the connection: a peer that crashes again still has its log.
	// A peer without a usable replica has the zero value.
	ends map[string]logEnd
	// bound is at or past everything that this replica acknowledged before it started; zero until a leader is heard.
	bound logEnd

	counting      bool          // a majority or a leader was heard
	since         time.Duration // start of the wait, if counting
	leaderContact time.Duration // last contact with a leader, if bound is set

	forcedTerm uint64 // of the last vote that only the end of the wait allowed
	skipped    []string
}

func newTailGuard(wait time.Duration, self string) *tailGuard {
	return &tailGuard{wait: wait, self: self, ends: map[string]logEnd{}}
}

func (t *tailGuard) setVoters(now time.Duration, voters []string) {
	t.voters = append([]string{}, voters...)
	t.startWait(now)
}

// recordHello records where a peer's log ends.
func (t *tailGuard) recordHello(now time.Duration, peer string, end logEnd) {
	t.ends[peer] = end
	t.startWait(now)
}

// startWait starts the wait once an election is possible. A replica that was alone for a long time would otherwise
// vote for the first peer that appears.
func (t *tailGuard) startWait(now time.Duration) {
	if t.counting {
		return
	}
	usable := 0
	for _, v := range t.voters {
		if v == t.self || t.ends[v] != (logEnd{}) {
			usable++
		}
	}
	t.counting, t.since = usable > len(t.voters)/2, now
}

// followLeader records an append from the leader of term, and reports whether a log that ends at own is confirmed.
//
// A log with an entry of that term holds everything committed in earlier terms. Entries of the term itself that this
// replica acknowledged before it started were in the leader's log by the time of its hello.
func (t *tailGuard) followLeader(now time.Duration, leader string, term uint64, own logEnd) bool {
	if t.bound == (logEnd{}) {
		t.bound = logEnd{term: term}
		if end := t.ends[leader]; t.bound.behind(end) {
			t.bound = end
		}
	}
	t.counting, t.since = true, now
	t.leaderContact = now
	return !own.behind(t.bound)
}

// obstacles returns the other voters that were not heard, and those whose logs are ahead of end.
func (t *tailGuard) obstacles(end logEnd) (unheard, ahead []string) {
	for _, v := range t.voters {
		switch theirs, heard := t.ends[v]; {
		case v == t.self:
		case !heard:
			unheard = append(unheard, v)
		case end.behind(theirs):
			ahead = append(ahead, v)
		}
	}
	return unheard, ahead
}

// allows reports whether a candidate whose log ends at end may be supported. If only the end of the wait allows it,
// skipped names the voters that are passed over.
func (t *tailGuard) allows(now time.Duration, end logEnd) (ok bool, skipped []string) {
	if t.voters == nil {
		return false, nil
	}
	if t.bound != (logEnd{}) && !end.behind(t.bound) {
		return true, nil
	}
	skipped = slices.Concat(t.obstacles(end))
	if len(skipped) > 0 && t.remainingWait(now) > 0 {
		return false, nil
	}
	return true, skipped
}

func (t *tailGuard) remainingWait(now time.Duration) time.Duration {
	if !t.counting {
		return t.wait
	}
	return t.wait - (now - t.since)
}

// recordVote records a vote in term, with the voters that allows skipped for it.
func (t *tailGuard) recordVote(term uint64, skipped []string) {
	if len(skipped) > 0 {
		t.forcedTerm, t.skipped = term, skipped
	}
}

// takeSkipped returns, once, the voters that were passed over to elect the leader of term.
func (t *tailGuard) takeSkipped(term uint64) (skipped []string) {
	if term == t.forcedTerm {
		skipped, t.skipped = t.skipped, nil
	}
	return skipped
}

// withTail calls f under g.mu, unless the tail is confirmed.
func (g *GroupTransport) withTail(f func(t *tailGuard, now time.Duration)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state.tail != nil {
		f(g.state.tail, g.cfg.Boottime())
	}
}

func (g *GroupTransport) tailUnconfirmed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state.tail != nil
}

// maySupport reports whether this replica may ask for or give a vote or pre-vote for a log that ends at end. skipped
// is for recordVote.
func (g *GroupTransport) maySupport(end logEnd) (ok bool, skipped []string) {
	ok = g.mayVote()
	if ok {
		g.withTail(func(t *tailGuard, now time.Duration) { ok, skipped = t.allows(now, end) })
	}
	if !ok {
		g.transport.counters.VotesEmbargoed.Add(1)
	}
	return ok, skipped
}

func (g *GroupTransport) recordVote(term uint64, skipped []string) {
	g.withTail(func(t *tailGuard, _ time.Duration) { t.recordVote(term, skipped) })
}

// recordOutOfService stops waiting for a peer if err says that its replica is corrupt or was replaced.
func (g *GroupTransport) recordOutOfService(peer raft.ServerAddress, err error) {
	if isOutOfService(err) {
		g.withTail(func(t *tailGuard, now time.Duration) { t.recordHello(now, string(peer), logEnd{}) })
	}
}

// followTail checks the tail against a leader whose append or heartbeat Raft has processed.
func (g *GroupTransport) followTail(leader raft.ServerAddress, term uint64) {
	if !g.tailUnconfirmed() {
		return
	}
	own := endOf(g.cfg.Source.LocalHello())
	g.updateTail(term, func(t *tailGuard, now time.Duration) bool { return t.followLeader(now, string(leader), term, own) })
}

// ConfirmTail ends the restrictions of GroupConfig.Tail. The owner calls it when this replica, as the leader of term,
// has committed an entry.
func (g *GroupTransport) ConfirmTail(term uint64) {
	g.updateTail(term, func(*tailGuard, time.Duration) bool { return true })
}

// updateTail reports a forced election of the leader of term, and drops the guard if confirms returns true.
func (g *GroupTransport) updateTail(term uint64, confirms func(*tailGuard, time.Duration) bool) {
	var (
		skipped   []string
		confirmed bool
	)
	g.withTail(func(t *tailGuard, now time.Duration) {
		skipped = t.takeSkipped(term)
		confirmed = confirms(t, now)
		if confirmed {
			g.state.tail = nil
		}
	})
	if len(skipped) > 0 {
		g.cfg.Tail.Forced(term, skipped)
	}
	if confirmed {
		g.cfg.Tail.Confirmed()
	}
}

// TailWait returns what this replica is waiting for. ok is false unless it is a voter with an unconfirmed tail that
// has no leader and is holding back its vote.
func (g *GroupTransport) TailWait() (w TailWait, ok bool) {
	if !g.beginUse() {
		return w, false
	}
	defer g.endUse()
	if !g.tailUnconfirmed() {
		return w, false
	}
	own := endOf(g.cfg.Source.LocalHello())
	g.withTail(func(t *tailGuard, now time.Duration) {
		following := t.bound != (logEnd{}) && now-t.leaderContact < g.transport.cfg.HeartbeatTimeout
		w.Unheard, w.Ahead = t.obstacles(own)
		w.Left, w.Majority = t.remainingWait(now), t.counting
		ok = !following && slices.Contains(t.voters, t.self) && w.Left > 0 && len(w.Unheard)+len(w.Ahead) > 0
	})
	return w, ok
}

// tailVotersToAsk returns the voters from which the guard needs a new hello. Those that are ahead are asked repeatedly,
// because one of them may turn out to be corrupt, and could then never be elected.
func (g *GroupTransport) tailVotersToAsk() []string {
	w, ok := g.TailWait()
	if !ok {
		return nil
	}
	return slices.Concat(w.Unheard, w.Ahead)
}
