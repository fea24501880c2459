package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// summary is a queue as ls and info show it.
type summary struct {
	Name     string   `json:"name"`
	Subjects []string `json:"subjects"`
	Stored   uint64   `json:"stored"`
	Bytes    uint64   `json:"bytes"`
	// Jobs adds up the consumers. Its dead jobs are those that wait in the queue.
	Jobs        jsapi.JobCounts `json:"jobs"`
	DeadLetter  string          `json:"dead_letter,omitempty"` // empty unless the streams are paired
	DeadLetters uint64          `json:"dead_letters"`
	// History is empty unless the streams are paired.
	History        string `json:"history,omitempty"`
	HistoryRecords uint64 `json:"history_records"`
	// OldestReadyWait is how long the oldest ready job has waited. It is 0 if none is ready.
	OldestReadyWait time.Duration `json:"oldest_ready_wait"`
	// Paused names the consumers that are paused.
	Paused []string `json:"paused,omitempty"`
	// Held names the consumers that have a hold, on all jobs or on those of a tenant.
	Held []string `json:"held,omitempty"`
	// NoWorker names the consumers that have ready jobs and no worker.
	NoWorker []string `json:"no_worker,omitempty"`
	// Quarantined is true if the queue has an invalid row. Its consumers and their counts are then unknown.
	Quarantined bool `json:"quarantined,omitempty"`
	// RejectedPublishes and LastRejection are those of jsapi.StreamNotes. Only info has them.
	RejectedPublishes uint64              `json:"rejected_publishes,omitempty"`
	LastRejection     *jsapi.JobRejection `json:"last_rejection,omitempty"`
	// OutputBytes is that of jsapi.StreamNotes. Only info has it.
	OutputBytes uint64 `json:"output_bytes,omitempty"`
	// Quota is that of jsapi.StreamNotes. Only info has it.
	Quota *jsapi.QuotaUsage `json:"quota,omitempty"`
	// TenantMaxJobs is the default limit on the stored jobs of a tenant. Only info has it.
	TenantMaxJobs int `json:"tenant_max_jobs,omitempty"`
	// Removals are the newest purges and cancels that keep jobs. Only info has them.
	Removals []jsapi.JobRemoval `json:"removals,omitempty"`
	// TaskLimits are the limits of the queue's tasks. Only info has them.
	TaskLimits []jsapi.LimitInfo `json:"task_limits,omitempty"`
	// Warnings are those of the history and of all consumers, and in info also those of the queue.
	Warnings []string `json:"warnings,omitempty"`

	Config        *jsapi.StreamConfig   `json:"config,omitempty"`
	Consumers     []*jsapi.ConsumerInfo `json:"consumers,omitempty"`
	HistoryConfig *jsapi.StreamConfig   `json:"history_config,omitempty"`

	historyWarnings []string
}

