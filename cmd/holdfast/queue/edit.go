package queue

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// edit is the updates that one command makes, in order.
type edit struct {
	Changed []changed `json:"changed"`
	// Notes describe the effects that a change does not show.
	Notes   []string `json:"notes,omitempty"`
	updates []update
	// losses describe the stored messages that lower limits remove.
	losses []string
}

// changed is a change of one stream or consumer.
type changed struct {
	change
	Name string `json:"name"`
}

type update struct {
	name    string
	changes []change
	send    func(context.Context) error
}

// Run changes the settings that the flags name. It validates all of them before it changes any.
func (e *editCmd) Run(p *natsclient.Process) error {
	return run(p, &e.Client, func(ctx context.Context, c *client) error {
		queue, err := c.Queue(ctx, e.Name)
		if err != nil {
			return err
		}
		plan, want := &edit{Changed: []changed{}}, e.Queue.apply(&queue.Config)
		if err := e.planStreams(ctx, c, plan, queue); err != nil {
			return err
		}
		if err := e.planConsumer(ctx, c, plan, want); err != nil {
			return err
		}
		if err := e.planTenants(ctx, c, plan); err != nil {
			return err
		}
		if len(plan.losses) > 0 && !e.Force {
			if err := c.Confirm(ctx, "remove the oldest of "+strings.Join(plan.losses, " and of ")); err != nil {
				return err
			}
		}
		if err := plan.send(ctx); err != nil {
			return err
		}
		return c.Print(plan, plan.describe)
	})
}

func (e *editCmd) planStreams(ctx context.Context, c *client, plan *edit, queue *jsapi.StreamInfo) error {
	want := e.Queue.apply(&queue.Config)
	if want.KeepRemoved() < queue.Config.KeepRemoved() && len(c.keptRemovals(ctx, queue.Config.Name)) > 0 {
		plan.losses = append(plan.losses, "the removed jobs that "+queue.Config.Name+" keeps for an undo")
	}
	if _, err := checkConfigs(want, nil); err != nil {
		return err
	}
	if e.Queue.DeadLetter != "" || e.Queue.MaxBytes != nil {
		letters, err := c.findDeadLetters(ctx, want)
		if err != nil {
			return err
		}
		if letters != nil {
			cfg := e.Queue.applyToDeadLetters(&letters.Config)
			plan.updateStream(c, letters, cfg,
				differences([]change{{"--max-bytes", exactSize(letters.Config.MaxBytes), exactSize(cfg.MaxBytes)}}))
		} else if e.Queue.DeadLetter != "" {
			plan.add(e.Queue.DeadLetter, []change{{"--dead-letter", "missing", "created"}}, func(ctx context.Context) error {
				_, err := c.createStream(ctx, e.Queue.newDeadLetters(want))
				return err
			})
		}
	}
	if e.AddHistory || e.History.given() {
		if _, err := e.History.plan(ctx, c, plan, want); err != nil {
			return err
		}
	}
	plan.updateStream(c, queue, want, queueChanges(&queue.Config, want))
	return nil
}

func (e *editCmd) planConsumer(ctx context.Context, c *client, plan *edit, queue *jsapi.StreamConfig) error {
	if e.Workers == (consumerSettings{}) {
		return nil
	}
	var names []string
	if e.Consumer != "" {
		names = append(names, e.Consumer)
	}
	found, err := c.namedConsumers(ctx, e.Name, names)
	if err != nil {
		return err
	}
	if len(found) > 1 {
		return fmt.Errorf("queue %q has the consumers %s; choose one with --consumer", e.Name, consumerNames(found))
	}
	have := found[0].Config
	want, err := checkConfigs(queue, e.Workers.apply(have))
	if err == nil {
		err = e.Workers.checkApplied(want)
	}
	if err != nil {
		return err
	}
	plan.add(have.Durable, consumerChanges(have, want), func(ctx context.Context) error {
		changes := map[string]any{"service": found[0].Name, "consumer": patch(have, want)}
		if merged, err := c.merge(ctx, e.Name, changes); merged || err != nil {
			return err
		}
		_, err := c.putConsumer(ctx, e.Name, want, jsapi.ActionUpdate)
		return err
	})
	return nil
}

