package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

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

// Run deletes the queue first, so that no job dies without a dead-letter stream. A repeat deletes the rest.
func (r *rmCmd) Run(p *natsclient.Process) error {
	return run(p, &r.Client, func(ctx context.Context, c *client) error {
		streams, err := r.streams(ctx, c)
		if err != nil {
			return err
		}
		var names, what []string
		for _, s := range streams {
			names, what = append(names, s.Config.Name), append(what, fmt.Sprintf("%s (%s)", s.Config.Name, contents(s)))
		}
		if !r.Force {
			if err := c.Confirm(ctx, "delete "+strings.Join(what, " and ")); err != nil {
				return err
			}
		}
		for _, name := range names {
			_, err := natsclient.Request[jsapi.Response](ctx, c.Client, c.Subject(jsapi.VerbStreamDelete, name), nil)
			if err != nil {
				return fmt.Errorf("deleting %q: %w; repeating the command deletes what is left", name, err)
			}
		}
		return c.Print(map[string][]string{"deleted": names}, func(w io.Writer) {
			line(w, "Deleted %s.", strings.Join(names, " and "))
		})
	})
}

// streams returns the streams to delete, the queue first.
func (r *rmCmd) streams(ctx context.Context, c *client) ([]*jsapi.StreamInfo, error) {
	queue, letters, missing := c.queueOrOrphan(ctx, r.Name)
	histories, err := r.histories(ctx, c, queue)
	nothingToRemove := len(histories) == 0 && missing != nil
	if err != nil || nothingToRemove {
		return nil, cmp.Or(missing, err)
	}
	var streams []*jsapi.StreamInfo
	if queue != nil {
		streams = append(streams, queue)
	}
	if letters != nil && !r.KeepDeadLetters {
		streams = append(streams, letters)
	}
	streams = append(streams, histories...)
	if len(streams) == 0 {
		return nil, fmt.Errorf("only the dead-letter stream %q is left, and --keep-dead-letters keeps it",
			letters.Config.Name)
	}
	return streams, nil
}

// histories returns the history of a queue. If the queue is nil, it returns the orphaned histories that the argument names.
func (r *rmCmd) histories(ctx context.Context, c *client, queue *jsapi.StreamInfo) ([]*jsapi.StreamInfo, error) {
	if queue != nil {
		history, err := c.Companion(ctx, &queue.Config, jobclient.History)
		if history == nil {
			return nil, err
		}
		return []*jsapi.StreamInfo{history}, nil
	}
	streams, err := c.streams(ctx)
	return slices.DeleteFunc(orphans(streams), func(s *jsapi.StreamInfo) bool {
		belongsToOther := s.Config.HistoryFor() != r.Name && s.Config.Name != r.Name
		return s.Config.HistoryFor() == "" || belongsToOther
	}), err
}
