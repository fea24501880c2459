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

// queueConfig leaves out the settings that createHistory adds.
func (a *addCmd) queueConfig() *jsapi.StreamConfig {
	cfg := a.Queue.apply(jsapi.DefaultJobQueue(a.Name).Queue)
	cfg.AllowMsgTTL = false
	delete(cfg.Metadata, jsapi.MetaHistory)
	if a.KeyFromSubject {
		cfg.Metadata[jsapi.MetaKeyFrom] = "subject"
	}
	setNumber(cfg.Metadata, jsapi.MetaTenantToken, a.TenantToken)
	return cfg
}

func (a *addCmd) consumerConfig() *jsapi.ConsumerConfig {
	cfg := jsapi.DefaultJobQueue(a.Name).Consumer
	cfg.Durable = cmp.Or(a.Consumer, cfg.Durable)
	cfg.MaxWaiting = max(cfg.MaxWaiting, orZero(a.Workers.MaxAckPending))
	return a.Workers.apply(cfg)
}

// parts are the streams and the consumer of a queue. Those that do not exist are nil.
type parts struct {
	Queue       *jsapi.StreamConfig   `json:"queue"`
	DeadLetters *jsapi.StreamConfig   `json:"dead_letter"`
	Consumer    *jsapi.ConsumerConfig `json:"consumer"`
	History     *jsapi.StreamConfig   `json:"history"`
	// Created names the keys above that this command created.
	Created []string `json:"created"`
}

// Run creates the parts of a queue that are missing. It never changes one that exists.
func (a *addCmd) Run(p *natsclient.Process) error {
	return run(p, &a.Client, func(ctx context.Context, c *client) error {
		if err := natsclient.CheckQueueName(a.Name); err != nil {
			return err
		}
		have, err := a.ensure(ctx, c)
		if jsapi.IsCode(err, jsapi.CodeStreamNameExist) { // another add was faster, and has added the history
			have, err = a.ensure(ctx, c)
		}
		if err != nil {
			return err
		}
		return c.Print(have, func(w io.Writer) { have.describe(w, c) })
	})
}