func (e *editCmd) planTenants(ctx context.Context, c *client, plan *edit) error {
	if e.TenantMaxJobs == nil {
		return nil
	}
	changes, err := c.tenantMaxJobsChanges(ctx, e.Name, *e.TenantMaxJobs)
	plan.add(e.Name, changes, func(ctx context.Context) error { return c.setTenantMaxJobs(ctx, e.Name, *e.TenantMaxJobs) })
	return err
}

func (c *client) tenantMaxJobsChanges(ctx context.Context, queue string, want int) ([]change, error) {
	have, err := c.Jobs.ListTenants(ctx, queue, "", 1)
	if err != nil {
		return nil, err
	}
	return differences([]change{{"--tenant-max-jobs", limit(have.Defaults.MaxJobs), limit(want)}}), nil
}

func (c *client) setTenantMaxJobs(ctx context.Context, queue string, maxJobs int) error {
	_, err := c.configure(ctx, queue, map[string]any{"tenant_max_jobs": maxJobs})
	return err
}

func (p *edit) add(name string, changes []change, send func(context.Context) error) {
	if len(changes) > 0 {
		p.updates = append(p.updates, update{name, changes, send})
	}
}

func (p *edit) updateStream(c *client, have *jsapi.StreamInfo, want *jsapi.StreamConfig, changes []change) {
	exceeds := func(stored uint64, old, limit int64) bool { return limit != old && limit > 0 && stored > uint64(limit) }
	expires := want.MaxAge != have.Config.MaxAge && want.MaxAge > 0 && have.State.Msgs > 0 &&
		have.TimeStamp.Sub(have.State.FirstTime) > want.MaxAge
	full := exceeds(have.State.Msgs, have.Config.MaxMsgs, want.MaxMsgs) ||
		exceeds(have.State.Bytes, have.Config.MaxBytes, want.MaxBytes)
	stored := fmt.Sprintf("%s (%s) in %s", count(have.State.Msgs, noun(have)), humanize.IBytes(have.State.Bytes), want.Name)
	discardsOld := full && want.Discard == jsapi.DiscardOld
	switch {
	case expires || discardsOld:
		p.losses = append(p.losses, stored+", which exceed the new limit")
	case full:
		p.Notes = append(p.Notes,
			"The new limit is below the "+stored+". Nothing is removed, and it takes no more until there is room.")
	}
	p.add(want.Name, changes, func(ctx context.Context) error {
		queue, part := want.Name, "queue"
		if want.HistoryFor() != "" {
			queue, part = want.HistoryFor(), "history"
		}
		if want.DeadLetterFor() == "" && want.History() == have.Config.History() {
			if merged, err := c.merge(ctx, queue, map[string]any{part: patch(&have.Config, want)}); merged || err != nil {
				return err
			}
		}
		_, err := natsclient.Request[jsapi.StreamInfo](ctx, c.Client, c.Subject(jsapi.VerbStreamUpdate, want.Name), want)
		return err
	})
}

func (p *edit) send(ctx context.Context) error {
	var done []string
	for _, u := range p.updates {
		if err := u.send(ctx); err != nil {
			if len(done) > 0 {
				err = fmt.Errorf("%w; the changes to %s were made", err, strings.Join(done, " and "))
			}
			return fmt.Errorf("changing %s: %w", u.name, err)
		}
		done = append(done, u.name)
		for _, c := range u.changes {
			p.Changed = append(p.Changed, changed{c, u.name})
		}
	}
	return nil
}

func (p *edit) describe(w io.Writer) {
	if len(p.Changed) == 0 {
		line(w, "The queue already has these settings.")
	}
	for _, c := range p.Changed {
		line(w, "%s\t%s\t%s -> %s", c.Name, c.Flag, c.From, c.To)
	}
	for _, note := range p.Notes {
		line(w, "%s", note)
	}
}
