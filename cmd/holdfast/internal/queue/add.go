package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	defaultConsumer   = "workers"
	defaultMaxDeliver = 10
)

func (a *addCmd) queueConfig() *jsapi.StreamConfig {
	cfg := &jsapi.StreamConfig{
		Name: a.Name, Subjects: a.Subjects, Retention: jsapi.WorkQueuePolicy, Storage: jsapi.FileStorage,
		Discard: jsapi.DiscardNew, MaxMsgs: int64(orZero(a.MaxMsgs)), MaxBytes: int64(orZero(a.MaxBytes)),
		AllowSchedules: a.Schedules,
		Metadata: map[string]string{
			jsapi.MetaJobs: "true", jsapi.MetaDeadLetter: cmp.Or(a.DeadLetter, a.Name+"_DEAD"),
		},
	}
	if len(cfg.Subjects) == 0 {
		cfg.Subjects = []string{strings.ToLower(a.Name) + ".>"}
	}
	if a.KeyFromSubject {
		cfg.Metadata[jsapi.MetaKeyFrom] = "subject"
	}
	setNumber(cfg.Metadata, jsapi.MetaTenantToken, a.TenantToken)
	setNumber(cfg.Metadata, jsapi.MetaMaxPriority, a.MaxPriority)
	return cfg
}

func (a *addCmd) deadLetterConfig(name string) *jsapi.StreamConfig {
	return &jsapi.StreamConfig{
		Name: name, Retention: jsapi.LimitsPolicy, Storage: jsapi.FileStorage, Discard: jsapi.DiscardNew,
		MaxBytes: int64(orZero(a.MaxBytes)), Metadata: map[string]string{jsapi.MetaDeadLetterFor: a.Name},
	}
}

func (a *addCmd) consumerConfig() *jsapi.ConsumerConfig {
	cfg := &jsapi.ConsumerConfig{
		Durable: cmp.Or(a.Consumer, defaultConsumer), AckPolicy: jsapi.AckExplicit, AckWait: orZero(a.AckWait),
		MaxDeliver: cmp.Or(orZero(a.MaxDeliver), defaultMaxDeliver), MaxAckPending: orZero(a.MaxAckPending),
		Metadata: make(map[string]string),
	}
	for key, d := range map[string]*time.Duration{jsapi.MetaRetryBase: a.RetryBase, jsapi.MetaRetryMax: a.RetryMax} {
		if d != nil {
			cfg.Metadata[key] = d.String()
		}
	}
	if a.Rate != "" {
		cfg.Metadata[jsapi.MetaRate] = a.Rate
	}
	setNumber(cfg.Metadata, jsapi.MetaTenantMaxRunning, a.TenantMaxRunning)
	return cfg
}

func setNumber(metadata map[string]string, key string, n *int) {
	if n != nil {
		metadata[key] = strconv.Itoa(*n)
	}
}

// parts are the streams and the consumer of a queue. Those that do not exist are nil.
type parts struct {
	Queue       *jsapi.StreamConfig   `json:"queue"`
	DeadLetters *jsapi.StreamConfig   `json:"dead_letter"`
	Consumer    *jsapi.ConsumerConfig `json:"consumer"`
	// Created names the keys above that this command created.
	Created []string `json:"created"`
}

// Run creates the parts of a queue that are missing. It never changes one that exists.
func (a *addCmd) Run(p *Process) error {
	return p.run(&a.Client, func(ctx context.Context, c *client) error {
		if err := checkQueueName(a.Name); err != nil {
			return err
		}
		have, err := a.find(ctx, c)
		if err != nil {
			return err
		}
		if err := cmp.Or(a.compareQueue(have.Queue), a.compareConsumer(have.Consumer)); err != nil {
			return err
		}
		if err := a.create(ctx, c, have); err != nil {
			return err
		}
		return c.print(have, func(w io.Writer) { have.describe(w, c) })
	})
}

func (a *addCmd) find(ctx context.Context, c *client) (*parts, error) {
	have, queue := &parts{Created: []string{}}, a.queueConfig()
	info, err := c.stream(ctx, a.Name)
	if err != nil {
		return nil, err
	}
	if info != nil {
		if err := checkIsQueue(&info.Config); err != nil {
			return nil, err
		}
		have.Queue, queue = &info.Config, &info.Config
		if have.Consumer, err = a.findConsumer(ctx, c); err != nil {
			return nil, err
		}
	}
	name := queue.JobQueue().DeadLetter
	if name == "" {
		return have, nil
	}
	if info, err = c.stream(ctx, name); err != nil || info == nil {
		return have, err
	}
	if info.Config.DeadLetterFor() != a.Name {
		return nil, fmt.Errorf("stream %q exists and is not the dead-letter stream of %q; choose another name with "+
			"--dead-letter", name, a.Name)
	}
	have.DeadLetters = &info.Config
	return have, nil
}

// findConsumer returns the consumer that the flags name. Without --consumer, any that the queue has will do.
func (a *addCmd) findConsumer(ctx context.Context, c *client) (*jsapi.ConsumerConfig, error) {
	all, err := c.consumers(ctx, a.Name)
	name := cmp.Or(a.Consumer, defaultConsumer)
	i := slices.IndexFunc(all, func(info *jsapi.ConsumerInfo) bool { return info.Name == name })
	if err != nil || len(all) == 0 || i < 0 && a.Consumer != "" {
		return nil, err
	}
	return all[max(i, 0)].Config, nil
}

