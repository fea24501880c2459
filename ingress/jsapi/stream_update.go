package jsapi

import (
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// CheckStreamUpdate validates the change of a stream from its stored configuration old to cfg, and returns the
// configuration to store. The caller checks the stream's consumers with CheckConsumerLimits, and the subjects of other
// streams with SubjectListsOverlap.
func CheckStreamUpdate(old, cfg *StreamConfig, env *StreamEnv) (*StreamConfig, *Error) {
	replacing := *env
	replacing.StoredMetadata = old.Metadata
	updated, err := CheckStreamConfig(cfg, &replacing)
	if err != nil {
		return nil, err
	}
	if updated.Name != old.Name {
		return nil, ErrInvalidConfig("stream configuration name must match original")
	}
	if err := checkImmutable(old, updated); err != nil {
		return nil, err
	}
	if updated.Sealed {
		updated.MaxAge = 0
		updated.Discard = DiscardNew
		updated.DenyDelete, updated.DenyPurge = true, true
		updated.AllowRollup = false
	}
	return updated, nil
}

// textUpdateCannot starts the text of most errors about updates.
const textUpdateCannot = "stream configuration update can not "

func checkImmutable(old, updated *StreamConfig) *Error {
	switch {
	case updated.Storage != old.Storage:
		return ErrInvalidConfig(textUpdateCannot + "change storage type")
	case updated.Retention != old.Retention && (updated.Retention == WorkQueuePolicy || old.Retention == WorkQueuePolicy):
		return ErrInvalidConfig(textUpdateCannot + "change retention policy to/from workqueue")
	case old.Sealed && !updated.Sealed:
		return ErrInvalidConfig(textUpdateCannot + "unseal a sealed stream")
	case old.DenyDelete && !updated.DenyDelete:
		return ErrInvalidConfig(textUpdateCannot + "cancel deny message deletes")
	case old.DenyPurge && !updated.DenyPurge:
		return ErrInvalidConfig(textUpdateCannot + "cancel deny purge")
	case updated.Mirror != nil && !sameMirror(updated.Mirror, old.Mirror):
		return NewError(CodeStreamMirrorNotUpdatable)
	}
	return checkFeatureChanges(old, updated)
}

// checkFeatureChanges rejects a change to a feature that can only be enabled, or cannot change at all.
func checkFeatureChanges(old, updated *StreamConfig) *Error {
	switch {
	case old.AllowMsgTTL && !updated.AllowMsgTTL:
		return ErrInvalidConfig("message TTL status can not be disabled")
	case old.AllowMsgCounter != updated.AllowMsgCounter:
		return ErrInvalidConfig(textUpdateCannot + "change message counter setting")
	case old.AllowSchedules && !updated.AllowSchedules:
		return ErrInvalidConfig("message schedules can not be disabled")
	case old.PersistMode != updated.PersistMode:
		return ErrInvalidConfig(textUpdateCannot + "change persist mode")
	}
	return checkFixedJobKeys(old, updated)
}

// CheckConsumerLimits checks changed consumer_limits against the stream's consumers. It returns error 10069 with the names
// of the consumers that exceed them.
func CheckConsumerLimits(old, updated *StreamConfig, consumers iter.Seq[*ConsumerConfig]) *Error {
	oldLimits, limits := old.ConsumerLimits, updated.ConsumerLimits
	newThreshold := limits.InactiveThreshold > 0 && limits.InactiveThreshold != oldLimits.InactiveThreshold
	newMaxAckPending := limits.MaxAckPending > 0 && limits.MaxAckPending != oldLimits.MaxAckPending
	if !newThreshold && !newMaxAckPending {
		return nil
	}
	var over []string
	for c := range consumers {
		thresholdTooHigh := limits.InactiveThreshold > 0 && c.InactiveThreshold > limits.InactiveThreshold
		tooManyPending := limits.MaxAckPending > 0 && c.MaxAckPending > limits.MaxAckPending
		if thresholdTooHigh ||
			tooManyPending {
			over = append(over, c.Name)
		}
	}
	if len(over) == 0 {
		return nil
	}
	slices.Sort(over)
	return NewError(CodeStreamUpdate, "change to limits violates consumers: "+strings.Join(over, ", "))
}

// StreamConfigEqual reports whether two configurations, both with defaults applied, are the same. It ignores the metadata
// that the server adds.
func StreamConfigEqual(a, b *StreamConfig) bool {
	return reflect.DeepEqual(a.canonicalCopy(), b.canonicalCopy())
}

// canonicalCopy returns a copy in a form in which equivalent configurations are equal for reflect.DeepEqual.
func (c *StreamConfig) canonicalCopy() *StreamConfig {
	n := c.Clone()
	n.Metadata = userMetadata(c.Metadata)
	n.Subjects = nilIfEmpty(n.Subjects)
	n.Sources = nilIfEmpty(n.Sources)
	n.Mirror.makeCanonical()
	for _, s := range n.Sources {
		s.makeCanonical()
	}
	if n.Placement != nil {
		n.Placement.Tags = nilIfEmpty(n.Placement.Tags)
	}
	return n
}

func (s *StreamSource) makeCanonical() {
	if s == nil {
		return
	}
	convertToUTC(s.OptStartTime)
	s.SubjectTransforms = nilIfEmpty(s.SubjectTransforms)
}

// sameMirror compares mirrors as StreamConfigEqual does.
func sameMirror(a, b *StreamSource) bool {
	a, b = a.deepCopy(), b.deepCopy()
	a.makeCanonical()
	b.makeCanonical()
	return reflect.DeepEqual(a, b)
}

// userMetadata returns the metadata without the server's keys, nil when nothing is left.
func userMetadata(m map[string]string) map[string]string {
	n := maps.Clone(m)
	delete(n, MetaServerVersion)
	delete(n, MetaServerLevel)
	delete(n, MetaRequiredLevel)
	if len(n) == 0 {
		return nil
	}
	return n
}
