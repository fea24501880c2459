package logbuffer

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// capacity is how many bytes may wait for the reader.
	capacity = 1 << 20
	// finalBytes is the end of the queue to which Flush skips for a slow reader.
	finalBytes = 8 << 10
)

// A Buffer is a writer that blocks only for a bounded time. It is safe for concurrent use.
type Buffer struct {
	out      io.Writer
	patience time.Duration
	midLine  bool // the output does not end with a newline; only drainQueue uses it

	mu         sync.Mutex
	queue      []chunk
	queued     int           // bytes
	drained    chan struct{} // closed when drainQueue ends; nil unless it runs
	behind     bool          // writes do not wait
	err        error         // of the latest write to out
	dropped    uint64        // lines
	reported   uint64        // the part of dropped that notices have covered
	noticeText func(lines uint64) []byte
}

// A chunk is the text of one write.
type chunk struct {
	text []byte
	done chan struct{} // closed when it is written or dropped
}

// New returns a buffer whose writes wait for out for at most patience.
func New(out io.Writer, patience time.Duration) *Buffer {
	return &Buffer{out: out, patience: patience, noticeText: func(lines uint64) []byte {
		return fmt.Appendf(nil, "Warning: dropped %d log lines, because the log was stalled, closed or full.\n", lines)
	}}
}

// SetNotice replaces the function that formats the notice of dropped lines.
func (b *Buffer) SetNotice(text func(lines uint64) []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noticeText = text
}

// Unwrap returns the underlying writer.
func (b *Buffer) Unwrap() io.Writer { return b.out }

// Dropped returns the number of lines that were lost so far.
func (b *Buffer) Dropped() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.dropped
}

// Write queues p. Its error is that of the latest write to the underlying writer, which may be of earlier text.
func (b *Buffer) Write(p []byte) (int, error) {
	c := chunk{bytes.Clone(p), make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = append(b.queue, c)
	b.queued += len(p)
	if b.drained == nil {
		b.drained = make(chan struct{})
		go b.drainQueue()
	}
	if !b.behind && !b.waitUnlocked(c.done, b.patience) {
		b.behind = b.drained != nil
	}
	if b.behind && b.queued > capacity {
		b.dropOldest(capacity / 2) // so that a slow reader gets few gaps
	}
	return len(p), b.err
}

// Flush waits for the queue to be written, for at most limit. After half of that time it skips to the last lines.
func (b *Buffer) Flush(limit time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if drained := b.drained; drained != nil && !b.waitUnlocked(drained, limit/2) {
		b.dropOldest(finalBytes)
		b.waitUnlocked(drained, limit/2)
	}
}

// waitUnlocked releases the mutex while it waits, and reports whether done was closed in time.
func (b *Buffer) waitUnlocked(done <-chan struct{}, limit time.Duration) bool {
	b.mu.Unlock()
	defer b.mu.Lock()
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}

func (b *Buffer) takeOldest() chunk {
	c := b.queue[0]
	b.queue[0] = chunk{}
	b.queue = b.queue[1:]
	b.queued -= len(c.text)
	return c
}

func (b *Buffer) dropOldest(keepBytes int) {
	for b.queued > keepBytes && len(b.queue) > 1 {
		c := b.takeOldest()
		b.dropped += countLines(c.text)
		close(c.done)
	}
}

func countLines(text []byte) uint64 { return uint64(max(bytes.Count(text, []byte("\n")), 1)) }

func (b *Buffer) drainQueue() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.queue) > 0 {
		c := b.takeOldest()
		err := b.reportDropped()
		if err == nil {
			err = b.writeUnlocked(c.text)
		}
		if err != nil {
			b.dropped += countLines(c.text)
		}
		b.err = err
		close(c.done)
	}
	close(b.drained)
	b.drained, b.behind = nil, false
}

// reportDropped writes a notice on a line of its own, if lines were dropped since the last one.
func (b *Buffer) reportDropped() error {
	lines := b.dropped - b.reported
	if lines == 0 {
		return nil
	}
	text := b.noticeText(lines)
	if b.midLine {
		text = append([]byte("\n"), text...)
	}
	if err := b.writeUnlocked(text); err != nil {
		return err
	}
	b.reported += lines
	return nil
}

// writeUnlocked releases the mutex while it writes.
func (b *Buffer) writeUnlocked(text []byte) error {
	b.mu.Unlock()
	defer b.mu.Lock()
	n, err := b.out.Write(text)
	if n > 0 {
		b.midLine = text[n-1] != '\n'
	}
	return err
}
