package loop

import (
	"strings"
	"sync/atomic"
)

const (
	maxRunOutput    = 4 << 20
	maxClientOutput = 64 << 20

	gapLine    = `{"type":"gap"}`
	voidPrefix = `{"type":"void"`
)

// An outputBuffer has the JSON of a run's unconfirmed lines. A line gets its number when a reply is to carry it. Until then
// it can be dropped.
type outputBuffer struct {
	at                int // the number of numbered[0]
	numbered, pending []string
	// gap is true if lines were dropped between numbered and pending.
	gap   bool
	bytes int
	// total counts the bytes of all running jobs of the client.
	total *atomic.Int64
}

func (b *outputBuffer) count(bytes int) {
	b.bytes += bytes
	b.total.Add(int64(bytes))
}

func (b *outputBuffer) isEmpty() bool { return b.bytes == 0 && !b.gap }

// add appends a line, and reports whether it had to drop the oldest pending ones.
func (b *outputBuffer) add(line string) (dropped bool) {
	b.pending = append(b.pending, line)
	b.count(len(line))
	for len(b.pending) > 0 && (b.bytes > maxRunOutput || b.total.Load() > maxClientOutput) {
		if strings.HasPrefix(b.pending[0], voidPrefix) {
			b.number(1)
			continue
		}
		b.count(-len(shift(&b.pending)))
		b.gap, dropped = true, true
	}
	return dropped
}

// number numbers about so many bytes of pending lines, and returns the number that follows the last.
func (b *outputBuffer) number(bytes int) (end int) {
	if b.gap {
		b.gap = false
		b.numbered = append(b.numbered, gapLine)
		b.count(len(gapLine))
	}
	for bytes > 0 && len(b.pending) > 0 {
		bytes -= len(b.pending[0])
		b.numbered = append(b.numbered, shift(&b.pending))
	}
	return b.at + len(b.numbered)
}

// fit returns the number that follows the first numbered lines that fit into a list of so many bytes.
func (b *outputBuffer) fit(bytes int) (end int) {
	for i, line := range b.numbered {
		bytes -= len(line) + len(",")
		if bytes < 0 {
			return b.at + i
		}
	}
	return b.at + len(b.numbered)
}

// remove removes the lines before a number. If the server does not have them, it stores a gap.
func (b *outputBuffer) remove(end int) {
	for ; b.at < end; b.at++ {
		b.count(-len(shift(&b.numbered)))
	}
}

// release stops counting the buffer towards the client's limit.
func (b *outputBuffer) release() {
	b.total.Add(int64(-b.bytes))
	b.total = new(atomic.Int64)
}

// shift removes the first line of a list, so that it can be collected.
func shift(lines *[]string) string {
	first := (*lines)[0]
	(*lines)[0] = ""
	*lines = (*lines)[1:]
	return first
}