// summarize asks for the consumers of a queue. letters and history are its paired streams, or nil.
func (c *client) summarize(ctx context.Context, queue, letters, history *jsapi.StreamInfo) (*summary, error) {
	consumers, err := c.consumers(ctx, queue.Config.Name)
	s := &summary{
		Name: queue.Config.Name, Subjects: queue.Config.Subjects, Stored: queue.State.Msgs, Bytes: queue.State.Bytes,
		Config: &queue.Config, Consumers: consumers,
	}
	if letters != nil {
		s.DeadLetter, s.DeadLetters = letters.Config.Name, letters.State.Msgs
	}
	if history != nil {
		s.History, s.HistoryRecords, s.HistoryConfig = history.Config.Name, history.State.Msgs, &history.Config
		s.historyWarnings = orZero(history.Holdfast).Warnings
		s.Warnings = slices.Clone(s.historyWarnings)
	}
	for _, consumer := range consumers {
		s.OldestReadyWait = max(s.OldestReadyWait, readyWait(consumer))
		if consumer.Paused {
			s.Paused = append(s.Paused, consumer.Name)
		}
		if consumer.Holds != nil {
			s.Held = append(s.Held, consumer.Name)
		}
		if consumer.NoWorker() {
			s.NoWorker = append(s.NoWorker, consumer.Name)
		}
		s.Warnings = append(s.Warnings, warnings(consumer)...)
		n := orZero(consumer.Holdfast)
		s.Jobs = jsapi.JobCounts{
			Blocked: s.Jobs.Blocked + n.Blocked, Delayed: s.Jobs.Delayed + n.Delayed, Ready: s.Jobs.Ready + n.Ready,
			Running: s.Jobs.Running + n.Running, Dead: s.Jobs.Dead + n.Dead, Waiting: s.Jobs.Waiting + n.Waiting,
			DeadWaitingFor: cmp.Or(s.Jobs.DeadWaitingFor, n.DeadWaitingFor),
		}
	}
	if jsapi.IsCode(err, jsapi.CodeClusterNotAvail) && strings.Contains(err.Error(), " is quarantined ") {
		s.Quarantined = true
		return s, nil // so that a list still shows the other queues
	}
	return s, err
}

// readyWait returns how long the oldest ready job of a consumer has waited, or 0.
func readyWait(consumer *jsapi.ConsumerInfo) time.Duration {
	if consumer.ReadySince.IsZero() {
		return 0
	}
	return max(consumer.TimeStamp.Sub(consumer.ReadySince), time.Nanosecond)
}

// Run lists the job queues of the account, and the dead-letter and history streams that no queue uses.
func (l *lsCmd) Run(p *natsclient.Process) error {
	return run(p, &l.Client, func(ctx context.Context, c *client) error {
		streams, err := c.streams(ctx)
		if err != nil {
			return err
		}
		queues, err := c.summaries(ctx, streams)
		if err != nil {
			return err
		}
		if err := c.Print(queues, func(w io.Writer) { c.describeList(w, queues) }); err != nil {
			return err
		}
		notes := c.Stdout
		if c.Flags.JSON {
			notes = c.Stderr
		}
		for _, s := range orphans(streams) {
			line(notes, "\nNo queue uses %s, which holds %s of %s.", s.Config.Name, contents(s), owner(&s.Config))
			if s.Config.DeadLetterFor() != "" {
				line(notes, "  Read it with:   %s", c.CommandLine("holdfast", "queue", "dead", s.Config.Name))
			}
			line(notes, "  Delete it with: %s", c.CommandLine("holdfast", "queue", "rm", s.Config.Name))
		}
		return nil
	})
}

func (c *client) describeList(w io.Writer, queues []*summary) {
	if len(queues) == 0 {
		line(w, "There are no job queues. Create one with: %s", c.CommandLine("holdfast", "queue", "add", "EMAILS"))
		if c.Conn.Session().AuthRequired() {
			line(w, `Each account has its own queues. After a change of the accounts, `+
				`"holdfast cluster status" names the unreachable ones.`)
		}
		return
	}
	line(w, "QUEUE\tSTORED\tREADY\tDELAYED\tBLOCKED\tRUNNING\tDEAD\tSUBJECTS\tOLDEST READY\tHISTORY\tWAITING")
	for _, q := range queues {
		subjects := strings.Join(q.Subjects, ", ")
		if len(q.Paused) > 0 {
			subjects += "  (paused: " + strings.Join(q.Paused, ", ") + ")"
		}
		if len(q.Held) > 0 {
			subjects += "  (holds: " + strings.Join(q.Held, ", ") + ")"
		}
		if len(q.NoWorker) > 0 {
			subjects += "  (no worker: " + strings.Join(q.NoWorker, ", ") + ")"
		}
		if q.Quarantined {
			subjects += "  (quarantined)"
		}
		waited, history := "-", "-"
		if q.OldestReadyWait > 0 {
			waited = natsclient.RoughDuration(q.OldestReadyWait)
		}
		if q.History != "" {
			history = strconv.FormatUint(q.HistoryRecords, 10)
		}
		line(w, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\t%s\t%s\t%d", q.Name, q.Stored, q.Jobs.Ready, q.Jobs.Delayed,
			q.Jobs.Blocked, q.Jobs.Running, q.Jobs.Dead+q.DeadLetters, subjects, waited, history, q.Jobs.Waiting)
	}
}

