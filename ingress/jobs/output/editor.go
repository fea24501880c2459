package output

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

const (
	// maxTail keeps most heads small enough for the planner's cache of rows.
	maxTail = 768
	// fullChunk is the size at which the lines of one reply continue in another chunk.
	fullChunk = 12 << 10
)

// editor changes the output of one job. Its user ends with save.
type editor struct {
	*head
	store    *Store
	seq      uint64
	now      time.Duration // since the Unix epoch
	counted  uint64        // the job's share of Store.bytes
	previous uint64        // its last position before this change
}

// edit begins a change of a job's output, and creates that if there is none.
func (s *Store) edit(seq uint64, now int64) *editor {
	e := &editor{head: s.readHead(seq), store: s, seq: seq, now: time.Duration(now)}
	if e.head == nil {
		e.head = &head{origin: seq}
	} else {
		e.counted, e.previous = e.size(), e.last
	}
	return e
}

// change applies f to the output of a job, if there is any.
func (s *Store) change(seq uint64, now int64, f func(*editor)) {
	if s.Has(seq) {
		e := s.edit(seq, now)
		f(e)
		e.save()
	}
}

func (e *editor) save() {
	s := e.store
	if len(e.tail) > maxTail {
		e.sealTail()
	}
	s.rows.Put(rowKey(rowkind.OutputHead, e.seq), e.encode())
	s.bytes = s.bytes - e.counted + e.size()
	s.highest = max(s.highest, e.seq)
	s.saveState()
	s.changed(e.seq, e.previous)
}

// nextPosition is derived from the time, so that a restored or recreated queue does not give the position that a follower
// holds to another line.
func (e *editor) nextPosition() uint64 { return max(e.last+1, uint64(e.now.Microseconds())) }

func (e *editor) addLine(l *Line) {
	if len(e.tail) == 0 {
		e.tail = appendNumbers(e.tail, &e.last)
	}
	l.Position = e.nextPosition()
	e.tail = appendLine(e.tail, l, e.last)
	e.last = l.Position
	e.flags &^= flagInGap
	if len(e.tail) >= fullChunk {
		e.sealTail()
	}
}

// sealTail turns the tail into a chunk, and removes the oldest chunks beyond the job's limit.
func (e *editor) sealTail() {
	e.store.chunkOf(e.head, e.nextChunk).Put(e.tail)
	e.nextChunk++
	e.chunkBytes += uint64(len(e.tail))
	e.tail = e.tail[:0]
	if e.chunkBytes > maxJobBytes {
		e.trim(e.chunkBytes - maxJobBytes)
	}
}

// addGap marks that lines are missing. Successive gaps share one line, so dropped lines take no further space.
func (e *editor) addGap(reason string) {
	if !e.has(flagInGap) {
		e.addLine(&Line{Type: typeGap, Reason: reason})
	}
	e.flags |= flagInGap | flagDropped
}

func (e *editor) findScope(step string) int {
	return slices.IndexFunc(e.open, func(open scope) bool { return open.step == step })
}

// closeScope ends a scope, and returns the position of its first line, or 0 if it is not open.
func (e *editor) closeScope(step string) (from uint64) {
	if i := e.findScope(step); i >= 0 {
		from = e.open[i].from
		e.open = slices.Delete(e.open, i, i+1)
	}
	return from
}

func (e *editor) voidScope(step string) {
	if from := e.closeScope(step); from != 0 {
		e.addLine(&Line{Type: typeVoid, Step: step, From: from})
	}
}

func (e *editor) voidOpenScopes() {
	for len(e.open) > 0 {
		e.voidScope(e.open[0].step)
	}
}

// beginRound lets a restarted workflow emit the same values again.
func (e *editor) beginRound() {
	e.roundStart = e.last
	e.deleteKeys()
}

func (e *editor) deleteKeys() {
	if e.keyBytes > 0 {
		e.store.keysOf(e.head).Put(nil)
		e.keyBytes = 0
	}
}
