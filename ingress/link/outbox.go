package link

import (
	"bytes"
	"fmt"
	"strconv"
	"sync"
	"time"
)

const (
	// maxWrite bounds one write to the connection, so that WriteTimeout bounds the time without progress.
	maxWrite = 1 << 20
	// keepBuffer is the largest buffer kept for reuse.
	keepBuffer = 4 << 20
	// lineSlack covers the separators and sizes of a protocol line.
	lineSlack = 48
	// smallMessage is the largest message that counts in the reserve for replies.
	smallMessage = 4 << 10
)

// headerStart and headerEnd enclose every header block.
const (
	headerStart = "NATS/1.0"
	headerEnd   = "\r\n\r\n"
)

// Stats holds the counters of a Link since New.
type Stats struct {
	// Sent and SentBytes count the accepted messages, and their bytes on the wire.
	Sent, SentBytes uint64
	// Writes counts writes to connections.
	Writes uint64
	// Overflow counts messages rejected with ErrOverflow, Down those rejected with ErrDown, and Invalid those rejected for
	// their size, subject or header.
	Overflow, Down, Invalid uint64
	// Lost counts buffered messages that were not written before the connection broke or Config.HoldFor passed. All messages
	// of an interrupted write count. A message lost in the kernel's buffers does not.
	Lost uint64
	// Connects counts connections the hub accepted.
	Connects uint64
	// Unexpected counts messages the hub sent, which are skipped.
	Unexpected uint64
	// GroupsOmitted counts queue groups that did not fit into the protocol line of a message.
	GroupsOmitted uint64
	// Pending is the number of bytes that wait to be written now.
	Pending int
	// Subscriptions is the size of the interest table now.
	Subscriptions int
}

// frame is one outgoing message.
type frame struct {
	subject string
	reply   string // of a plain message
	ack     []byte // of a delivery, with visible: together the reply is ack@visible
	visible string
	queue   string
	header  []byte
	body    []byte
	hold    bool // keep it while the link is down
}

func (f *frame) size() int { return len(f.header) + len(f.body) }

// lineLen is at least the length of the protocol line.
func (f *frame) lineLen() int {
	return len(f.subject) + len(f.reply) + len(f.ack) + len(f.visible) + len(f.queue) + lineSlack
}

// isSmall reports whether the message counts in the reserve for replies.
func (f *frame) isSmall() bool { return f.ack == nil && f.size() <= smallMessage }

// waiter is a PING whose PONG is outstanding.
type waiter struct {
	sent time.Time
	done chan error // nil for a keepalive; capacity one otherwise
	// deferred is the value of deferred.total when the PING was sent.
	deferred uint64
}

// outbox is the buffer between senders and the writer of the current connection.
type outbox struct {
	maxLine int
	limit   int
	holdFor time.Duration
	current func() int    // Config.CurrentMaxPayload
	wake    chan struct{} // capacity one; signals that buf is not empty
	groups  *table        // where to look up queue groups; nil without Config.QueueGroups

	mu        sync.Mutex
	buf       []byte // not yet taken by the writer
	bufCount  int    // messages in buf
	spare     []byte // reused as the next buf
	writing   int    // bytes the writer has taken and not yet written
	taken     int    // messages in the buffer that the writer has taken
	up        bool
	downSince time.Time // while not up
	maxMsg    int       // largest message; the last hub's limit while down
	headers   bool      // the hub accepts headers
	pings     []waiter  // oldest first
	stats     Stats

	smallBuf, smallTaken int      // bytes of small messages in buf, and in the writer's buffer
	maxExempt            int      // largest message while the link is exempt from maxMsg; else 0
	oversizeBuf          bool     // buf holds a message above maxMsg
	later                deferred // see routeToGroups
	names                []string // scratch space of nameGroups
	// confirm is set by takeBuffer if the buffer holds a message above maxMsg. Only the writer uses it. It receives when the
	// hub has processed the buffer.
	confirm chan error
}

func newOutbox(c Config, now time.Time) *outbox {
	maxMsg := c.MaxPayload
	if maxMsg == 0 {
		maxMsg = int(^uint(0) >> 1)
	}
	return &outbox{
		maxLine: c.MaxControlLine, limit: c.PendingLimit, holdFor: c.HoldFor, current: c.CurrentMaxPayload,
		wake: make(chan struct{}, 1), downSince: now, maxMsg: maxMsg, headers: true,
	}
}