func (a *addCmd) ensure(ctx context.Context, c *client) (*parts, error) {
	have, err := a.find(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(a.compareFixed(have.Queue), a.compareHistory(c, have.Queue), a.compare(ctx, c, have)); err != nil {
		return nil, err
	}
	if err := a.create(ctx, c, have); err != nil {
		return nil, err
	}
	if err := a.createHistory(ctx, c, have); err != nil || a.TenantMaxJobs == nil {
		return have, err
	}
	if err := c.setTenantMaxJobs(ctx, a.Name, *a.TenantMaxJobs); err != nil {
		return nil, fmt.Errorf(`the queue exists, but without --tenant-max-jobs: %w; "holdfast queue edit" sets it`, err)
	}
	return have, nil
}

func (a *addCmd) find(ctx context.Context, c *client) (*parts, error) {
	have, queue := &parts{Created: []string{}}, a.queueConfig()
	info, err := c.Stream(ctx, a.Name)
	if err != nil {
		return nil, err
	}
	if info != nil {
		if err := natsclient.CheckIsQueue(&info.Config); err != nil {
			return nil, err
		}
		have.Queue, queue = &info.Config, &info.Config
		have.Consumer, err = a.findConsumer(ctx, c)
		if err != nil {
			return nil, err
		}
		history, err := c.Companion(ctx, queue, jobclient.History)
		if err != nil {
			return nil, err
		}
		if history != nil {
			have.History = &history.Config
		}
	}
	info, err = c.findDeadLetters(ctx, queue)
	if info != nil {
		have.DeadLetters = &info.Config
	}
	return have, err
}

// findDeadLetters returns the dead-letter stream that a queue names, or nil if it can still be created.
func (c *client) findDeadLetters(ctx context.Context, queue *jsapi.StreamConfig) (*jsapi.StreamInfo, error) {
	name := queue.JobQueue().DeadLetter
	if name == "" {
		return nil, nil
	}
	info, err := c.Stream(ctx, name)
	if err == nil && info != nil && info.Config.DeadLetterFor() != queue.Name {
		return nil, fmt.Errorf("stream %q exists and is not the dead-letter stream of %q; choose another name with "+
			"--dead-letter", name, queue.Name)
	}
	return info, err
}

// findConsumer returns the consumer that the flags name. Without --consumer, any that the queue has will do.
func (a *addCmd) findConsumer(ctx context.Context, c *client) (*jsapi.ConsumerConfig, error) {
	all, err := c.consumers(ctx, a.Name)
	name := a.consumerConfig().Durable
	i := slices.IndexFunc(all, func(info *jsapi.ConsumerInfo) bool { return info.Name == name })
	consumerIsMissing := i < 0 && a.Consumer != ""
	if err != nil || len(all) == 0 || consumerIsMissing {
		return nil, err
	}
	return all[max(i, 0)].Config, nil
}

// compareFixed rejects flags that differ from the settings that an existing queue cannot change.
func (a *addCmd) compareFixed(have *jsapi.StreamConfig) error {
	var differs string
	switch {
	case have == nil:
		return nil
	case a.KeyFromSubject && !have.JobQueue().KeyFromSubject:
		differs = "--key-from-subject false, not true"
	case a.TenantToken != nil && *a.TenantToken != have.JobQueue().TenantToken:
		differs = fmt.Sprintf("--tenant-token %s, not %d",
			cmp.Or(have.Metadata[jsapi.MetaTenantToken], "unset"), *a.TenantToken)
	default:
		return nil
	}
	return fmt.Errorf("queue %s exists with %s; nothing was changed. The setting is fixed at creation: leave the flag out, "+
		"or create another queue", a.Name, differs)
}

// compare rejects the other flags that differ from the existing settings, and explains how to apply them.
func (a *addCmd) compare(ctx context.Context, c *client, have *parts) error {
	var changes []change
	what, edit := "queue "+a.Name, []string{"holdfast", "queue", "edit", a.Name}
	if have.Queue != nil {
		changes = queueChanges(have.Queue, a.Queue.apply(have.Queue))
	}
	if have.Queue != nil && a.TenantMaxJobs != nil {
		more, err := c.tenantMaxJobsChanges(ctx, a.Name, *a.TenantMaxJobs)
		if err != nil {
			return err
		}
		changes = append(changes, more...)
	}
	if have.History != nil {
		changes = append(changes, historyChanges(have.History, a.History.apply(have.History))...)
	}
	if have.Consumer != nil {
		if err := a.Workers.checkApplied(a.Workers.apply(have.Consumer)); err != nil {
			return err
		}
		more := consumerChanges(have.Consumer, a.Workers.apply(have.Consumer))
		if len(changes) == 0 {
			what = "consumer " + have.Consumer.Durable
		}
		changes = append(changes, more...)
		if len(more) > 0 {
			edit = append(edit, "--consumer", have.Consumer.Durable)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	for _, change := range changes {
		edit = append(edit, change.words()...)
	}
	return fmt.Errorf("%s exists with %s %s, not %s; nothing was changed. Leave the flag out, or run: %s",
		what, changes[0].Flag, changes[0].From, changes[0].To, c.CommandLine(edit...))
}

// create makes the queue first: if its subjects are taken, nothing is left behind.
func (a *addCmd) create(ctx context.Context, c *client, have *parts) (err error) {
	if have.Consumer == nil {
		if err := natsclient.CheckVisible(a.Consumer); err != nil {
			return err
		}
	}
	if have.Queue == nil {
		have.Queue, err = a.createQueue(ctx, c, have)
		if err != nil {
			return fmt.Errorf("creating queue %q: %w", a.Name, err)
		}
		have.Created = append(have.Created, "queue")
	}
	const repeat = "; the queue exists, and repeating the command creates the rest"
	if name := have.Queue.JobQueue().DeadLetter; name != "" && have.DeadLetters == nil {
		have.DeadLetters, err = c.createStream(ctx, a.Queue.newDeadLetters(have.Queue))
		if err != nil {
			return fmt.Errorf("creating dead-letter stream %q: %w"+repeat, name, err)
		}
		have.Created = append(have.Created, "dead_letter")
	}
	if have.Consumer == nil {
		info, err := a.createConsumer(ctx, c)
		if a.Consumer != "" && jsapi.IsCode(err, jsapi.CodeConsumerWQMultipleUnfiltered) {
			return fmt.Errorf("creating consumer %q: %w; to give it some of the tasks, run: %s", a.Consumer, err,
				c.CommandLine("holdfast", "queue", "service", "add", a.Name, a.Consumer, "TASK"))
		}
		if err != nil {
			return fmt.Errorf("creating consumer %q: %w"+repeat, a.consumerConfig().Durable, err)
		}
		if info.Holdfast == nil {
			return errors.New("the server is not Holdfast: it created plain streams, which ignore the settings of jobs")
		}
		have.Consumer, have.Created = info.Config, append(have.Created, "consumer")
	}
	return nil
}

// createQueue first checks that the dead-letter stream fits max_streams too. Deleting the queue afterwards could lose jobs
// that it has confirmed meanwhile.
func (a *addCmd) createQueue(ctx context.Context, c *client, have *parts) (*jsapi.StreamConfig, error) {
	if err := natsclient.CheckVisible(a.Name); err != nil {
		return nil, err
	}
	var account jsapi.AccountInfo
	_ = c.IfPermitted(ctx, func(ctx context.Context) error { // the server enforces the limit in any case
		return c.Jobs.Call(ctx, c.Subject(jsapi.VerbInfo), nil, &account)
	})
	cfg := a.queueConfig()
	if cfg.JobQueue().DeadLetter != "" && have.DeadLetters == nil && account.Limits.MaxStreams == account.Streams+1 {
		return nil, fmt.Errorf("the account has %d of its %d streams, and a queue needs two, or three with its history; "+
			"nothing was created. Raise max_streams, or delete a stream", account.Streams, account.Limits.MaxStreams)
	}
	created, err := c.createStream(ctx, cfg)
	if jsapi.IsCode(err, jsapi.CodeStreamSubjectOverlap) {
		err = cmp.Or(c.CheckCase(ctx, a.Name), err)
	}
	return created, err
}

// createConsumer lowers the default of max_ack_pending to the limit of the account or the stream.
func (a *addCmd) createConsumer(ctx context.Context, c *client) (*jsapi.ConsumerInfo, error) {
	cfg, err := checkConfigs(a.queueConfig(), a.consumerConfig())
	if err != nil {
		return nil, err
	}
	info, err := c.putConsumer(ctx, a.Name, cfg, jsapi.ActionCreate)
	if a.Workers.MaxAckPending != nil || !jsapi.IsCode(err, jsapi.CodeConsumerMaxPendingAckExcess) {
		return info, err
	}
	cfg.MaxAckPending = 0
	return c.putConsumer(ctx, a.Name, cfg, jsapi.ActionCreate)
}

func (c *client) putConsumer(
	ctx context.Context, queue string, cfg *jsapi.ConsumerConfig, action jsapi.ConsumerAction,
) (*jsapi.ConsumerInfo, error) {
	return natsclient.Request[*jsapi.ConsumerInfo](ctx, c.Client, c.Subject(jsapi.VerbConsumerCreate, queue, cfg.Durable),
		jsapi.CreateConsumerRequest{Stream: queue, Config: *cfg, Action: action})
}

func (c *client) createStream(ctx context.Context, cfg *jsapi.StreamConfig) (*jsapi.StreamConfig, error) {
	info, err := natsclient.Request[jsapi.StreamInfo](ctx, c.Client, c.Subject(jsapi.VerbStreamCreate, cfg.Name), cfg)
	if err == nil && info.Config.IsJobQueue() != cfg.IsJobQueue() {
		err = errors.New("the server dropped the metadata, so it is not Holdfast")
	}
	return &info.Config, err
}

func (p *parts) describe(w io.Writer, c *client) {
	state := func(part string) string {
		if slices.Contains(p.Created, part) {
			return "created"
		}
		return "exists"
	}
	name := p.Queue.Name
	line(w, "Queue\t%s\t%s\tsubjects %s", name, state("queue"), strings.Join(p.Queue.Subjects, ", "))
	if p.DeadLetters != nil {
		line(w, "Dead letters\t%s\t%s\tkeeps jobs that fail for good", p.DeadLetters.Name, state("dead_letter"))
	}
	if p.History != nil {
		line(w, "History\t%s\t%s\t%s", p.History.Name, state("history"), retention(p.History))
	}
	line(w, "Consumer\t%s\t%s\tattempts %s, ack wait %s, running jobs %s", p.Consumer.Durable, state("consumer"),
		limit(p.Consumer.MaxDeliver), natsclient.Duration(p.Consumer.AckWait), limit(p.Consumer.MaxAckPending))
	line(w, "\nFor a job that keeps failing: %s; --retry-for changes that.", describeRetries(p.Consumer))
	line(w, "\nNext, enqueue a job, look at the queue, and run the job:")
	subject := exampleSubject(p.Queue)
	line(w, "  %s", c.CommandLine("holdfast", "job", "add", name, "--subject", subject, "hello"))
	line(w, "  %s", c.CommandLine("holdfast", "queue", "info", name))
	line(w, "  %s -- cat", c.CommandLine("holdfast", "work", name, "--consumer", p.Consumer.Durable))
}

// exampleSubject returns a subject that the queue accepts.
func exampleSubject(cfg *jsapi.StreamConfig) string {
	if len(cfg.Subjects) == 0 {
		return cfg.Name
	}
	tokens := strings.Split(cfg.Subjects[0], ".")
	for tokens[len(tokens)-1] == ">" && len(tokens) < cfg.JobQueue().TenantToken {
		tokens = append(tokens, ">")
	}
	for i, token := range tokens {
		if token == "*" || token == ">" {
			tokens[i] = "test"
		}
	}
	return strings.Join(tokens, ".")
}