// setting compares a flag with what exists.
type setting struct {
	flag       string
	given      bool
	want, have any
}

func compare(what, edit string, settings []setting) error {
	for _, s := range settings {
		if have, want := fmt.Sprint(s.have), fmt.Sprint(s.want); s.given && have != want {
			return fmt.Errorf("%s exists with %s %s, not %s; nothing was changed. Leave the flag out, or use %q",
				what, s.flag, cmp.Or(have, "unset"), want, edit)
		}
	}
	return nil
}

func (a *addCmd) compareQueue(have *jsapi.StreamConfig) error {
	if have == nil {
		return nil
	}
	sorted := func(subjects []string) string { return strings.Join(slices.Sorted(slices.Values(subjects)), ",") }
	want := a.queueConfig()
	wantJobs, haveJobs := want.JobQueue(), have.JobQueue()
	return compare("queue "+a.Name, "nats stream edit", []setting{
		{"--subjects", len(a.Subjects) > 0, sorted(want.Subjects), sorted(have.Subjects)},
		{"--dead-letter", a.DeadLetter != "", wantJobs.DeadLetter, haveJobs.DeadLetter},
		{"--max-msgs", a.MaxMsgs != nil, want.MaxMsgs, limit(have.MaxMsgs)},
		{"--max-bytes", a.MaxBytes != nil, want.MaxBytes, limit(have.MaxBytes)},
		{"--key-from-subject", a.KeyFromSubject, true, haveJobs.KeyFromSubject},
		{"--tenant-token", a.TenantToken != nil, wantJobs.TenantToken, have.Metadata[jsapi.MetaTenantToken]},
		{"--max-priority", a.MaxPriority != nil, wantJobs.MaxPriority, haveJobs.MaxPriority},
		{"--schedules", a.Schedules, true, have.AllowSchedules},
	})
}

func (a *addCmd) compareConsumer(have *jsapi.ConsumerConfig) error {
	if have == nil {
		return nil
	}
	want := a.consumerConfig()
	wantJobs, haveJobs := want.JobConsumer(), have.JobConsumer()
	return compare("consumer "+have.Durable, "nats consumer edit", []setting{
		{"--max-deliver", a.MaxDeliver != nil, limit(want.MaxDeliver), limit(have.MaxDeliver)},
		{"--ack-wait", a.AckWait != nil, want.AckWait, have.AckWait},
		{"--retry-base", a.RetryBase != nil, wantJobs.RetryBase, haveJobs.RetryBase},
		{"--retry-max", a.RetryMax != nil, wantJobs.RetryMax, haveJobs.RetryMax},
		{"--max-ack-pending", a.MaxAckPending != nil, want.MaxAckPending, limit(have.MaxAckPending)},
		{"--tenant-max-running", a.TenantMaxRunning != nil, wantJobs.TenantMaxRunning, limit(haveJobs.TenantMaxRunning)},
		{"--rate", a.Rate != "", rate(wantJobs), rate(haveJobs)},
	})
}

// create makes the queue first: if its subjects are taken, nothing is left behind.
func (a *addCmd) create(ctx context.Context, c *client, have *parts) (err error) {
	if have.Queue == nil {
		if have.Queue, err = c.createStream(ctx, a.queueConfig()); err != nil {
			return fmt.Errorf("creating queue %q: %w", a.Name, err)
		}
		have.Created = append(have.Created, "queue")
	}
	const repeat = "; the queue exists, and repeating the command creates the rest"
	if name := have.Queue.JobQueue().DeadLetter; name != "" && have.DeadLetters == nil {
		if have.DeadLetters, err = c.createStream(ctx, a.deadLetterConfig(name)); err != nil {
			return fmt.Errorf("creating dead-letter stream %q: %w"+repeat, name, err)
		}
		have.Created = append(have.Created, "dead_letter")
	}
	if have.Consumer == nil {
		cfg := a.consumerConfig()
		info, err := request[jsapi.ConsumerInfo](ctx, c, c.subject(jsapi.VerbConsumerCreate, a.Name, cfg.Durable),
			jsapi.CreateConsumerRequest{Stream: a.Name, Config: *cfg, Action: jsapi.ActionCreate})
		if err != nil {
			return fmt.Errorf("creating consumer %q: %w"+repeat, cfg.Durable, err)
		}
		if info.Holdfast == nil {
			return errors.New("the server is not Holdfast: it created plain streams, which ignore the settings of jobs")
		}
		have.Consumer, have.Created = info.Config, append(have.Created, "consumer")
	}
	return nil
}

func (c *client) createStream(ctx context.Context, cfg *jsapi.StreamConfig) (*jsapi.StreamConfig, error) {
	info, err := request[jsapi.StreamInfo](ctx, c, c.subject(jsapi.VerbStreamCreate, cfg.Name), cfg)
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
	line(w, "Consumer\t%s\t%s\tattempts %s, ack wait %s",
		p.Consumer.Durable, state("consumer"), limit(p.Consumer.MaxDeliver), p.Consumer.AckWait)
	line(w, "\nNext, publish a job, look at the queue, and take the job:")
	subject := exampleSubject(p.Queue)
	line(w, "  %s", c.commandLine("nats", "pub", "--jetstream", subject, "hello"))
	line(w, "  %s", c.commandLine("holdfast", "queue", "info", name))
	line(w, "  %s", c.commandLine("nats", "consumer", "next", name, p.Consumer.Durable))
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
