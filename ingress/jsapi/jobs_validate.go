package jsapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

func queueKeys() []string {
	return []string{
		MetaJobs, MetaKeyFrom, MetaTenantToken, MetaMaxPriority, MetaDeadLetter, MetaHistory,
		MetaBatchKeep, MetaMaxBatches, MetaKeyPriority,
	}
}

func jobStreamKeys() []string { return append(queueKeys(), MetaDeadLetterFor, MetaHistoryFor) }

func jobConsumerKeys() []string {
	return []string{MetaRetryBase, MetaRetryMax, MetaTenantMaxRunning, MetaRate, MetaTenantRate, MetaService}
}

// lowerJobKeys rewrites the new entries of metadata that have one of the known keys to that key's stored form.
// kind is "stream" or "consumer".
func lowerJobKeys(kind string, metadata, stored map[string]string, known []string) *Error {
	lowered := make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		value, lower := metadata[key], strings.ToLower(key)
		if !slices.Contains(known, lower) || !isHoldfastKey(key) || inherited(stored, key, value) {
			continue
		}
		if lower == MetaJobs || lower == MetaKeyFrom || lower == MetaKeyPriority {
			value = strings.ToLower(value)
		}
		if other, ok := lowered[lower]; ok && other != value {
			return ErrInvalidConfig(fmt.Sprintf(
				"%s metadata %q: the same key in another case says %.64q, keep one of them", kind, key, other))
		}
		lowered[lower] = value
		delete(metadata, key)
	}
	maps.Copy(metadata, lowered)
	return nil
}

// checkJobValue returns whether value is valid for one of the keys of job queues, and a description of valid values.
func checkJobValue(key, value string) (ok bool, accepted string) {
	count := func(lowest, highest int) (bool, string) {
		_, ok := parseCount(value, lowest, highest)
		return ok, fmt.Sprintf("a number from %d to %d", lowest, highest)
	}
	switch key {
	case MetaJobs:
		return value == "true", `"true"; a plain stream leaves the key out`
	case MetaService:
		return value == "true", `"true"`
	case MetaKeyFrom:
		return value == "subject", `"subject"`
	case MetaKeyPriority:
		return value == "true" || value == "false", `"true" or "false"`
	case MetaTenantToken:
		return count(1, maxTenantToken)
	case MetaMaxPriority:
		return count(DefaultJobPriority, MaxJobPriority)
	case MetaTenantMaxRunning:
		return count(1, maxJobCount)
	case MetaMaxBatches:
		return count(1, highestMaxBatches)
	case MetaBatchKeep:
		_, ok := parseSpan(value, MinBatchKeep, MaxJobDelay)
		return ok, fmt.Sprintf("a duration from 1m to %dh, such as 24h", MaxJobDelay/time.Hour)
	case MetaRetryBase, MetaRetryMax:
		_, ok := parseSpan(value, 0, MaxJobDelay)
		return ok, fmt.Sprintf("a duration from 0s to %dh, such as 90s", MaxJobDelay/time.Hour)
	case MetaRate, MetaTenantRate:
		n, _ := parseRate(value)
		return n > 0, fmt.Sprintf("count/period, such as 100/1s, with a count from 1 to %d and a period from 1s to %dh",
			maxJobCount, maxRatePeriod/time.Hour)
	default:
		return ValidName(value) && len(value) <= MaxNameLen, "the name of a stream"
	}
}

func checkJobValues(kind string, metadata map[string]string, keys []string) *Error {
	for _, key := range keys {
		value, set := metadata[key]
		if ok, accepted := checkJobValue(key, value); set && !ok {
			return ErrInvalidConfig(fmt.Sprintf("%s metadata %q: invalid value %.64q, accepted is %s",
				kind, key, value, accepted))
		}
	}
	return nil
}

// rule is a setting that a kind of stream or consumer cannot have.
type rule struct {
	broken bool
	text   string
}

func firstBroken(subject string, rules []rule) *Error {
	for _, r := range rules {
		if r.broken {
			return ErrInvalidConfig(subject + " " + r.text)
		}
	}
	return nil
}

