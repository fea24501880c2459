package jsapi

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// lowerJobKeys rewrites the new entries of metadata that have one of the known keys to that key's stored form.
// kind is "stream" or "consumer".
func lowerJobKeys(kind string, metadata, stored map[string]string, known []string) *Error {
	lowered := make(map[string]string)
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		value, lower := metadata[key], strings.ToLower(key)
		if !slices.Contains(known, lower) || !isHoldfastKey(key) || isInherited(stored, key, value) {
			continue
		}
		if slices.Contains(jobKeys(anyCase), lower) {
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

// normalizeJobValues validates the settings that have one of the traits, and rewrites them to their stored spelling. It
// accepts an ambiguous duration only if that value is stored already.
func normalizeJobValues(kind string, metadata map[string]string, traits int, stored map[string]string) *Error {
	for _, s := range jobSettings {
		if text, set := metadata[s.key]; set && s.traits&traits != 0 {
			v, valid := s.parse(text)
			if !valid {
				return ErrInvalidConfig(fmt.Sprintf("%s metadata %q: invalid value %.64q, accepted is %s",
					kind, s.key, text, s.accepts))
			}
			if v.ambiguity != nil && v.stored != stored[s.key] {
				return ErrInvalidConfig(fmt.Sprintf("%s metadata %q: %v", kind, s.key, v.ambiguity))
			}
			metadata[s.key] = v.stored
		}
	}
	return nil
}

// settingRule is one restriction on a kind of stream or consumer. text completes the error if it is violated.
type settingRule struct {
	violated bool
	text     string
}

// firstViolation returns the error of the first violated rule, whose text begins with subject.
func firstViolation(subject string, rules []settingRule) *Error {
	for _, r := range rules {
		if r.violated {
			return ErrInvalidConfig(subject + " " + r.text)
		}
	}
	return nil
}

// normalizeJobSettings validates the metadata of job queues and their paired streams (for dead letters and history), and
// rejects the settings that such streams cannot have.
func (c *streamCheck) normalizeJobSettings() *Error {
	cfg := c.cfg
	if err := lowerJobKeys("stream", cfg.Metadata, c.env.StoredMetadata, jobKeys(onStream)); err != nil {
		return err
	}
	if err := normalizeJobValues("stream", cfg.Metadata, onStream, c.env.StoredMetadata); err != nil {
		return err
	}
	if cfg.IsJobQueue() {
		return checkJobQueue(cfg)
	}
	for _, key := range jobKeys(onQueue) {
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
	return firstViolation("a job queue ("+MetaJobs+")", []settingRule{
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
	return firstViolation("a dead-letter stream ("+MetaDeadLetterFor+")", append([]settingRule{
		{cfg.DeadLetterFor() == cfg.Name, "must name a job queue, not itself"},
		{cfg.Retention == InterestPolicy, "needs retention limits or workqueue"},
		{cfg.MaxMsgSize > 0, "can not have max_msg_size; set it on the job queue"},
	}, pairedStreamRules(cfg, "dead letters")...))
}

func checkHistoryStream(cfg *StreamConfig) *Error {
	return firstViolation("a history stream ("+MetaHistoryFor+")", append([]settingRule{
		{cfg.HistoryFor() == cfg.Name, "must name a job queue, not itself"},
		{cfg.DeadLetterFor() != "", "can not be a dead-letter stream (" + MetaDeadLetterFor + ")"},
		{cfg.Retention != LimitsPolicy, "needs retention limits"},
		{cfg.Discard != DiscardOld || cfg.Sealed, "needs discard old and can not be sealed, so that it takes every record"},
		{cfg.MaxMsgSize > 0, "can not have max_msg_size; use max_bytes"},
	}, pairedStreamRules(cfg, "records")...))
}

// pairedStreamRules returns the rules of a stream to which only its job queue writes. contents names its messages.
func pairedStreamRules(cfg *StreamConfig, contents string) []settingRule {
	uninterpreted := ", because the headers of " + contents + " are not interpreted"
	unpublished := ", because " + contents + " keep their subject and are not published"
	return []settingRule{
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
func checkFixedJobKeys(old, updated *StreamConfig) *Error {
	key := changedFixedKey(onStream, old.Metadata, updated.Metadata)
	if key == "" {
		return nil
	}
	text := fmt.Sprintf(textUpdateCannot+"add metadata %q, which is accepted only for a new stream", key)
	switch was := old.Metadata[key]; {
	case was != "":
		text = fmt.Sprintf(textUpdateCannot+"change or remove metadata %q, accepted is %q", key, was)
	case key == MetaJobs:
		text += `; "holdfast import --job-queue" copies a JetStream work queue into a new job queue`
	}
	return ErrInvalidConfig(text)
}

// changedFixedKey returns the key of the first setting that differs although no update may change it, or "".
func changedFixedKey(traits int, old, updated map[string]string) string {
	for _, s := range jobSettings {
		setAndFixed := s.traits&fixedOnceSet != 0 && old[s.key] != ""
		isFixed := s.traits&fixed != 0 || setAndFixed
		if isFixed && s.traits&traits != 0 && old[s.key] != updated[s.key] {
			return s.key
		}
	}
	return ""
}

// normalizeJobSettings validates a consumer's holdfast.* metadata, and rejects the settings that a job queue rules out.
func (c *consumerCheck) normalizeJobSettings() *Error {
	cfg, stored := c.cfg, c.env.StoredMetadata
	if err := lowerJobKeys("consumer", cfg.Metadata, stored, jobKeys(onConsumer)); err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(cfg.Metadata)) {
		var problem string
		switch {
		case !isHoldfastKey(key) || isInherited(stored, key, cfg.Metadata[key]):
			continue
		case slices.Contains(jobKeys(onStream), strings.ToLower(key)):
			problem = "accepted only on a stream"
		case !slices.Contains(jobKeys(onConsumer), key):
			problem = "unknown key, known on a job queue are " + strings.Join(jobKeys(onConsumer), ", ")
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
	return normalizeJobConsumer(cfg, c.env)
}

func normalizeJobConsumer(cfg *ConsumerConfig, env *ConsumerEnv) *Error {
	if err := normalizeJobValues("consumer", cfg.Metadata, onConsumer, env.StoredMetadata); err != nil {
		return err
	}
	if longest := cfg.JobConsumer().RetryMax; readSetting(cfg.Metadata, MetaRetryBase).duration > longest {
		return ErrInvalidConfig(fmt.Sprintf("consumer metadata %q: invalid value %.64q, accepted is 0s to %s, which is %s",
			MetaRetryBase, cfg.Metadata[MetaRetryBase], MetaRetryMax, longest))
	}
	return firstViolation("a consumer of a job queue", []settingRule{
		{cfg.IsService() && len(cfg.Filters()) == 0, "needs filter subjects to be a service (" + MetaService + ")"},
		{cfg.IsPush(), "must be a pull consumer; remove deliver_subject"},
		{!cfg.IsDurable(), "must be durable; set durable_name"},
		{len(cfg.BackOff) > 0, "can not have backoff; use the metadata " + MetaRetryBase + " and " + MetaRetryMax},
		{cfg.PriorityPolicy != PriorityNone, "can not have priority_groups; publish with the header Holdfast-Priority"},
		{cfg.ReplayPolicy != ReplayInstant, "needs replay_policy instant; use the metadata " + MetaRate + " instead"},
	})
}

// CheckJobConsumerUpdate rejects a change of the filters if stream is a job queue, except that a service may add some.
func CheckJobConsumerUpdate(stream *StreamConfig, old, updated *ConsumerConfig) *Error {
	before := old.Filters()
	after := slices.Sorted(slices.Values(updated.Filters()))
	removed := slices.ContainsFunc(before, func(filter string) bool {
		_, kept := slices.BinarySearch(after, filter)
		return !kept
	})
	nonServiceGainsFilters := len(after) > len(before) && !old.IsService()
	switch key := changedFixedKey(onConsumer, old.Metadata, updated.Metadata); {
	case !stream.IsJobQueue():
	case key != "":
		return ErrInvalidConfig(fmt.Sprintf("consumer metadata %q can not change; delete the consumer first", key))
	case removed || nonServiceGainsFilters:
		return ErrInvalidConfig(
			"a consumer of a job queue can not change its filter subjects; delete it and create a new one")
	}
	return nil
}
