package deliver

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Source is the applied state of the stream that a consumer reads. A sequence at or below Last that it does not hold
// has been removed permanently. The messages that it returns must stay unchanged until the owner has executed the
// actions of the current call.
type Source interface {
	// Next returns the first message at or above from that matches one of the filters. An empty list matches every
	// message. If it finds no message, it returns nil and the first sequence that it has not searched, which is never
	// below from. A next above Last means the end of the stream. Otherwise the search reached its work limit, and the
	// caller continues it with another call.
	Next(from uint64, filters []string) (m *record.Message, next uint64)
	// Message returns the message of a sequence.
	Message(seq uint64) (*record.Message, bool)
	// LastOf returns the highest sequence at or below upTo that holds a message of exactly this subject.
	LastOf(subject string, upTo uint64) (uint64, bool)
	// First and Last are the stream's first and last sequence; First is Last+1 when it is empty.
	First() uint64
	Last() uint64
}

// Interest reports whether a reply subject has a subscriber. since is when the request with that subject arrived. A
// subscription may reach this node later than the request, so the owner returns true for a recent request.
type Interest func(reply string, since int64) bool

// Positions looks up the sequences at which a new consumer may start, in the stream's applied state.
type Positions interface {
	First() uint64
	Last() uint64
	// LastMatch returns the sequence of the last message that matches one of the filters.
	LastMatch(filters []string) (uint64, bool)
	// FirstMatch returns the sequence of the first message that matches one of the filters.
	FirstMatch(filters []string) (uint64, bool)
	// LowestLast takes the last message of each matching subject, and returns the lowest of their sequences.
	LowestLast(filters []string) (uint64, bool)
	// AtTime returns the first sequence with a message at or after a time, in nanoseconds.
	AtTime(t int64) (uint64, bool)
}

// Start is the part of a new consumer's configuration that determines its first message.
type Start struct {
	Policy  jsapi.DeliverPolicy
	Seq     uint64 // by_start_sequence
	Time    int64  // by_start_time, nanoseconds
	Filters []string
	// OnePerSubject is set if the stream keeps one message per subject. The policy last_per_subject then equals all.
	OnePerSubject bool
}

// Begin returns the cursor of a new consumer. Its position depends on the deliver policy:
//
//	all                the first sequence
//	last               the last matching message, or the first sequence if no message matches
//	new                the last sequence + 1
//	by_start_sequence  that sequence, but not below the first; it may be in the future
//	by_start_time      the first message at or after the time, or as for new if there is none; if the first
//	                   matching message lies between that position and the last sequence, that message
//	last_per_subject   Positions.LowestLast, or the last sequence if no message matches; SkipTo is set to the
//	                   last sequence, and up to there only the last message of each subject is delivered
func Begin(p Positions, s Start) record.ConsumerState {
	var st record.ConsumerState
	first, last := p.First(), p.Last()
	next := last + 1
	found := func(seq uint64, ok bool) {
		if ok {
			next = seq
		}
	}
	switch s.Policy {
	case jsapi.DeliverLast:
		next = first
		found(p.LastMatch(s.Filters))
	case jsapi.DeliverByStartSequence:
		next = s.Seq
	case jsapi.DeliverByStartTime:
		found(p.AtTime(s.Time))
		if seq, ok := p.FirstMatch(s.Filters); ok && len(s.Filters) > 0 && seq > next && seq < last {
			next = seq
		}
	case jsapi.DeliverLastPerSubject:
		if s.OnePerSubject {
			next = first
			break
		}
		if seq, ok := p.LowestLast(s.Filters); ok {
			next, st.SkipTo = seq, last
		} else {
			next = last
		}
	case jsapi.DeliverNew:
	default:
		next = first
	}
	st.Next = max(next, first, 1)
	st.DeliveredStream = st.Next - 1
	st.AckFloorStream = st.Next - 1
	return st
}

// CountPending counts the messages to deliver at or above the cursor: those that match the filters and, up to
// st.SkipTo, are the last of their subject. It reads all of them, so an owner that keeps counts should use those
// instead.
func CountPending(src Source, st *record.ConsumerState, filters []string) uint64 {
	var n uint64
	for from := st.Next; from <= src.Last(); {
		m, next := src.Next(from, filters)
		if m == nil {
			from = max(next, from+1)
			continue
		}
		if passesLastPerSubject(src, st.SkipTo, m.Seq, m.Subject) {
			n++
		}
		from = m.Seq + 1
	}
	return n
}

// passesLastPerSubject reports whether a message is above skipTo, or is the last of its subject up to skipTo. skipTo is
// 0 unless a last_per_subject consumer is delivering its initial messages.
func passesLastPerSubject(src Source, skipTo, seq uint64, subject string) bool {
	if seq > skipTo {
		return true
	}
	last, ok := src.LastOf(subject, skipTo)
	return ok && last == seq
}