// jobs validates the metadata of job queues and their paired streams, and the settings that it rules out.
func (c *streamCheck) jobs() *Error {
	cfg := c.cfg
	if err := lowerJobKeys("stream", cfg.Metadata, c.env.StoredMetadata, jobStreamKeys()); err != nil {
		return err
	}
	if err := checkJobValues("stream", cfg.Metadata, jobStreamKeys()); err != nil {
		return err
	}
	if cfg.IsJobQueue() {
		return checkJobQueue(cfg)
	}
	for _, key := range queueKeys() {
		if _, set := cfg.Metadata[key]; set {
			return ErrInvalidConfig(fmt.Sprintf(
				"stream metadata %q: accepted only on a job queue, which is created with %s=true", key, MetaJobs))
		}
	}
	if cfg.HistoryFor() != "" {
		return checkHistoryStream(cfg)
	}
	if cfg.DeadLetterFor() != "" {
		return checkDeadLetterStream(cfg)
	}
	return nil
}

func checkJobQueue(cfg *StreamConfig) *Error {
	return firstBroken("a job queue ("+MetaJobs+")", []rule{
		{cfg.DeadLetterFor() != "", "can not be a dead-letter stream (" + MetaDeadLetterFor + ")"},
		{cfg.HistoryFor() != "", "can not be a history stream (" + MetaHistoryFor + ")"},
		{cfg.Retention != WorkQueuePolicy, "needs retention workqueue"},
		{cfg.Mirror != nil, "can not have a mirror"},
		{len(cfg.Sources) > 0, "can not have sources"},
		{cfg.AllowMsgCounter, "can not use allow_msg_counter"},
		{cfg.DeleteMarkerTTL != 0, "can not use subject_delete_marker_ttl, because workers would get the markers as jobs"},
		{cfg.Metadata[MetaDeadLetter] == cfg.Name, "needs another stream as its " + MetaDeadLetter},
		{cfg.History() == cfg.Name, "needs another stream as its " + MetaHistory},
		{cfg.History() != "" && cfg.History() == cfg.Metadata[MetaDeadLetter], "needs different streams as its " +
			MetaDeadLetter + " and its " + MetaHistory},
	})
}

func checkDeadLetterStream(cfg *StreamConfig) *Error {
	return firstBroken("a dead-letter stream ("+MetaDeadLetterFor+")", append([]rule{
		{cfg.DeadLetterFor() == cfg.Name, "must name a job queue, not itself"},
		{cfg.Retention == InterestPolicy, "needs retention limits or workqueue"},
		{cfg.MaxMsgSize > 0, "can not have max_msg_size; set it on the job queue"},
	}, pairedStreamRules(cfg, "dead letters")...))
}

func checkHistoryStream(cfg *StreamConfig) *Error {
	return firstBroken("a history stream ("+MetaHistoryFor+")", append([]rule{
		{cfg.HistoryFor() == cfg.Name, "must name a job queue, not itself"},
		{cfg.DeadLetterFor() != "", "can not be a dead-letter stream (" + MetaDeadLetterFor + ")"},
		{cfg.Retention != LimitsPolicy, "needs retention limits"},
		{cfg.Discard != DiscardOld || cfg.Sealed, "needs discard old and can not be sealed, so that it takes every record"},
		{cfg.MaxMsgSize > 0, "can not have max_msg_size; use max_bytes"},
	}, pairedStreamRules(cfg, "records")...))
}

// pairedStreamRules returns the rules of a stream to which only its job queue writes. contents names its messages.
func pairedStreamRules(cfg *StreamConfig, contents string) []rule {
	uninterpreted := ", because the headers of " + contents + " are not interpreted"
	unpublished := ", because " + contents + " keep their subject and are not published"
	return []rule{
		{cfg.Mirror != nil, "can not have a mirror"},
		{len(cfg.Sources) > 0, "can not have sources"},
		{cfg.MaxMsgsPer > 0, "can not have max_msgs_per_subject; use max_msgs or max_bytes"},
		{cfg.AllowMsgCounter, "can not use allow_msg_counter" + uninterpreted},
		{cfg.AllowSchedules, "can not use allow_msg_schedules" + uninterpreted},
		{cfg.DeleteMarkerTTL != 0, "can not use subject_delete_marker_ttl" + uninterpreted},
		{cfg.AllowMsgTTL, "can not use allow_msg_ttl" + uninterpreted + "; use max_age"},
		{cfg.SubjectTransform != nil, "can not use subject_transform" + unpublished},
		{cfg.RePublish != nil, "can not use republish" + unpublished},
	}
}