// enqueueFrame validates a message and appends it to the buffer.
func (o *outbox) enqueueFrame(f *frame) error {
	err := f.validate(o.maxLine)
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case err != nil:
	case f.size() > o.maxMessageSize():
		err = fmt.Errorf("%w: %d bytes, and %s", ErrTooLarge, f.size(), o.limitText())
	case len(f.header) > 0 && !o.headers:
		err = ErrNoHeaders
	}
	if err != nil {
		o.stats.Invalid++
		return err
	}
	if !o.up && (!f.hold || time.Since(o.downSince) >= o.holdFor) {
		o.stats.Down++
		return ErrDown
	}
	if o.isFull(f) {
		o.stats.Overflow++
		return ErrOverflow
	}
	o.stats.Sent++
	if o.routeToGroups(f) {
		o.appendFrame(f)
	} else {
		o.deferFrame(f)
	}
	return nil
}

// isFull reports whether the buffer has no space for a message of f's kind. The lock is held.
func (o *outbox) isFull(f *frame) bool {
	switch {
	case f.isSmall():
		return o.smallBuf+min(o.smallTaken, o.writing)+o.later.small >= o.limit
	case f.ack != nil:
		return o.pendingBytes() >= (o.limit+1)/2
	default:
		return o.pendingBytes() >= o.limit
	}
}

func (o *outbox) pendingBytes() int { return len(o.buf) + o.writing + o.later.bytes }

// appendFrame adds a message to the buffer. The lock is held.
func (o *outbox) appendFrame(f *frame) {
	before := len(o.buf)
	o.buf = f.appendTo(o.buf)
	o.bufCount++
	o.stats.SentBytes += uint64(len(o.buf) - before)
	if f.isSmall() {
		o.smallBuf += len(o.buf) - before
	}
	o.oversizeBuf = o.oversizeBuf || f.size() > o.maxMsg
	o.wakeWriter()
}

// maxMessageSize returns the size of the largest message. The lock is held.
func (o *outbox) maxMessageSize() int {
	if o.current != nil {
		return min(o.maxMsg, o.current())
	}
	return max(o.maxMsg, o.maxExempt)
}

// limitText names the setting that bounds a message. The lock is held.
func (o *outbox) limitText() string {
	if o.maxMessageSize() > o.maxMsg {
		return fmt.Sprintf("max_pending allows %d", o.maxExempt)
	}
	return fmt.Sprintf("max_payload is %d", o.maxMessageSize())
}

func (o *outbox) wakeWriter() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// validate rejects a message for which the hub would close the connection.
func (f *frame) validate(maxLine int) error {
	if f.subject == "" || !isToken(f.subject) || !isToken(f.reply) || !isToken(f.queue) ||
		!isToken(f.visible) || !isToken(f.ack) {
		return ErrBadSubject
	}
	if line := f.lineLen(); line > maxLine {
		return fmt.Errorf("%w: a protocol line of %d bytes, and max_control_line allows %d", ErrTooLarge, line, maxLine)
	}
	// The header of a delivery comes from its publisher, and is passed on without validation.
	if len(f.header) > 0 && f.ack == nil && !isHeader(f.header) {
		return ErrBadHeader
	}
	return nil
}

// isHeader reports whether h starts and ends like a header block. The shortest one is "NATS/1.0\r\n\r\n".
func isHeader(h []byte) bool {
	return len(h) >= len(headerStart)+len(headerEnd) &&
		string(h[:len(headerStart)]) == headerStart && bytes.HasSuffix(h, []byte(headerEnd))
}

// isToken reports whether s has no byte that ends a token of a protocol line.
func isToken[T string | []byte](s T) bool {
	for i := range len(s) {
		if c := s[i]; c <= ' ' && (c == ' ' || c == '\t' || c == '\r' || c == '\n') {
			return false
		}
	}
	return true
}

// appendTo appends the message in its wire format.
func (f *frame) appendTo(b []byte) []byte {
	if len(f.header) > 0 {
		b = append(b, "HMSG "...)
	} else {
		b = append(b, "LMSG "...)
	}
	b = append(b, f.subject...)
	b = append(b, ' ')
	hasReply := f.reply != "" || len(f.ack) > 0
	if f.queue != "" {
		if hasReply {
			b = append(b, "+ "...)
		} else {
			b = append(b, "| "...)
		}
	}
	if hasReply {
		b = append(b, f.reply...)
		if len(f.ack) > 0 {
			b = append(b, f.ack...)
			b = append(b, '@')
			b = append(b, f.visible...)
		}
		b = append(b, ' ')
	}
	if f.queue != "" {
		b = append(b, f.queue...)
		b = append(b, ' ')
	}
	if len(f.header) > 0 {
		b = strconv.AppendInt(b, int64(len(f.header)), 10)
		b = append(b, ' ')
	}
	b = strconv.AppendInt(b, int64(len(f.header)+len(f.body)), 10)
	b = append(b, "\r\n"...)
	b = append(b, f.header...)
	b = append(b, f.body...)
	return append(b, "\r\n"...)
}

