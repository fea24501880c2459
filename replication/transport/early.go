package transport

import (
	"slices"

	"github.com/hashicorp/raft"
)

// earlyAppend is the state of the early appends to one follower. Raft writes entries to the leader's log before it
// replicates them. An early append sends them during that write (SendEarly), and keeps the reply until Raft asks for the
// same append (takeIfMatches).
type earlyAppend struct {
	// next is the header of the append that continues the follower's log. Its Term is 0 unless Raft's last append
	// succeeded.
	next raft.AppendEntriesRequest

	// accepted is a successful early append, of this many entries after next, that Raft has not requested yet; or nil.
	entries  int
	accepted *appendResult
}

// SendEarly sends entries that the leader is about to store to each follower that has all earlier ones and is idle, so
// that the fsyncs overlap. It does not block. commit is the leader's commit index.
//
// Raft learns of the reply only when it makes the same append, after its own write. If that write fails or is lost,
// followers hold entries that their leader does not. That is safe, because the term ends in both cases, so no other entry
// gets the same term and index.
func (g *GroupTransport) SendEarly(entries []*raft.Log, commit uint64) {
	n, _ := entriesThatFit(entries, g.transport.cfg.AppendBytes)
	fitsOneFrame := n > 0 && n == len(entries)
	if !fitsOneFrame || slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for addr, p := range g.state.peers {
		select {
		case p.appendSlot <- struct{}{}:
		default:
			continue
		}
		args := p.early.next
		continues := args.Term == entries[0].Term && args.PrevLogEntry+1 == entries[0].Index
		if !continues || p.early.accepted != nil || g.state.closing {
			<-p.appendSlot
			continue
		}
		args.Entries, args.LeaderCommitIndex = entries, commit
		g.users.Go(func() {
			defer func() { <-p.appendSlot }()
			w, stop := newWait(g.transport.cfg.AppendTimeout, g.closed)
			defer stop()
			if x, err := g.sendAppend(addr, &args, w); err == nil && x.response.Success {
				p.early.entries, p.early.accepted = len(entries), x
			}
		})
	}
}

// takeIfMatches returns the accepted early append if args begins with its entries, and shortens args to those.
// Otherwise it returns nil.
func (e *earlyAppend) takeIfMatches(args *raft.AppendEntriesRequest) *appendResult {
	x := e.accepted
	if x == nil || args.Term != e.next.Term || args.PrevLogEntry != e.next.PrevLogEntry || len(args.Entries) < e.entries {
		return nil
	}
	select {
	case <-x.conn.done:
		// The follower may have restarted, and checked the end of its log against a hello without these entries.
		return nil
	default:
	}
	args.Entries = args.Entries[:e.entries]
	return x
}

// recordResult records the result of one of Raft's appends; x is nil if it failed.
func (e *earlyAppend) recordResult(args *raft.AppendEntriesRequest, x *appendResult) {
	if x == nil || !x.response.Success {
		*e = earlyAppend{}
		return
	}
	if args.Term == e.next.Term && lastOf(args) == e.next.PrevLogEntry {
		return // only the commit index was sent
	}
	*e = earlyAppend{next: *args}
	e.next.PrevLogEntry, e.next.Entries = lastOf(args), nil
	if n := len(args.Entries); n > 0 {
		e.next.PrevLogTerm = args.Entries[n-1].Term
	}
}
