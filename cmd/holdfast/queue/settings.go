package queue

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// unlimited is how flags and output spell the absence of a limit.
const unlimited = "unlimited"

// apply returns a copy of a queue's configuration with the flags that were given.
func (s *queueSettings) apply(old *jsapi.StreamConfig) *jsapi.StreamConfig {
	cfg := s.applyToDeadLetters(old)
	cfg.Metadata = maps.Clone(old.Metadata)
	if len(s.Subjects) > 0 {
		cfg.Subjects = s.Subjects
	}
	if s.DeadLetter != "" {
		cfg.Metadata[jsapi.MetaDeadLetter] = s.DeadLetter
	}
	if s.MaxMsgs != nil {
		cfg.MaxMsgs = int64(*s.MaxMsgs)
	}
	cfg.AllowSchedules = cfg.AllowSchedules || s.Schedules
	cfg.AllowAtomic = cfg.AllowAtomic || s.Atomic
	setNumber(cfg.Metadata, jsapi.MetaMaxPriority, s.MaxPriority)
	setNumber(cfg.Metadata, jsapi.MetaMaxBatches, s.MaxBatches)
	if s.KeyPriority != nil {
		cfg.Metadata[jsapi.MetaKeyPriority] = "true"
	}
	if s.LargeResults != nil {
		cfg.Metadata[jsapi.MetaLargeResults] = "true"
	}
	if s.KeepRemoved != nil {
		cfg.Metadata[jsapi.MetaKeepRemoved] = s.KeepRemoved.String()
	}
	if s.BatchKeep != nil {
		cfg.Metadata[jsapi.MetaBatchKeep] = s.BatchKeep.String()
	}
	return cfg
}

func (s *queueSettings) applyToDeadLetters(old *jsapi.StreamConfig) *jsapi.StreamConfig {
	cfg := *old
	if s.MaxBytes != nil {
		cfg.MaxBytes = int64(*s.MaxBytes)
	}
	return &cfg
}

// newDeadLetters returns the configuration of the dead-letter stream that a queue names.
func (s *queueSettings) newDeadLetters(queue *jsapi.StreamConfig) *jsapi.StreamConfig {
	cfg := jsapi.DefaultJobQueue(queue.Name).DeadLetters
	cfg.Name = queue.JobQueue().DeadLetter
	return s.applyToDeadLetters(cfg)
}

// apply returns a copy of a consumer's configuration with the flags that were given.
func (s *consumerSettings) apply(old *jsapi.ConsumerConfig) *jsapi.ConsumerConfig {
	cfg := old.Clone()
	if cfg.Metadata == nil {
		cfg.Metadata = make(map[string]string)
	}
	cfg.MaxDeliver = cmp.Or(orZero(s.MaxDeliver), cfg.MaxDeliver)
	cfg.AckWait = cmp.Or(orZero(s.AckWait), cfg.AckWait)
	cfg.MaxAckPending = cmp.Or(orZero(s.MaxAckPending), cfg.MaxAckPending)
	cfg.MaxWaiting = cmp.Or(orZero(s.MaxWaiting), cfg.MaxWaiting)
	for key, d := range map[string]*time.Duration{jsapi.MetaRetryBase: s.RetryBase, jsapi.MetaRetryMax: s.RetryMax} {
		if d != nil {
			cfg.Metadata[key] = d.String()
		}
	}
	for key, value := range map[string]string{jsapi.MetaRate: s.Rate, jsapi.MetaTenantRate: s.TenantRate} {
		if value == unlimited {
			delete(cfg.Metadata, key)
		} else if value != "" {
			cfg.Metadata[key] = value
		}
	}
	setBurst(cfg.Metadata, jsapi.MetaBurst, s.Burst)
	setBurst(cfg.Metadata, jsapi.MetaTenantBurst, s.TenantBurst)
	if orZero(s.ASCIIHeaders) {
		cfg.Metadata[jsapi.MetaASCIIHeaders] = "true"
	} else if s.ASCIIHeaders != nil {
		delete(cfg.Metadata, jsapi.MetaASCIIHeaders)
	}
	if s.RetryFor != nil {
		cfg.MaxDeliver = attemptsFor(cfg.JobConsumer(), *s.RetryFor)
	}
	if orZero(s.TenantMaxRunning) < 0 {
		delete(cfg.Metadata, jsapi.MetaTenantMaxRunning)
	} else {
		setNumber(cfg.Metadata, jsapi.MetaTenantMaxRunning, s.TenantMaxRunning)
	}
	return cfg
}

func setNumber(metadata map[string]string, key string, n *int) {
	if n != nil {
		metadata[key] = strconv.Itoa(*n)
	}
}

// setBurst leaves the default out, which needs no rate.
func setBurst(metadata map[string]string, key string, burst *int) {
	setNumber(metadata, key, burst)
	if orZero(burst) == 1 {
		delete(metadata, key)
	}
}

// checkApplied rejects the flags that have no effect on a consumer to which they have been applied.
func (s *consumerSettings) checkApplied(cfg *jsapi.ConsumerConfig) error {
	switch {
	case orZero(s.Burst) > 1 && cfg.Metadata[jsapi.MetaRate] == "":
		return errors.New("--burst needs a rate; also give --rate, such as 100/1h")
	case orZero(s.TenantBurst) > 1 && cfg.Metadata[jsapi.MetaTenantRate] == "":
		return errors.New("--tenant-burst needs a rate per tenant; also give --tenant-rate, such as 100/1h")
	}
	return s.checkRetryFor(cfg)
}

