package jsapi

import (
	"iter"
	"reflect"
	"time"
)

// CheckConsumerUpdate validates the change of a consumer from old to updated, both as CheckConsumerConfig returns them.
// bound is true if the old deliver subject has a subscriber. The caller must have copied pause_until from old, because
// create requests do not change it.
func CheckConsumerUpdate(old, updated *ConsumerConfig, bound bool) *Error {
	if text := changedImmutableField(old, updated); text != "" {
		return NewError(CodeConsumerCreate, text+" can not be updated")
	}
	if old.DeliverSubject != updated.DeliverSubject {
		switch {
		case !old.IsPush():
			return NewError(CodeConsumerCreate, "can not update pull consumer to push based")
		case !updated.IsPush():
			return NewError(CodeConsumerCreate, "can not update push consumer to pull based")
		case bound:
			return NewError(CodeConsumerNameExist)
		}
	}
	if old.MaxWaiting != updated.MaxWaiting {
		return NewError(CodeConsumerCreate, "max waiting can not be updated")
	}
	return checkBackoff(updated)
}

// changedImmutableField returns the name of the first immutable field that differs, or "".
func changedImmutableField(old, updated *ConsumerConfig) string {
	switch {
	case old.DeliverPolicy != updated.DeliverPolicy:
		return "deliver policy"
	case old.MemoryStorage != updated.MemoryStorage:
		return "storage type"
	case old.Direct != updated.Direct:
		return "direct"
	case old.Sourcing != updated.Sourcing:
		return "sourcing"
	case old.OptStartSeq != updated.OptStartSeq:
		return "start sequence"
	case !sameTime(old.OptStartTime, updated.OptStartTime):
		return "start time"
	case old.AckPolicy != updated.AckPolicy:
		return "ack policy"
	case old.ReplayPolicy != updated.ReplayPolicy:
		return "replay policy"
	case old.Heartbeat != updated.Heartbeat:
		return "heart beats"
	case old.FlowControl != updated.FlowControl:
		return "flow control"
	}
	return ""
}

func sameTime(a, b *time.Time) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Equal(*b)
}

// CheckWorkQueue validates a consumer against the other consumers of a work-queue stream (errors 10098 to 10101). exists is
// true for an update, which only needs filters that overlap no others. others yields the stream's consumers, except this
// one and the direct and sourcing ones.
//
//nolint:revive // flag-parameter: exists is a fact from outside, not a mode.
func CheckWorkQueue(cfg *ConsumerConfig, others iter.Seq[*ConsumerConfig], exists bool) *Error {
	filters := cfg.Filters()
	if !exists {
		if cfg.AckPolicy != AckExplicit && cfg.AckPolicy != AckFlowControl {
			return NewError(CodeConsumerWQRequiresExplicitAck)
		}
		if cfg.DeliverPolicy != DeliverAll {
			return NewError(CodeConsumerWQConsumerNotDeliverAll)
		}
	}
	for other := range others {
		theirs := other.Filters()
		serviceBesideDefault := (len(filters) == 0 && other.IsService()) || (len(theirs) == 0 && cfg.IsService())
		if serviceBesideDefault { // a service may overlap the consumer without filters; see IsService
			continue
		}
		if len(filters) == 0 {
			if exists {
				return NewError(CodeConsumerWQConsumerNotUnique)
			}
			return NewError(CodeConsumerWQMultipleUnfiltered)
		}
		if len(theirs) == 0 || SubjectListsOverlap(filters, theirs) {
			return NewError(CodeConsumerWQConsumerNotUnique)
		}
	}
	return nil
}

// ConsumerConfigEqual reports whether two configurations, both with defaults applied, are the same. It ignores the metadata
// that the server adds.
func ConsumerConfigEqual(a, b *ConsumerConfig) bool {
	x, y := a.canonicalCopy(), b.canonicalCopy()
	return reflect.DeepEqual(x, y)
}

// canonicalCopy returns a copy in a form in which equivalent configurations are equal for reflect.DeepEqual.
func (c *ConsumerConfig) canonicalCopy() *ConsumerConfig {
	n := c.Clone()
	n.Metadata = userMetadata(c.Metadata)
	convertToUTC(n.OptStartTime)
	convertToUTC(n.PauseUntil)
	n.BackOff = nilIfEmpty(n.BackOff)
	n.FilterSubjects = nilIfEmpty(n.FilterSubjects)
	n.PriorityGroups = nilIfEmpty(n.PriorityGroups)
	return n
}

func convertToUTC(t *time.Time) {
	if t != nil {
		*t = t.UTC()
	}
}

func nilIfEmpty[T any](s []T) []T {
	if len(s) == 0 {
		return nil
	}
	return s
}
