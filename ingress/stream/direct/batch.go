package direct

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// defaultMaxBytes bounds a batch without max_bytes, and every multi_last batch.
	defaultMaxBytes = 64 << 20
	// maxSubjects is how many subjects a multi_last request may match.
	maxSubjects = 1024
)

// batch is the progress of a request for several messages.
type batch struct {
	messages, bytes int    // that may still be sent
	pending         uint64 // matches that are not sent
	previous        uint64 // sequence of the last message sent

	// A batch in the order of the stream.
	finder  plan.Finder
	filters []string
	from    uint64
	counted uint64 // last sequence of the stream when pending was counted

	// A multi_last batch.
	lasts []*record.Message
	upTo  uint64
	held  int // its share of Scheduler.held
}

func newBatch(q *jsapi.MsgGetRequest) *batch {
	b := &batch{messages: q.Batch, bytes: max(cmp.Or(q.MaxBytes, defaultMaxBytes), 1), from: q.Seq}
	if q.NextFor != "" {
		b.filters = []string{q.NextFor}
	}
	return b
}

// seqAt returns the first sequence at or after a time, or the one after the last.
func seqAt(s *plan.Stream, at int64) uint64 {
	if seq, ok := s.AppliedAt(at); ok {
		return seq
	}
	return s.Applied().LastSeq + 1
}

// stepCount finds the start of a batch and counts the matches from there.
func (g *get) stepCount(s *plan.Stream) outcome {
	b := g.batch
	b.finder.Wake = func(error) { g.e.enqueue(g) }
	b.finder.Filter(b.filters, 0)
	g.step = (*get).stepSendNext
	return g.read(s.Read, &plan.Read{Run: func(s *plan.Stream) {
		if at := g.q.StartTime; at != nil {
			b.from = seqAt(s, jsapi.UnixNano(*at))
		}
		b.count(s)
	}})
}

func (b *batch) count(s *plan.Stream) {
	b.pending, b.counted = s.AppliedCount(b.from, b.filters), s.Applied().LastSeq
}

// stepSendNext sends the next message of a batch in the order of the stream.
func (g *get) stepSendNext(s *plan.Stream) outcome {
	b := g.batch
	if b.messages <= 0 || b.bytes <= 0 {
		return g.endBatch(s)
	}
	if !g.e.room(g) {
		return needsRoom
	}
	b.finder.Step()
	m, next := b.finder.Next(s, b.from)
	switch {
	case m != nil:
		return g.sendInBatch(m)
	case b.finder.Waiting():
		b.from = next
		return needsRead
	case next <= s.Applied().LastSeq:
		b.from = next
		return yield
	case !g.began:
		return g.fail(jsapi.StatusMsgNotFound)
	}
	if !g.q.NoHeaders {
		b.pending = 0 // messages may have been deleted since the count
	}
	b.from = next
	return g.endBatch(s)
}

// sendInBatch sends m and counts it. As in JetStream, no_hdr leaves the pending count alone and multi_last ignores it.
func (g *get) sendInBatch(m *record.Message) outcome {
	b := g.batch
	var header []byte
	pending := b.pending
	if !g.q.NoHeaders || b.lasts != nil {
		pending -= min(pending, 1)
		header = jsapi.EndHeader(appendProgress(appendHeader(g.e.header[:0], g.st.Row.Name, m), pending, b.previous))
	}
	if o := g.e.sendMessage(g, header, m); o != proceed || g.status != "" {
		return o
	}
	b.pending, b.previous, b.from = pending, m.Seq, m.Seq+1
	b.messages, b.bytes = b.messages-1, b.bytes-size(m)
	if len(b.lasts) > 0 {
		b.lasts[0], b.lasts = nil, b.lasts[1:]
	}
	return proceed
}

// endBatch counts again if messages were stored meanwhile.
func (g *get) endBatch(s *plan.Stream) outcome {
	g.step = (*get).stepEnd
	if s.Applied().LastSeq == g.batch.counted {
		return proceed
	}
	return g.read(s.Read, &plan.Read{Run: g.batch.count})
}

func (g *get) stepEnd(*plan.Stream) outcome {
	b := g.batch
	header := appendProgress(jsapi.AppendStatusLine(g.e.header[:0], jsapi.StatusEOB), b.pending, b.previous)
	if len(g.q.MultiLastFor) > 0 {
		header = jsapi.AppendHeaderUint(header, jsapi.HdrUpToSequence, b.upTo)
	}
	return g.finish(header)
}

// stepSnapshot reads all messages of a multi_last batch, once the group has the memory for them.
func (g *get) stepSnapshot(s *plan.Stream) outcome {
	e, b := g.e, g.batch
	if e.held >= maxHeld || !e.room(g) {
		return needsRoom
	}
	var status string
	admitted := false
	memory := g.st.Config().Storage == jsapi.MemoryStorage
	return g.read(s.ReadCommitted, &plan.Read{
		Prepare: func() bool { // requests that were queued before this one may have taken the memory
			admitted = e.held < maxHeld
			return true
		},
		Run: func(s *plan.Stream) {
			if admitted {
				status = b.readLasts(s, &g.q, memory)
			}
		},
		Done: func(error) {
			switch {
			case status != "":
				g.fail(status)
			case admitted:
				e.held += b.held
				g.step = (*get).stepSendLast
			}
		},
	})
}

// readLasts reads the messages of a multi_last batch. It returns the status that rejects the request, or "".
//
//nolint:revive // flag-parameter: a fact about the stream
func (b *batch) readLasts(s *plan.Stream, q *jsapi.MsgGetRequest, memory bool) string {
	st := s.Applied()
	b.upTo = cmp.Or(q.UpToSeq, st.LastSeq)
	if q.UpToTime != nil {
		b.upTo = seqAt(s, jsapi.UnixNano(*q.UpToTime)) - 1
	}
	if b.upTo > st.LastSeq && !memory { // JetStream's two stores differ in this
		return jsapi.StatusNoResults
	}
	seqs, ok := s.AppliedLasts(q.MultiLastFor, b.upTo, maxSubjects)
	switch {
	case !ok:
		return jsapi.StatusTooManyResults
	case len(seqs) == 0:
		return jsapi.StatusNoResults
	}
	skipped, _ := slices.BinarySearch(seqs, q.Seq)
	seqs = seqs[skipped:]
	b.pending = uint64(len(seqs))
	if q.Batch > 0 {
		seqs = seqs[:min(len(seqs), q.Batch)]
	}
	lasts, bytes := make([]*record.Message, 0, len(seqs)), 0
	for i := 0; i < len(seqs) && bytes < min(b.bytes, defaultMaxBytes); i++ {
		if m := s.Get(seqs[i]); m != nil {
			lasts, bytes = append(lasts, m), bytes+size(m)
		}
	}
	b.lasts, b.held, b.counted = lasts, bytes, st.LastSeq
	return ""
}

// stepSendLast sends the next message of a multi_last batch.
func (g *get) stepSendLast(s *plan.Stream) outcome {
	switch b := g.batch; {
	case b.counted > s.Applied().LastSeq:
		return needsApply
	case len(b.lasts) == 0:
		g.step = (*get).stepEnd
		return proceed
	case !g.e.room(g):
		return needsRoom
	default:
		return g.sendInBatch(b.lasts[0])
	}
}