func (c *client) summaries(ctx context.Context, streams []*jsapi.StreamInfo) ([]*summary, error) {
	type pair struct{ queue, stream string }
	letters, histories := make(map[pair]*jsapi.StreamInfo), make(map[pair]*jsapi.StreamInfo)
	for _, s := range streams {
		letters[pair{s.Config.DeadLetterFor(), s.Config.Name}] = s
		histories[pair{s.Config.HistoryFor(), s.Config.Name}] = s
	}
	queues := []*summary{}
	for _, s := range streams {
		if !s.Config.IsJobQueue() {
			continue
		}
		q, err := c.summarize(ctx, s, letters[pair{s.Config.Name, s.Config.JobQueue().DeadLetter}],
			histories[pair{s.Config.Name, s.Config.History()}])
		if jsapi.IsCode(err, jsapi.CodeStreamNotFound) { // deleted since it was listed
			continue
		}
		if err != nil {
			return nil, err
		}
		q.Config, q.Consumers, q.HistoryConfig = nil, nil, nil
		queues = append(queues, q)
	}
	return queues, nil
}

// Run shows one queue, or the features that a plain stream lacks.
func (i *infoCmd) Run(p *natsclient.Process) error {
	return run(p, &i.Client, func(ctx context.Context, c *client) error {
		queue, err := c.Queue(ctx, i.Name)
		if queue != nil && !queue.Config.IsJobQueue() && owner(&queue.Config) == "" {
			return c.printPlainStream(queue)
		}
		if err != nil {
			return err
		}
		letters, err := c.Companion(ctx, &queue.Config, jobclient.DeadLetters)
		if err != nil {
			return err
		}
		history, err := c.Companion(ctx, &queue.Config, jobclient.History)
		if err != nil {
			return err
		}
		s, err := c.summarize(ctx, queue, letters, history)
		if err != nil {
			return err
		}
		notes := orZero(queue.Holdfast)
		s.RejectedPublishes, s.LastRejection = notes.RejectedPublishes, notes.LastRejection
		s.Quota, s.OutputBytes = notes.Quota, notes.OutputBytes
		s.TenantMaxJobs = c.tenantMaxJobs(ctx, s)
		s.Removals, s.TaskLimits = c.keptRemovals(ctx, s.Name), c.taskLimits(ctx, s.Name)
		notes.Warnings = append(notes.Warnings, c.LimitWarnings(ctx, s.Name, s.TaskLimits)...)
		s.Warnings = append(s.Warnings, notes.Warnings...)
		return c.Print(s, func(w io.Writer) {
			s.describe(w)
			if s.OutputBytes > 0 {
				line(w, "Output of jobs\t%s", humanize.IBytes(s.OutputBytes))
			}
			describeQuota(w, &notes)
			describeRemovals(w, s.Removals)
			c.describeTaskLimits(w, s)
			if last := s.LastRejection; last != nil {
				line(w, "Rejected publishes\t%d; the last %s", s.RejectedPublishes, describeRejection(last, queue.TimeStamp))
			}
			c.describeConsumers(w, s)
		})
	})
}

// tenantMaxJobs returns 0 also if the user's permissions hide the setting.
func (c *client) tenantMaxJobs(ctx context.Context, s *summary) (maxJobs int) {
	_ = c.IfPermitted(ctx, func(ctx context.Context) error {
		list, err := c.Jobs.ListTenants(ctx, s.Name, "", 1)
		if err == nil {
			maxJobs = list.Defaults.MaxJobs
		}
		return err
	})
	return maxJobs
}

