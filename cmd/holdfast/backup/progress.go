package backup

import (
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// Progress is redrawn in place on a terminal, and is a series of lines elsewhere.
const (
	progressRedraw = 200 * time.Millisecond
	progressLine   = 5 * time.Second
)

// progress reports on one step of a long command.
type progress struct {
	w        io.Writer
	step     string
	terminal bool
	unsized  bool   // the total is unknown, so no percentage is shown
	unit     string // of the amount; bytes if empty
	printed  bool
	next     time.Time
}

func newProgress(w io.Writer, step string) *progress {
	return &progress{w: w, step: step, terminal: shell.IsTerminal(w)}
}

// update reports that done of total units are finished, in so many bytes, unless the last report is recent.
func (p *progress) update(done, total uint64, bytes int64) {
	if now := time.Now(); !now.Before(p.next) {
		p.print(min(99, 100*done/max(total, 1)), bytes)
		p.next = now.Add(progressLine)
		if p.terminal {
			p.next = now.Add(progressRedraw)
		}
	}
}

// printFinal prints the last report; err is the step's result.
func (p *progress) printFinal(bytes int64, err error) {
	if err == nil {
		p.print(100, bytes)
	}
	p.endLine()
}

func (p *progress) endLine() {
	if p.terminal && p.printed {
		_, _ = fmt.Fprintln(p.w)
	}
}

func (p *progress) print(percent uint64, bytes int64) {
	form, amount := "%s: %s\n", humanize.IBytes(uint64(bytes))
	p.printed = true
	if p.unit != "" {
		amount = fmt.Sprint(bytes, " ", p.unit)
	}
	if p.terminal {
		form = "\r%s: %s\x1b[K"
	}
	if !p.unsized {
		amount = fmt.Sprintf("%d%% (%s)", percent, amount)
	}
	_, _ = fmt.Fprintf(p.w, form, p.step, amount) // the reader may be gone
}

// meteredReader counts the bytes read, and calls check before each read.
type meteredReader struct {
	r     io.Reader
	bytes int64
	check func() error
}

// Read implements io.Reader.
func (m *meteredReader) Read(p []byte) (int, error) {
	if err := m.check(); err != nil {
		return 0, err
	}
	n, err := m.r.Read(p)
	m.bytes += int64(n)
	return n, err
}