// sendPing appends a PING. done, if not nil, receives nil when the PONG arrives, or an error if the connection breaks.
func (o *outbox) sendPing(now time.Time, done chan error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.up {
		return ErrDown
	}
	o.appendPing(now, done)
	return nil
}

// appendPing is sendPing with the lock held.
func (o *outbox) appendPing(now time.Time, done chan error) {
	o.buf = append(o.buf, "PING\r\n"...)
	o.pings = append(o.pings, waiter{sent: now, done: done, deferred: o.later.total})
	o.wakeWriter()
}

// keepAlive sends a PING if none is outstanding, and fails if the oldest is older than timeout.
func (o *outbox) keepAlive(now time.Time, timeout time.Duration) error {
	o.mu.Lock()
	waiting := len(o.pings) > 0
	stale := waiting && now.Sub(o.pings[0].sent) >= timeout
	o.mu.Unlock()
	switch {
	case stale:
		return ErrStale
	case waiting:
		return nil
	default:
		return o.sendPing(now, nil)
	}
}

// sendPong replies to a PING of the hub.
func (o *outbox) sendPong() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.buf = append(o.buf, "PONG\r\n"...)
	o.wakeWriter()
}

// onPong completes the oldest outstanding PING. It returns false if there is none.
func (o *outbox) onPong() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.pings) == 0 {
		return false
	}
	w := o.pings[0]
	o.pings = o.pings[1:]
	if len(o.pings) == 0 {
		o.pings = nil
	}
	o.sendDeferred(w.deferred)
	if w.done != nil {
		w.done <- nil
	}
	return true
}

// markConnected passes the buffer to the writer of a new connection. It drops held messages if Config.HoldFor has passed.
func (o *outbox) markConnected(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.downSince) >= o.holdFor {
		o.discardMessages()
	}
	o.up = true
	o.stats.Connects++
	o.sendDeferred(o.later.total) // the interest table is complete
	o.wakeWriter()
}

// setLimits records the hub's message size limit and whether it supports headers.
func (o *outbox) setLimits(maxMsg int, headers bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.maxMsg, o.headers = maxMsg, headers
}

// setExemptLimit sets the largest message of a link that is exempt from the hub's limit; 0 if it is not.
func (o *outbox) setExemptLimit(maxMsg int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.maxExempt = maxMsg
}

// markDisconnected ends a connection's use of the outbox: buffered messages are lost, and outstanding pings fail.
func (o *outbox) markDisconnected(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.up {
		o.up = false
		o.downSince = now
		o.discardMessages()
	}
	if o.writing > 0 {
		o.stats.Lost += uint64(o.taken)
	}
	o.writing, o.taken = 0, 0
	for _, w := range o.pings {
		if w.done != nil {
			w.done <- ErrDown
		}
	}
	o.pings = nil
}

// discardMessages drops the buffer's messages. The lock is held.
func (o *outbox) discardMessages() {
	o.stats.Lost += uint64(o.bufCount + len(o.later.frames))
	o.resetBuffer(o.buf)
	o.later = deferred{total: o.later.total}
}

// resetBuffer continues with an empty buffer that reuses the memory of b. The lock is held.
func (o *outbox) resetBuffer(b []byte) {
	o.buf = b[:0]
	o.bufCount = 0
	o.smallBuf = 0
	o.oversizeBuf = false
}

// takeBuffer passes the buffer to the writer, which must call recordWrite after each write.
func (o *outbox) takeBuffer() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.confirm = nil
	if o.oversizeBuf {
		o.confirm = make(chan error, 1)
		o.appendPing(time.Now(), o.confirm)
	}
	b := o.buf
	o.writing = len(b)
	o.taken = o.bufCount
	o.smallTaken = o.smallBuf
	o.resetBuffer(o.spare)
	o.spare = nil
	return b
}

// recordWrite records that n more bytes of the taken buffer have been written.
func (o *outbox) recordWrite(n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.writing -= n
	o.stats.Writes++
}

// recycleBuffer keeps a written buffer for reuse.
func (o *outbox) recycleBuffer(b []byte) {
	if cap(b) > keepBuffer {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.spare = b
}

func (o *outbox) countUnexpected() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stats.Unexpected++
}

func (o *outbox) snapshotStats() Stats {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.stats
	s.Pending = o.pendingBytes()
	return s
}
