package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// progressEvery is the pause between two lines of progress.
const progressEvery = 500 * time.Millisecond

// redriven is the result of a redrive.
type redriven struct {
	Redriven uint64 `json:"redriven"`
	Skipped  uint64 `json:"skipped"`
}

// Run moves dead letters back with one request, so that jobs which die again meanwhile are not moved again.
func (r *redriveCmd) Run(p *Process) error {
	return p.run(&r.Client, func(ctx context.Context, c *client) error {
		queue, err := c.queue(ctx, r.Name)
		if err != nil {
			return err
		}
		letters, err := c.deadLetters(ctx, &queue.Config)
		if err != nil {
			return err
		}
		if letters == nil {
			return fmt.Errorf("queue %q has no dead-letter stream: %s", r.Name, unpaired(&queue.Config))
		}
		line(c.Stderr, "%s holds %s.", letters.Config.Name, count(letters.State.Msgs, "dead letter"))
		result, err := r.send(ctx, c, letters)
		if err != nil && result == (redriven{}) {
			return err
		}
		if r.Seq != nil && result == (redriven{}) {
			return fmt.Errorf(`dead letter %d was not found; "holdfast queue dead" shows their numbers`, *r.Seq)
		}
		return errors.Join(err, c.print(result, func(w io.Writer) {
			line(w, "Moved %s back to %s.", count(result.Redriven, "dead letter"), r.Name)
			if result.Skipped > 0 {
				line(w, "Skipped and kept %d: a stored job has the same Holdfast-Unique, or the queue no longer accepts "+
					"the subject, size or priority.", result.Skipped)
			}
		}))
	})
}

// send requests the redrive, and waits for its result for as long as letters leave the dead-letter stream. After a
// leader change the server may first reply 10008, and then with the result if the new leader continues the work.
func (r *redriveCmd) send(ctx context.Context, c *client, letters *jsapi.StreamInfo) (result redriven, err error) {
	subject := c.subject(jsapi.VerbStreamRedrive, r.Name)
	body, err := json.Marshal(jsapi.RedriveRequest{
		Filter: r.Filter, Seq: uint64(orZero(r.Seq)), Limit: uint64(orZero(r.Limit)),
	})
	if err != nil {
		return result, err
	}
	replies, err := c.nc.SubscribeSync(c.nc.NewInbox())
	if err != nil {
		return result, err
	}
	if err := c.nc.PublishRequest(subject, replies.Subject, body); err != nil {
		return result, err
	}
	silence := c.explain(ctx, subject, context.DeadlineExceeded)
	for progress := newProgress(letters); ; progress.poll(ctx, c) {
		switch result, err = nextResult(ctx, replies); {
		case errors.Is(context.Cause(ctx), natsclient.ErrInterrupted):
			return result, errors.New("interrupted; the server continues the redrive")
		case natsclient.HasCode(err, jsapi.CodeClusterNotAvail):
			silence = err
		case natsclient.HasCode(err, jsapi.CodeStreamStoreFailed):
			return result, fmt.Errorf("queue %q is full: %w; redrive the rest when workers have made room", r.Name, err)
		case !errors.Is(err, context.DeadlineExceeded):
			if err != nil {
				err = c.explain(ctx, subject, err)
			}
			return result, err
		case time.Since(progress.at) >= c.flags.Timeout:
			return result, fmt.Errorf("%w; letters may have been moved, and it is safe to repeat the command", silence)
		}
	}
}

func nextResult(ctx context.Context, replies *nats.Subscription) (result redriven, err error) {
	ctx, cancel := context.WithTimeout(ctx, progressEvery)
	defer cancel()
	m, err := replies.NextMsgWithContext(ctx)
	if err == nil {
		err = natsclient.Decode(m.Data, &result)
	}
	return result, err
}

// progress counts the letters that have left a dead-letter stream since a redrive began.
type progress struct {
	before *jsapi.StreamInfo
	moved  uint64
	at     time.Time // when moved last rose
}

func newProgress(letters *jsapi.StreamInfo) *progress {
	return &progress{before: letters, at: time.Now()}
}

func (p *progress) poll(ctx context.Context, c *client) {
	now, err := c.stream(ctx, p.before.Config.Name)
	if err != nil || now == nil {
		return // the redrive reports what matters
	}
	removed := func(s *jsapi.StreamState) uint64 { return s.LastSeq - s.Msgs }
	if before, after := removed(&p.before.State), removed(&now.State); after > before+p.moved {
		p.moved, p.at = after-before, time.Now()
		line(c.Stderr, "Moved %d of %d...", p.moved, max(p.moved, p.before.State.Msgs))
	}
}