func (c *client) describeConsumers(w io.Writer, s *summary) {
	for _, consumer := range s.Consumers {
		describeConsumer(w, consumer)
	}
	if len(s.Consumers) == 0 && !s.Quarantined {
		line(w, "\nThe queue has no consumer. Create one with: %s", c.CommandLine("holdfast", "queue", "add", s.Name))
	}
}

// describeQuota also prints the queue's warnings, which concern its quota and its limits.
func describeQuota(w io.Writer, notes *jsapi.StreamNotes) {
	if q := notes.Quota; q != nil {
		line(w, "Quota\t%s of %s used (%s)", humanize.IBytes(uint64(q.Used)), humanize.IBytes(uint64(q.Limit)), q.Setting)
	}
	for _, warning := range notes.Warnings {
		line(w, "Warning\t%s", warning)
	}
}

func (s *summary) describe(w io.Writer) {
	cfg, settings := s.Config, s.Config.JobQueue()
	line(w, "Queue\t%s", s.Name)
	line(w, "Subjects\t%s", strings.Join(s.Subjects, ", "))
	line(w, "Stored\t%s, %s", count(s.Stored, "message"), humanize.IBytes(s.Bytes))
	line(w, "Limits\tmessages %s, bytes %s, discard %s", limit(cfg.MaxMsgs), sizeLimit(cfg.MaxBytes), cfg.Discard)
	if s.TenantMaxJobs > 0 {
		line(w, "Tenant max jobs\t%d", s.TenantMaxJobs)
	}
	if cfg.MaxAge > 0 {
		line(w, "Max age\t%s", natsclient.Duration(cfg.MaxAge))
	}
	if settings.KeyFromSubject {
		line(w, "Key\tthe subject")
	}
	if settings.KeyPriority {
		line(w, "Key priority\tthe first job of a key runs at the highest priority that waits behind it")
	}
	if settings.TenantToken > 0 {
		line(w, "Tenant\tsubject token %d", settings.TenantToken)
	}
	if settings.MaxPriority < jsapi.MaxJobPriority {
		line(w, "Max priority\t%d", settings.MaxPriority)
	}
	if cfg.KeepRemoved() != jsapi.DefaultKeepRemoved {
		line(w, "Removed jobs\tkept for %s", natsclient.Duration(cfg.KeepRemoved()))
	}
	if keep, most := cfg.BatchLimits(); keep != jsapi.DefaultBatchKeep || most != jsapi.DefaultMaxBatches {
		line(w, "Batches\tat most %d, kept for %s", most, natsclient.Duration(keep))
	}
	if !hasLargeResults(cfg) {
		line(w, "Large results\toff; a task's result may have 64 KiB")
	}
	if cfg.AllowSchedules {
		line(w, "Schedules\tallowed; \"holdfast queue schedules\" lists them")
	}
	if cfg.AllowAtomic {
		line(w, "Atomic publish\tallowed")
	}
	s.describeCompanions(w)
}

func (s *summary) describeCompanions(w io.Writer) {
	cfg := s.Config
	if s.DeadLetter == "" {
		line(w, "Dead letters\t%s", unpaired(cfg))
	} else {
		line(w, "Dead letters\t%d in %s", s.DeadLetters, s.DeadLetter)
	}
	switch {
	case s.History != "":
		line(w, "History\t%s in %s, %s", count(s.HistoryRecords, "record"), s.History, retention(s.HistoryConfig))
		for _, warning := range s.historyWarnings {
			line(w, "Warning\t%s", warning)
		}
	case cfg.History() != "":
		line(w, "History\tstream %s is missing, so records are dropped; \"holdfast queue edit --history\" creates it",
			cfg.History())
	default:
		line(w, "History\tnone; \"holdfast queue edit --history\" adds one")
	}
}