// checkFixedJobKeys rejects an update that adds, changes or drops a key that stored messages depend on.
func checkFixedJobKeys(old, n *StreamConfig) *Error {
	fixed := []string{MetaJobs, MetaKeyFrom, MetaTenantToken, MetaDeadLetterFor, MetaHistoryFor}
	if old.History() != "" {
		fixed = append(fixed, MetaHistory)
	}
	for _, key := range fixed {
		switch was := old.Metadata[key]; was {
		case n.Metadata[key]:
		case "":
			text := fmt.Sprintf(update+"add metadata %q, which is accepted only for a new stream", key)
			if key == MetaJobs {
				text += `; "holdfast import --job-queue" copies a JetStream work queue into a new job queue`
			}
			return ErrInvalidConfig(text)
		default:
			return ErrInvalidConfig(fmt.Sprintf(update+"change or remove metadata %q, accepted is %q", key, was))
		}
	}
	return nil
}

// holdfast validates a consumer's holdfast.* metadata, and the settings that a job queue rules out.
func (c *consumerCheck) holdfast() *Error {
	cfg, stored := c.cfg, c.env.StoredMetadata
	if err := lowerJobKeys("consumer", cfg.Metadata, stored, jobConsumerKeys()); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(cfg.Metadata)) {
		var problem string
		switch {
		case !isHoldfastKey(key) || inherited(stored, key, cfg.Metadata[key]):
			continue
		case slices.Contains(jobStreamKeys(), strings.ToLower(key)):
			problem = "accepted only on a stream"
		case !slices.Contains(jobConsumerKeys(), key):
			problem = "unknown key, known on a job queue are " + strings.Join(jobConsumerKeys(), ", ")
		case !c.env.Stream.IsJobQueue():
			problem = "accepted only on a job queue, which is created with " + MetaJobs + "=true"
		default:
			continue
		}
		return ErrInvalidConfig(fmt.Sprintf("consumer metadata %q: %s", key, problem))
	}
	if !c.env.Stream.IsJobQueue() {
		return nil
	}
	return checkJobConsumer(cfg)
}

func checkJobConsumer(cfg *ConsumerConfig) *Error {
	if err := checkJobValues("consumer", cfg.Metadata, jobConsumerKeys()); err != nil {
		return err
	}
	normalizeDurations(cfg.Metadata)
	base, _ := parseSpan(cfg.Metadata[MetaRetryBase], 0, MaxJobDelay)
	if longest := cfg.JobConsumer().RetryMax; base > longest {
		return ErrInvalidConfig(fmt.Sprintf("consumer metadata %q: invalid value %.64q, accepted is 0s to %s, which is %s",
			MetaRetryBase, cfg.Metadata[MetaRetryBase], MetaRetryMax, longest))
	}
	return firstBroken("a consumer of a job queue", []rule{
		{cfg.IsService() && len(cfg.Filters()) == 0, "needs filter subjects to be a service (" + MetaService + ")"},
		{cfg.IsPush(), "must be a pull consumer; remove deliver_subject"},
		{!cfg.IsDurable(), "must be durable; set durable_name"},
		{len(cfg.BackOff) > 0, "can not have backoff; use the metadata " + MetaRetryBase + " and " + MetaRetryMax},
		{cfg.PriorityPolicy != PriorityNone, "can not have priority_groups; publish with the header Holdfast-Priority"},
		{cfg.ReplayPolicy != ReplayInstant, "needs replay_policy instant; use the metadata " + MetaRate + " instead"},
	})
}

// CheckJobConsumerUpdate rejects a change of the filters if stream is a job queue, except that a service may add some.
func CheckJobConsumerUpdate(stream *StreamConfig, old, n *ConsumerConfig) *Error {
	before, after := old.Filters(), slices.Sorted(slices.Values(n.Filters()))
	removed := slices.ContainsFunc(before, func(filter string) bool {
		_, kept := slices.BinarySearch(after, filter)
		return !kept
	})
	switch {
	case !stream.IsJobQueue():
	case old.IsService() != n.IsService():
		return ErrInvalidConfig(fmt.Sprintf("consumer metadata %q can not change; delete the consumer first", MetaService))
	case removed || len(after) > len(before) && !old.IsService():
		return ErrInvalidConfig(
			"a consumer of a job queue can not change its filter subjects; delete it and create a new one")
	}
	return nil
}