// change is a setting that differs between two configurations. Its values are as the flag takes them.
type change struct {
	Flag string `json:"flag"`
	From string `json:"from"`
	To   string `json:"to"`
}

func differences(all []change) []change {
	return slices.DeleteFunc(all, func(c change) bool { return c.From == c.To })
}

func queueChanges(from, to *jsapi.StreamConfig) []change {
	sorted := func(subjects []string) string { return strings.Join(slices.Sorted(slices.Values(subjects)), ",") }
	a, b := from.JobQueue(), to.JobQueue()
	oldKeep, oldMax := from.BatchLimits()
	newKeep, newMax := to.BatchLimits()
	return differences([]change{
		{"--subjects", sorted(from.Subjects), sorted(to.Subjects)},
		{"--dead-letter", cmp.Or(a.DeadLetter, "unset"), cmp.Or(b.DeadLetter, "unset")},
		{"--history-stream", cmp.Or(from.History(), "unset"), cmp.Or(to.History(), "unset")},
		{"--max-msgs", limit(from.MaxMsgs), limit(to.MaxMsgs)},
		{"--max-bytes", exactSize(from.MaxBytes), exactSize(to.MaxBytes)},
		{"--max-priority", strconv.Itoa(a.MaxPriority), strconv.Itoa(b.MaxPriority)},
		{"--key-priority", strconv.FormatBool(a.KeyPriority), strconv.FormatBool(b.KeyPriority)},
		{"--large-results", strconv.FormatBool(hasLargeResults(from)), strconv.FormatBool(hasLargeResults(to))},
		{"--schedules", strconv.FormatBool(from.AllowSchedules), strconv.FormatBool(to.AllowSchedules)},
		{"--atomic", strconv.FormatBool(from.AllowAtomic), strconv.FormatBool(to.AllowAtomic)},
		{"--batch-keep", natsclient.Duration(oldKeep), natsclient.Duration(newKeep)},
		{"--keep-removed", natsclient.Duration(from.KeepRemoved()), natsclient.Duration(to.KeepRemoved())},
		{"--max-batches", strconv.Itoa(oldMax), strconv.Itoa(newMax)},
	})
}

func consumerChanges(from, to *jsapi.ConsumerConfig) []change {
	a, b := from.JobConsumer(), to.JobConsumer()
	oldBurst, oldTenantBurst := from.JobBursts()
	newBurst, newTenantBurst := to.JobBursts()
	return differences([]change{
		{"--max-deliver", limit(from.MaxDeliver), limit(to.MaxDeliver)},
		{"--ack-wait", natsclient.Duration(from.AckWait), natsclient.Duration(to.AckWait)},
		{"--retry-max", natsclient.Duration(a.RetryMax), natsclient.Duration(b.RetryMax)},
		{"--retry-base", natsclient.Duration(a.RetryBase), natsclient.Duration(b.RetryBase)},
		{"--max-ack-pending", limit(from.MaxAckPending), limit(to.MaxAckPending)},
		{"--max-waiting", limit(from.MaxWaiting), limit(to.MaxWaiting)},
		{"--tenant-max-running", limit(a.TenantMaxRunning), limit(b.TenantMaxRunning)},
		{"--rate", rate(a.RateCount, a.RatePeriod), rate(b.RateCount, b.RatePeriod)},
		{"--tenant-rate", rate(a.TenantRateCount, a.TenantRatePeriod), rate(b.TenantRateCount, b.TenantRatePeriod)},
		{"--burst", strconv.Itoa(oldBurst), strconv.Itoa(newBurst)},
		{"--tenant-burst", strconv.Itoa(oldTenantBurst), strconv.Itoa(newTenantBurst)},
		{"--ascii-headers", strconv.FormatBool(hasASCIIHeaders(from)), strconv.FormatBool(hasASCIIHeaders(to))},
	})
}

func hasASCIIHeaders(cfg *jsapi.ConsumerConfig) bool {
	return cfg.Metadata[jsapi.MetaASCIIHeaders] == "true"
}

// words returns the arguments that make the change.
func (c change) words() []string {
	if c.Flag == "--ascii-headers" {
		return []string{c.Flag + "=" + c.To}
	}
	if c.To == "true" && slices.Contains([]string{"--schedules", "--atomic", "--key-priority", "--large-results"}, c.Flag) {
		return []string{c.Flag}
	}
	return []string{c.Flag, c.To}
}

// checkConfigs validates a queue and a consumer, which may be nil, as the server will. It returns the consumer in its
// stored form.
func checkConfigs(queue *jsapi.StreamConfig, consumer *jsapi.ConsumerConfig) (*jsapi.ConsumerConfig, error) {
	checked, bad := jsapi.CheckStreamConfig(queue, &jsapi.StreamEnv{StoredMetadata: queue.Metadata})
	if bad == nil && consumer != nil {
		var stored *jsapi.ConsumerConfig
		env := &jsapi.ConsumerEnv{Stream: checked, StoredMetadata: consumer.Metadata}
		stored, bad = jsapi.CheckConsumerConfig(consumer, env)
		if bad == nil {
			consumer = consumer.Clone()
			consumer.Metadata = stored.Metadata
		}
	}
	if bad != nil {
		return nil, errors.New(natsclient.Printable(bad.Description))
	}
	return consumer, nil
}

func hasLargeResults(queue *jsapi.StreamConfig) bool {
	return queue.ResultLimit() > jsapi.MaxJobResult
}