// unpaired explains why a queue has no dead-letter stream.
func unpaired(queue *jsapi.StreamConfig) string {
	if name := queue.JobQueue().DeadLetter; name != "" {
		return fmt.Sprintf("stream %q is missing, or lacks the metadata %s=%s", name, jsapi.MetaDeadLetterFor, queue.Name)
	}
	return "the queue's metadata " + jsapi.MetaDeadLetter + " is not set"
}

func describeConsumer(w io.Writer, info *jsapi.ConsumerInfo) {
	cfg, n := orZero(info.Config), orZero(info.Holdfast)
	settings := cfg.JobConsumer()
	line(w, "\nConsumer\t%s", info.Name)
	if filters := cfg.Filters(); len(filters) > 0 {
		line(w, "Subjects\t%s", strings.Join(filters, ", "))
	}
	line(w, "Jobs\t%d ready, %d delayed, %d blocked, %d running", n.Ready, n.Delayed, n.Blocked, n.Running)
	if n.Waiting > 0 {
		line(w, "Waiting\t%s for batches; \"holdfast job ls %s --state waiting\" lists them",
			count(n.Waiting, "job"), info.Stream)
	}
	if wait := readyWait(info); wait > 0 {
		line(w, "Oldest ready\thas waited %s", natsclient.RoughDuration(wait))
	}
	if n.Dead > 0 {
		line(w, "Dead\t%d still in the queue: %s", n.Dead, cmp.Or(n.DeadWaitingFor, "being moved"))
	}
	if info.Paused {
		line(w, "Paused\t%s", pauseLength(info.PauseRemaining))
	}
	describeHolds(w, info)
	if info.NoWorker() {
		line(w, "No worker\tjobs are ready, but no worker is running one or asking for one")
	}
	line(w, "Waiting pulls\t%d of at most %d", info.NumWaiting, cfg.MaxWaiting)
	line(w, "Attempts\t%s, ack wait %s, retry waits from %s to %s",
		limit(cfg.MaxDeliver), natsclient.Duration(cfg.AckWait),
		natsclient.Duration(settings.RetryBase), natsclient.Duration(settings.RetryMax))
	line(w, "On failure\t%s", describeRetries(&cfg))
	line(w, "Limits\trunning %s, per tenant %s, rate %s",
		limit(cfg.MaxAckPending), limit(settings.TenantMaxRunning), rate(settings.RateCount, settings.RatePeriod))
	if settings.TenantRateCount > 0 {
		line(w, "Tenant rate\t%s", rate(settings.TenantRateCount, settings.TenantRatePeriod))
	}
	burst, tenantBurst := cfg.JobBursts()
	if burst > 1 {
		line(w, "Burst\t%d", burst)
	}
	if tenantBurst > 1 {
		line(w, "Tenant burst\t%d", tenantBurst)
	}
	if hasASCIIHeaders(&cfg) {
		line(w, "Headers\tdelivered as ASCII")
	}
	for _, warning := range warnings(info) {
		line(w, "Warning\t%s", warning)
	}
}

// warnings returns the server's warnings about a consumer, and one for each limit that keeps workers idle.
func warnings(info *jsapi.ConsumerInfo) []string {
	cfg, n := orZero(info.Config), orZero(info.Holdfast)
	all := slices.Clone(n.Warnings)
	if cfg.MaxWaiting > 0 && info.NumWaiting >= cfg.MaxWaiting {
		all = append(all, `No more workers can wait for a job; raise the limit with "holdfast queue edit --max-waiting".`)
	}
	if cfg.MaxAckPending > 0 && info.NumAckPending >= cfg.MaxAckPending && n.Ready > 0 && info.NumWaiting > 0 {
		all = append(all, "Jobs are ready and workers are waiting, but the limit of running jobs is reached; "+
			`"holdfast queue edit --max-running" raises it.`)
	}
	return all
}
