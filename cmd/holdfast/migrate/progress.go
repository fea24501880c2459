package migrate

import (
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const progressEvery = 2 * time.Second

// progress reports on the copy of one stream.
type progress struct {
	stream      *stream
	had, copied uint64 // messages before this run, and in it
	began       time.Time
	shown       time.Duration // after began
}

// countMessage adds a message, and periodically prints a line.
func (p *progress) countMessage(w io.Writer) {
	p.copied++
	elapsed := time.Since(p.began)
	if elapsed-p.shown < progressEvery {
		return
	}
	p.shown = elapsed
	has, total := p.had+p.copied, max(p.stream.state.Msgs, p.had+p.copied)
	rate := float64(p.copied) / elapsed.Seconds()
	natsclient.Line(w, "%s: %d of %d messages (%d%%), %.0f per second, %s left", p.stream.name, has, total, 100*has/total,
		rate, time.Duration(float64(total-has)/rate)*time.Second)
}
