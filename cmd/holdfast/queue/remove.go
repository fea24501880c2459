package queue

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// removed is the result of cancel and purge.
type removed struct {
	Stream  string `json:"stream"`
	Removed uint64 `json:"removed"`
}

// noun names the messages of a queue, a dead-letter stream or a history.
func noun(stream *jsapi.StreamInfo) string {
	switch {
	case stream.Config.IsJobQueue():
		return "job"
	case stream.Config.HistoryFor() != "":
		return "record"
	}
	return "dead letter"
}

// contents counts the messages of a queue, a dead-letter stream or a history.
func contents(stream *jsapi.StreamInfo) string {
	if stream.Config.AllowSchedules {
		return count(stream.State.Msgs, noun(stream)) + ", schedules included"
	}
	return count(stream.State.Msgs, noun(stream))
}

// Run removes the jobs, the dead letters or the records of a queue.
func (k *purgeCmd) Run(p *natsclient.Process) error {
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		stream, err := k.target(ctx, c)
		if err != nil {
			return err
		}
		n, err := k.remove(ctx, c, stream)
		if err != nil {
			return err
		}
		return c.printRemoved(stream, n)
	})
}

func (k *purgeCmd) target(ctx context.Context, c *client) (*jsapi.StreamInfo, error) {
	if k.Dead {
		_, letters, err := c.lettersOf(ctx, k.Name)
		return letters, err
	}
	queue, err := c.Queue(ctx, k.Name)
	if err != nil || !k.History {
		return queue, err
	}
	history, err := c.Companion(ctx, &queue.Config, jobclient.History)
	if err == nil && history == nil {
		err = fmt.Errorf("queue %q has no history", k.Name)
	}
	return history, err
}

func (k *purgeCmd) remove(ctx context.Context, c *client, stream *jsapi.StreamInfo) (uint64, error) {
	name, body := stream.Config.Name, jsapi.PurgeRequest{Subject: orZero(k.Filter)}
	if k.History && k.Filter != nil {
		body.Subject = "*." + body.Subject // a record's subject begins with its outcome
	}
	if !k.Force {
		action := fmt.Sprintf("remove everything in %s (%s)", name, contents(stream))
		if k.Filter != nil {
			action = fmt.Sprintf("remove everything on %s from %s", *k.Filter, name)
		}
		if err := c.Confirm(ctx, action); err != nil {
			return 0, err
		}
		body.Sequence = stream.State.LastSeq + 1 // messages that were published during the prompt stay
	}
	reply, err := natsclient.Request[jsapi.PurgeResponse](ctx, c.Client, c.Subject(jsapi.VerbStreamPurge, name), body)
	if _, replied := errors.AsType[*jsapi.Error](err); err != nil && !replied {
		err = fmt.Errorf("%w; the removal may still take effect, so check the queue before you repeat it", err)
	}
	return reply.Purged, err
}

func (c *client) printRemoved(stream *jsapi.StreamInfo, n uint64) error {
	return c.Print(removed{stream.Config.Name, n}, func(w io.Writer) {
		line(w, "Removed %s from %s.", count(n, noun(stream)), stream.Config.Name)
	})
}
