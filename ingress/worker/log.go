package worker

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	hdrOutput = "X-Holdfast-Output"
	// maxLogText fits the server's limit for a value, even if every byte is escaped.
	maxLogText = 8 << 10
	// The bytes of JSON in one reply, and in the buffers of a run and of a worker.
	maxLogBatch, maxRunLog, maxWorkerLog = 128 << 10, 4 << 20, 64 << 20
	// logEvery bounds the rate of replies with few lines.
	logEvery = 50 * time.Millisecond
)

// Log adds a line of up to 8 KiB to the job's log, which "holdfast job logs" and the console show. A longer one is cut. The
// line is kept only by a queue with history.
//
// It does not block, and is safe for concurrent use. If lines come faster than they can be sent, the oldest are dropped.
func (j *Job) Log(text string) {
	if j.lease == nil {
		return
	}
	if len(text) > maxLogText {
		text = strings.ToValidUTF8(text[:maxLogText], "")
	}
	value, _ := json.Marshal(text) // a string always encodes
	j.lease.log.add(fmt.Appendf(nil, `{"topic":"log","time":%d,"value":%s}`, time.Now().UnixMilli(), value))
}

// runLog sends the log of one run. It uses replies of its own, so that no renewal or outcome grows or fails because of it.
type runLog struct {
	lease *lease
	// start starts the goroutine that sends the lines. Most runs never need it.
	start func()
	end   atomic.Pointer[string] // see addEnd

	mu     sync.Mutex
	lines  [][]byte // that are not confirmed
	first  int      // the number of lines[0]; the server reports a gap where numbers are skipped
	bytes  int
	closed bool

	// These exist from the first line on.
	added, closing, sent chan struct{}
}

func (g *runLog) add(line []byte) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return
	}
	if g.added == nil {
		g.added = make(chan struct{}, 1)
		g.closing, g.sent = make(chan struct{}), make(chan struct{})
		g.start()
	}
	g.lines = append(g.lines, line)
	g.bytes += len(line)
	for len(g.lines) > 1 && g.bytes > min(maxRunLog, maxWorkerLog/g.lease.w.Concurrency) {
		g.dropFirst()
	}
	notify(g.added)
}

func (g *runLog) dropFirst() {
	g.bytes -= len(g.lines[0])
	g.lines[0] = nil
	g.lines = g.lines[1:]
	g.first++
}

// logBatch is the lines of one reply.
type logBatch struct {
	header     string // empty if there are none
	end        int    // the number of the line after them
	full, last bool
}

// nextBatch forgets the lines before the number confirmed, and returns the next ones.
func (g *runLog) nextBatch(confirmed int) (b logBatch) {
	limit := min(maxLogBatch, int(g.lease.w.nc.MaxPayload())/2)
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.first < confirmed {
		g.dropFirst()
	}
	count := 0
	for _, line := range g.lines {
		limit -= len(line)
		if limit < 0 && count > 0 {
			break
		}
		count++
	}
	b = logBatch{end: g.first + count, full: count < len(g.lines), last: g.closed && count == len(g.lines)}
	if count > 0 {
		b.header = encodeLines(g.first, g.lines[:count])
	}
	return b
}

func encodeLines(at int, lines [][]byte) string {
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"at":%d,"lines":[%s]}`, at, bytes.Join(lines, []byte(","))))
}

// send sends the lines until the log is closed and empty, or ctx ends.
func (g *runLog) send(ctx context.Context) {
	defer close(g.sent)
	for b := (logBatch{}); !b.last && ctx.Err() == nil; {
		b = g.nextBatch(b.end)
		added, pause := g.added, (<-chan time.Time)(nil)
		if b.header != "" {
			added, pause = nil, time.After(logEvery)
			m := nats.NewMsg(g.lease.subject)
			m.Data = []byte(jsapi.ReplyProgress)
			m.Header.Set(hdrOutput, b.header)
			// After any answer or lasting error, a repeat would not store more. The renewals act on a cancel.
			_, _ = g.lease.repeat(ctx, m, func() bool { return false })
		}
		if b.full {
			continue
		}
		select {
		case <-added:
		case <-pause:
		case <-g.closing:
		case <-ctx.Done():
		}
	}
}

// finish waits briefly for the remaining lines, which the server no longer takes after the outcome.
func (g *runLog) finish() {
	g.mu.Lock()
	g.closed = true
	count := g.first + len(g.lines)
	g.mu.Unlock()
	if count == 0 {
		return
	}
	close(g.closing)
	select {
	case <-g.sent:
	case <-time.After(lastTries):
	}
	g.end.Store(new(encodeLines(count, nil)))
}

// addEnd lets the replies after finish state the number of lines, so that the server notices missing ones.
func (g *runLog) addEnd(h nats.Header) {
	if end := g.end.Load(); end != nil {
		h.Set(hdrOutput, *end)
	}
}
