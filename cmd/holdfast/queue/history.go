package queue

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// given reports whether any flag of the history is set.
func (s *historySettings) given() bool { return *s != historySettings{} }

// apply returns a copy of a history stream's configuration with the flags that were given.
func (s *historySettings) apply(old *jsapi.StreamConfig) *jsapi.StreamConfig {
	cfg := *old
	if s.MaxAge != nil {
		cfg.MaxAge, cfg.Duplicates = *s.MaxAge, 0 // the server picks a duplicate window within max_age
		cfg.MaxMsgs = jsapi.HistoryCap(old, cfg.MaxAge)
	}
	cfg.MaxMsgs = cmp.Or(int64(orZero(s.MaxMsgs)), cfg.MaxMsgs)
	cfg.MaxBytes = cmp.Or(int64(orZero(s.MaxBytes)), cfg.MaxBytes)
	return &cfg
}

// newStream returns the configuration of a new history stream for a queue.
func (s *historySettings) newStream(queue *jsapi.StreamConfig) *jsapi.StreamConfig {
	cfg := jsapi.DefaultJobQueue(queue.Name).History
	cfg.Name = cmp.Or(queue.History(), s.Stream, cfg.Name)
	return s.apply(cfg)
}

// find returns the history stream that a queue has or would get, or nil if it can still be created.
func (s *historySettings) find(ctx context.Context, c *client, queue *jsapi.StreamConfig) (*jsapi.StreamInfo, error) {
	name := s.newStream(queue).Name
	if s.Stream != "" && s.Stream != name {
		return nil, fmt.Errorf("the history of %s is %s, and cannot be replaced; leave --history-stream out",
			queue.Name, name)
	}
	if err := natsclient.CheckName("history stream", name); err != nil {
		return nil, fmt.Errorf("%w; choose another with --history-stream", err)
	}
	info, err := c.Stream(ctx, name)
	if err == nil && info != nil && info.Config.HistoryFor() != queue.Name {
		return nil, fmt.Errorf("stream %q exists and is not the history of %q; choose another name with --history-stream",
			name, queue.Name)
	}
	return info, err
}

// plan adds the updates that give a queue a history with these settings, and returns its configuration. The stream comes
// first, because a queue cannot stop naming it. The caller must then store queue, which gains the metadata.
func (s *historySettings) plan(
	ctx context.Context, c *client, plan *edit, queue *jsapi.StreamConfig,
) (*jsapi.StreamConfig, error) {
	have, err := s.find(ctx, c, queue)
	if err != nil {
		return nil, err
	}
	want := s.newStream(queue)
	if have != nil {
		want = s.apply(&have.Config)
		plan.updateStream(c, have, want, historyChanges(&have.Config, want))
	} else {
		plan.add(want.Name, []change{{"--history", "missing", "created"}}, func(ctx context.Context) error {
			_, err := c.createStream(ctx, want)
			// A size limit removes records early, so the history gets the queue's only if the account demands one.
			if jsapi.IsCode(err, jsapi.CodeStreamMaxBytesRequired) {
				want.MaxBytes = queue.MaxBytes
				_, err = c.createStream(ctx, want)
			}
			return err
		})
	}
	queue.Metadata[jsapi.MetaHistory] = want.Name
	return want, nil
}

func historyChanges(from, to *jsapi.StreamConfig) []change {
	return differences([]change{
		{"--history-max-age", natsclient.Duration(from.MaxAge), natsclient.Duration(to.MaxAge)},
		{"--history-max-msgs", limit(from.MaxMsgs), limit(to.MaxMsgs)},
		{"--history-max-bytes", exactSize(from.MaxBytes), exactSize(to.MaxBytes)},
	})
}

// retention describes the limits of a history stream.
func retention(cfg *jsapi.StreamConfig) string {
	age := unlimited
	if cfg.MaxAge > 0 {
		age = natsclient.Duration(cfg.MaxAge)
	}
	return fmt.Sprintf("max age %s, records %s, bytes %s", age, limit(cfg.MaxMsgs), sizeLimit(cfg.MaxBytes))
}

// createHistory gives a new queue a history and allow_msg_ttl, or recreates the missing history of an existing one. It is
// the last step of add, so a cluster or an account that cannot have a history still gets a complete queue.
func (a *addCmd) createHistory(ctx context.Context, c *client, have *parts) error {
	isNew := slices.Contains(have.Created, "queue")
	existsWithoutHistory := !isNew && have.Queue.History() == ""
	if a.NoHistory || have.History != nil || existsWithoutHistory {
		return nil
	}
	plan, queue := &edit{}, a.Queue.apply(have.Queue)
	history, err := a.History.plan(ctx, c, plan, queue)
	if err == nil && len(plan.losses) > 0 {
		err = fmt.Errorf("the limits would remove the oldest of %s", plan.losses[0])
	}
	if err == nil && isNew {
		queue.AllowMsgTTL = true
		plan.updateStream(c, &jsapi.StreamInfo{Config: *have.Queue}, queue, queueChanges(have.Queue, queue))
	}
	if err == nil {
		err = plan.send(ctx)
	}
	if err == nil {
		have.Queue, have.History, have.Created = queue, history, append(have.Created, "history")
		return nil
	}
	err = fmt.Errorf("the queue works, but has no history: %w. To add one later: %s", err,
		c.CommandLine("holdfast", "queue", "edit", a.Name, "--history"))
	if a.History.given() || ctx.Err() != nil || natsclient.IsUnanswered(err) {
		return err
	}
	line(c.Stderr, "holdfast: warning: %s", err.Error())
	return nil
}

// compareHistory rejects flags that would give an existing queue a history or take it away.
func (a *addCmd) compareHistory(c *client, queue *jsapi.StreamConfig) error {
	switch {
	case queue == nil:
	case a.NoHistory && queue.History() != "":
		return fmt.Errorf("queue %s exists with the history %s, which cannot be turned off; leave --no-history out",
			a.Name, queue.History())
	case a.History.given() && queue.History() == "":
		return fmt.Errorf("queue %s exists without a history; nothing was changed. Add one with: %s", a.Name,
			c.CommandLine("holdfast", "queue", "edit", a.Name, "--history"))
	case a.History.Stream != "" && a.History.Stream != queue.History():
		return fmt.Errorf("queue %s exists with the history %s; leave --history-stream out", a.Name, queue.History())
	}
	return nil
}
