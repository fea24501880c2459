package jsapi

import (
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// withMetadata adds entries of the form key=value to a copy of metadata.
func withMetadata(metadata map[string]string, entries ...string) map[string]string {
	out := make(map[string]string)
	maps.Copy(out, metadata)
	for _, entry := range entries {
		key, value, _ := strings.Cut(entry, "=")
		out[key] = value
	}
	return out
}

func jobQueueConfig(entries ...string) *StreamConfig {
	return &StreamConfig{
		Name: "Q", Retention: WorkQueuePolicy, Replicas: 1,
		Metadata: withMetadata(map[string]string{MetaJobs: "true"}, entries...),
	}
}

func deadLetterConfig() *StreamConfig {
	return &StreamConfig{Name: "D", Metadata: map[string]string{MetaDeadLetterFor: "Q"}}
}

func wantInvalidConfig(t *testing.T, name string, err *Error, texts ...string) {
	t.Helper()
	if err == nil || err.ErrCode != CodeStreamInvalidConfig {
		t.Errorf("%s: got %v, want 10052", name, err)
		return
	}
	for _, text := range texts {
		if !strings.Contains(err.Description, text) {
			t.Errorf("%s: %q does not say %q", name, err.Description, text)
		}
	}
}

func TestJobQueueSettingsAreReadInAnyCase(t *testing.T) {
	t.Parallel()
	given := &StreamConfig{Name: "Q", Retention: WorkQueuePolicy, Metadata: withMetadata(nil,
		"Holdfast.Jobs=TRUE", "HOLDFAST.KEY_FROM=Subject", "holdfast.tenant_token=16", "holdfast.max_priority=4",
		"Holdfast.Dead_Letter=Q_Dead")}
	cfg, err := CheckStreamConfig(given, &StreamEnv{})
	if err != nil {
		t.Fatal(err)
	}
	want := &JobQueue{KeyFromSubject: true, TenantToken: 16, MaxPriority: 4, DeadLetter: "Q_Dead"}
	if diff := cmp.Diff(want, cfg.JobQueue()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if levels, err := StreamAckLevels(cfg); err != nil || !levels.QuorumOnly {
		t.Errorf("ack levels: %+v, %v", levels, err)
	}
	if again, err := CheckStreamUpdate(cfg, given, &StreamEnv{}); err != nil || !StreamConfigEqual(again, cfg) {
		t.Errorf("the same request as an update: %+v, %v", again, err)
	}
	if got := jobQueueConfig().JobQueue(); *got != (JobQueue{MaxPriority: 9}) {
		t.Errorf("defaults: %+v", got)
	}
}

func TestBadJobQueueMetadataIsRejectedByName(t *testing.T) {
	t.Parallel()
	for entry, accepted := range map[string]string{
		"holdfast.jobs=false": `"true"`, "holdfast.jobs=": `"true"`, "holdfast.key_from=header": `"subject"`,
		"holdfast.tenant_token=0": "1 to 16", "holdfast.tenant_token=17": "1 to 16", "holdfast.tenant_token=+1": "1 to 16",
		"holdfast.max_priority=3": "4 to 9", "holdfast.max_priority=10": "4 to 9", "holdfast.max_priority=high": "4 to 9",
		"holdfast.dead_letter=": "name of a stream", "holdfast.dead_letter=a.b": "name of a stream",
		"holdfast.dead_letter=" + strings.Repeat("x", 256): "name of a stream", "holdfast.dead_letter=Q": "another stream",
		"holdfast.dead_letter_for=R": "can not be a dead-letter stream", "holdfast.rate=1/1s": "on a consumer",
		"holdfast.job=true": "known are", "holdfast.ack=leader": "job queue, accepted is quorum",
	} {
		key, _, _ := strings.Cut(entry, "=")
		_, err := CheckStreamConfig(jobQueueConfig(entry), &StreamEnv{})
		wantInvalidConfig(t, entry, err, key, accepted)
	}
	_, err := CheckStreamConfig(jobQueueConfig("holdfast.dead_letter=A", "Holdfast.dead_letter=B"), &StreamEnv{})
	wantInvalidConfig(t, "two spellings", err, MetaDeadLetter, "another case")
	for _, entry := range []string{
		"holdfast.key_from=subject", "holdfast.tenant_token=1", "holdfast.max_priority=5", "holdfast.dead_letter=D",
	} {
		_, err := CheckStreamConfig(&StreamConfig{Name: "S", Metadata: withMetadata(nil, entry)}, &StreamEnv{})
		wantInvalidConfig(t, entry, err, "only on a job queue")
	}
}

func TestJobQueuesAndDeadLetterStreamsRejectWhatTheyCannotHonor(t *testing.T) {
	t.Parallel()
	for text, tc := range map[string]struct {
		change      func(*StreamConfig)
		queue, dead bool // rejected
	}{
		"needs retention":           {func(c *StreamConfig) { c.Retention = InterestPolicy }, true, true},
		"needs retention workqueue": {func(c *StreamConfig) { c.Retention = LimitsPolicy }, true, false},
		"work-queue retention":      {func(c *StreamConfig) { c.Retention = WorkQueuePolicy }, false, false},
		"mirror":                    {func(c *StreamConfig) { c.Mirror = &StreamSource{Name: "M"} }, true, true},
		"sources":                   {func(c *StreamConfig) { c.Sources = []*StreamSource{{Name: "M"}} }, true, true},
		"allow_msg_counter":         {func(c *StreamConfig) { c.AllowMsgCounter = true }, true, true},
		"subject_delete_marker_ttl": {func(c *StreamConfig) { c.DeleteMarkerTTL = time.Second }, true, true},
		"max_msg_size":              {func(c *StreamConfig) { c.MaxMsgSize = 1 }, false, true},
		"max_msgs_per_subject":      {func(c *StreamConfig) { c.MaxMsgsPer = 1 }, false, true},
		"allow_msg_ttl":             {func(c *StreamConfig) { c.AllowMsgTTL = true }, false, true},
		"allow_msg_schedules":       {func(c *StreamConfig) { c.AllowSchedules, c.Discard = true, DiscardNew }, false, true},
		"subject_transform":         {func(c *StreamConfig) { c.SubjectTransform = &SubjectTransform{"Q", "t"} }, false, true},
		"republish":                 {func(c *StreamConfig) { c.RePublish = &RePublish{Source: "Q", Destination: "r"} }, false, true},
	} {
		for cfg, rejected := range map[*StreamConfig]bool{jobQueueConfig(): tc.queue, deadLetterConfig(): tc.dead} {
			tc.change(cfg)
			if _, err := CheckStreamConfig(cfg, &StreamEnv{}); rejected {
				wantInvalidConfig(t, cfg.Name+": "+text, err, text)
			} else if err != nil {
				t.Errorf("%s: %s: %v", cfg.Name, text, err)
			}
		}
	}
	own := deadLetterConfig()
	own.Name = "Q"
	_, err := CheckStreamConfig(own, &StreamEnv{})
	wantInvalidConfig(t, "its own queue", err, "not itself")
}

func TestUpdatesKeepTheFixedJobKeys(t *testing.T) {
	t.Parallel()
	plain, otherQueue := &StreamConfig{Name: "Q", Retention: WorkQueuePolicy}, deadLetterConfig()
	otherQueue.Metadata[MetaDeadLetterFor] = "R"
	for _, tc := range []struct {
		key  string // "" if the update is valid
		a, b *StreamConfig
	}{
		{MetaJobs, plain, jobQueueConfig()},
		{MetaKeyFrom, jobQueueConfig(), jobQueueConfig("holdfast.key_from=subject")},
		{MetaTenantToken, jobQueueConfig(), jobQueueConfig("holdfast.tenant_token=1")},
		{MetaTenantToken, jobQueueConfig("holdfast.tenant_token=2"), jobQueueConfig("holdfast.tenant_token=1")},
		{MetaDeadLetterFor, &StreamConfig{Name: "D"}, deadLetterConfig()},
		{MetaDeadLetterFor, otherQueue, deadLetterConfig()},
		{"", jobQueueConfig(), jobQueueConfig("holdfast.max_priority=5", "holdfast.dead_letter=D")},
	} {
		for from, to := range map[*StreamConfig]*StreamConfig{tc.a: tc.b, tc.b: tc.a} {
			old, err := CheckStreamConfig(from, &StreamEnv{})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := CheckStreamUpdate(old, to, &StreamEnv{}); tc.key != "" {
				wantInvalidConfig(t, tc.key, err, tc.key)
			} else if err != nil {
				t.Error(err)
			}
		}
	}
}

// Version 0.1.0 rejected unknown holdfast.* keys only in lower case.
func TestJobKeysStoredByTheFirstReleaseStayWithoutEffect(t *testing.T) {
	t.Parallel()
	old, err := CheckStreamConfig(&StreamConfig{Name: "S", Retention: WorkQueuePolicy}, &StreamEnv{})
	if err != nil {
		t.Fatal(err)
	}
	old.Metadata = withMetadata(old.Metadata, "Holdfast.jobs=true", "HOLDFAST.DEAD_LETTER_FOR=Q", "Holdfast.rate=x")
	updated, err := CheckStreamUpdate(old, old, &StreamEnv{})
	if err != nil || !StreamConfigEqual(updated, old) || updated.JobQueue() != nil || updated.DeadLetterFor() != "" {
		t.Fatalf("updated: %+v, %v", updated, err)
	}
	if levels, err := StreamAckLevels(old); err != nil || levels != (AckLevels{Default: LevelQuorum, Floor: LevelNone}) {
		t.Errorf("ack levels: %+v, %v", levels, err)
	}
	consumer := &ConsumerConfig{AckPolicy: AckExplicit, Metadata: withMetadata(nil, "Holdfast.rate=1/1s")}
	got, err := CheckConsumerConfig(consumer, &ConsumerEnv{Stream: old, StoredMetadata: consumer.Metadata})
	if err != nil || got.JobConsumer().RateCount != 0 {
		t.Errorf("consumer: %+v, %v", got, err)
	}
}

func jobConsumerConfig(entries ...string) *ConsumerConfig {
	return &ConsumerConfig{Durable: "w", AckPolicy: AckExplicit, Metadata: withMetadata(nil, entries...)}
}

func TestJobConsumerSettings(t *testing.T) {
	t.Parallel()
	for entries, want := range map[string]JobConsumer{
		"":                         {RetryBase: time.Second, RetryMax: time.Hour},
		"holdfast.retry_max=100ms": {RetryBase: 100 * time.Millisecond, RetryMax: 100 * time.Millisecond},
		"Holdfast.Retry_Base=0s holdfast.retry_max=8784h holdfast.tenant_max_running=1000000 HOLDFAST.RATE=1000000/24h": {
			RetryMax: MaxJobDelay, TenantMaxRunning: 1000000, RateCount: 1000000, RatePeriod: 24 * time.Hour,
		},
	} {
		cfg, err := CheckConsumerConfig(jobConsumerConfig(strings.Fields(entries)...), &ConsumerEnv{Stream: jobQueueConfig()})
		if err != nil || cfg.JobConsumer() != want {
			t.Errorf("%s: %+v, %v; want %+v", entries, cfg, err, want)
		}
	}
}

func TestBadJobConsumersAreRejectedByName(t *testing.T) {
	t.Parallel()
	env := &ConsumerEnv{Stream: jobQueueConfig()}
	for entry, accepted := range map[string]string{
		"holdfast.retry_base=-1s": "0s to 8784h", "holdfast.retry_base=5x": "such as 90s", "holdfast.retry_base=2h": "1h0m0s",
		"holdfast.retry_max=8785h": "0s to 8784h", "holdfast.retry_max=": "0s to 8784h",
		"holdfast.tenant_max_running=0": "1 to 1000000", "holdfast.tenant_max_running=1000001": "1 to 1000000",
		"holdfast.rate=100": "100/1s", "holdfast.rate=100/x": "100/1s", "holdfast.rate=0/1s": "100/1s",
		"holdfast.rate=1000001/1s": "100/1s", "holdfast.rate=1/999ms": "1s to 24h", "holdfast.rate=1/25h": "1s to 24h",
		"holdfast.retries=3": MetaRetryBase, "holdfast.dead_letter=D": "only on a stream",
	} {
		key, _, _ := strings.Cut(entry, "=")
		_, err := CheckConsumerConfig(jobConsumerConfig(entry), env)
		wantInvalidConfig(t, entry, err, key, accepted)
	}
	for text, change := range map[string]func(*ConsumerConfig){
		"deliver_subject": func(c *ConsumerConfig) { c.DeliverSubject = "out" },
		"durable_name":    func(c *ConsumerConfig) { c.Durable, c.Name = "", "w" },
		"backoff":         func(c *ConsumerConfig) { c.BackOff = []time.Duration{time.Second} },
		"priority_groups": func(c *ConsumerConfig) { c.PriorityPolicy, c.PriorityGroups = PriorityOverflow, []string{"g"} },
		"replay_policy":   func(c *ConsumerConfig) { c.ReplayPolicy = ReplayOriginal },
	} {
		cfg := jobConsumerConfig()
		change(cfg)
		_, err := CheckConsumerConfig(cfg, env)
		wantInvalidConfig(t, text, err, text)
	}
	_, err := CheckConsumerConfig(jobConsumerConfig("holdfast.rate=1/1s"), &ConsumerEnv{Stream: deadLetterConfig()})
	wantInvalidConfig(t, "plain stream", err, MetaRate, "only on a job queue")
}

func TestJobConsumersKeepTheirFilters(t *testing.T) {
	t.Parallel()
	filtered := func(filters ...string) *ConsumerConfig { return &ConsumerConfig{FilterSubjects: filters} }
	wantInvalidConfig(t, "changed", CheckJobConsumerUpdate(jobQueueConfig(), filtered("a"), filtered()), "filter subjects")
	if err := CheckJobConsumerUpdate(jobQueueConfig(), filtered("a", "b"), filtered("b", "a")); err != nil {
		t.Errorf("reordered: %v", err)
	}
	if err := CheckJobConsumerUpdate(deadLetterConfig(), filtered("a"), filtered("b")); err != nil {
		t.Errorf("plain stream: %v", err)
	}
}
