package jsapi

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"time"
)

// PublishHeaders are the headers of a publish that a stream acts on. The byte slices share the memory of the parsed block.
// An absent header and an empty one both give an empty slice, because JetStream treats them alike. Of several headers with
// one key, the first counts. Holdfast-Ack is the exception: its name matches in any case, and the strongest level counts.
type PublishHeaders struct {
	MsgID               []byte
	ExpectedStream      []byte
	ExpectedLastSubject []byte
	ExpectedLastMsgID   []byte
	Rollup              []byte
	TTL                 []byte
	Incr                []byte
	BatchID             []byte
	BatchCommit         []byte
	Schedule            []byte
	ScheduleTimeZone    []byte
	ScheduleTTL         []byte
	ScheduleRollup      []byte
	ScheduleTarget      []byte
	ScheduleSource      []byte
	Scheduler           []byte
	ScheduleNext        []byte
	StreamSource        []byte
	RequiredLevel       []byte
	HoldfastAck         []byte

	// The methods of the same names parse these. A malformed number becomes MaxUint64, which equals no sequence.
	expectedLastSeq        []byte
	expectedLastSubjectSeq []byte
	batchSeq               []byte

	// RequestInfo is set if the block has Nats-Request-Info, which is never stored.
	RequestInfo bool
	// Status is set when the first line has a status, which is never stored.
	Status bool
	// UnknownHoldfast is set when a header has Holdfast's prefix but no effect.
	UnknownHoldfast bool
}

// Parse resets h and reads a header block, which may be empty, in one pass. It does not allocate.
func (h *PublishHeaders) Parse(hdr []byte) {
	*h = PublishHeaders{}
	line, rest := CutLine(hdr)
	h.Status = len(line) > versionLen && string(line[:versionLen]) == HeaderVersion[:versionLen]
	for len(rest) > 0 {
		line, rest = CutLine(rest)
		if len(line) == 0 || line[0] != 'N' { // it cannot be a Nats- header
			if isHoldfastHeader(line) {
				h.parseHoldfast(line)
			}
			continue
		}
		colon := bytes.IndexByte(line, ':')
		if colon < 0 {
			continue
		}
		field := h.fieldFor(line[:colon])
		if field != nil && *field == nil {
			*field = slices.Clip(trimSpaces(line[colon+1:]))
		} else if string(line[:colon]) == HdrRequestInfo {
			h.RequestInfo = true
		}
	}
}

// fieldFor returns the field that holds the value of key, or nil if there is none.
func (h *PublishHeaders) fieldFor(key []byte) *[]byte {
	switch string(key) {
	case HdrMsgID:
		return &h.MsgID
	case HdrTTL:
		return &h.TTL
	case HdrRollup:
		return &h.Rollup
	case HdrIncr:
		return &h.Incr
	case HdrRequiredLevel:
		return &h.RequiredLevel
	case HdrStreamSource:
		return &h.StreamSource
	case HdrBatchID:
		return &h.BatchID
	case HdrBatchSeq:
		return &h.batchSeq
	case HdrBatchCommit:
		return &h.BatchCommit
	}
	return h.rareFieldFor(key)
}

// rareFieldFor continues fieldFor with the headers of expectations and schedules.
func (h *PublishHeaders) rareFieldFor(key []byte) *[]byte {
	switch string(key) {
	case HdrExpectedStream:
		return &h.ExpectedStream
	case HdrExpectedLastSeq:
		return &h.expectedLastSeq
	case HdrExpectedLastSubjectSeq:
		return &h.expectedLastSubjectSeq
	case HdrExpectedLastSubject:
		return &h.ExpectedLastSubject
	case HdrExpectedLastMsgID:
		return &h.ExpectedLastMsgID
	case HdrSchedule:
		return &h.Schedule
	case HdrScheduleTimeZone:
		return &h.ScheduleTimeZone
	case HdrScheduleTTL:
		return &h.ScheduleTTL
	case HdrScheduleRollup:
		return &h.ScheduleRollup
	case HdrScheduleTarget:
		return &h.ScheduleTarget
	case HdrScheduleSource:
		return &h.ScheduleSource
	case HdrScheduler:
		return &h.Scheduler
	case HdrScheduleNext:
		return &h.ScheduleNext
	}
	return nil
}

// ExpectedLastSeq returns the value of Nats-Expected-Last-Sequence, or false if there is none.
func (h *PublishHeaders) ExpectedLastSeq() (uint64, bool) { return headerSeq(h.expectedLastSeq) }

// ExpectedLastSubjectSeq returns the value of Nats-Expected-Last-Subject-Sequence, or false if there is none.
func (h *PublishHeaders) ExpectedLastSubjectSeq() (uint64, bool) {
	return headerSeq(h.expectedLastSubjectSeq)
}

// BatchSeq returns the value of Nats-Batch-Sequence, or false if there is none.
func (h *PublishHeaders) BatchSeq() (uint64, bool) { return headerSeq(h.batchSeq) }

func headerSeq(v []byte) (uint64, bool) {
	if len(v) == 0 {
		return 0, false
	}
	if n, ok := parseUint(v); ok {
		return n, true
	}
	return math.MaxUint64, true
}

// HasExpectation reports whether the message has any Nats-Expected-… header.
func (h *PublishHeaders) HasExpectation() bool {
	return len(h.ExpectedStream)+len(h.ExpectedLastMsgID)+len(h.ExpectedLastSubject)+
		len(h.expectedLastSeq)+len(h.expectedLastSubjectSeq) > 0
}

// HasSchedule reports whether the message has any header about schedules.
func (h *PublishHeaders) HasSchedule() bool {
	return len(h.Schedule)+len(h.ScheduleTimeZone)+len(h.ScheduleTTL)+len(h.ScheduleRollup)+
		len(h.ScheduleTarget)+len(h.ScheduleSource)+len(h.Scheduler)+len(h.ScheduleNext) > 0
}

// NeedsQuorum reports whether a header requires LevelQuorum, because its check or its effect depends on the stream's
// contents.
func (h *PublishHeaders) NeedsQuorum() bool {
	return h.HasExpectation() || len(h.Rollup)+len(h.Incr)+len(h.BatchID)+len(h.Schedule)+len(h.ScheduleNext) > 0
}

// RollupKind returns RollupSubject or RollupAll for a valid Nats-Rollup, and "" if the header is absent. It returns false
// for any other value.
func (h *PublishHeaders) RollupKind() (string, bool) {
	switch v := h.Rollup; {
	case len(v) == 0:
		return "", true
	case len(v) == 3 && strings.EqualFold(string(v), RollupSubject):
		return RollupSubject, true
	case len(v) == 3 && strings.EqualFold(string(v), RollupAll):
		return RollupAll, true
	}
	return "", false
}

// TTLNever is the result of ParseTTL for "never", which exempts a message from max_age.
const TTLNever time.Duration = -1

// ParseTTL parses Nats-TTL: whole seconds, a Go duration of at least a second (truncated to whole seconds), or "never" in
// any case. An empty value gives 0, which means no TTL. Any other value is error 10165.
func ParseTTL(v []byte) (time.Duration, *Error) {
	if len(v) == 0 {
		return 0, nil
	}
	if n, ok := parseUint(v); ok && n > 0 {
		if n > uint64(math.MaxInt64/time.Second) {
			return 0, NewError(CodeMessageTTLInvalid)
		}
		return time.Duration(n) * time.Second, nil
	}
	s := string(v)
	if strings.EqualFold(s, "never") {
		return TTLNever, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < MinMarkerTTL {
		return 0, NewError(CodeMessageTTLInvalid)
	}
	return d.Truncate(time.Second), nil
}

// APILevelSupported reports whether a value of Nats-Required-Api-Level is empty, or a number up to level. If not, the
// caller replies with error 10185, or with status 412 if the request takes status replies.
func APILevelSupported(v []byte, level int) bool {
	if len(v) == 0 {
		return true
	}
	neg := v[0] == '-'
	if neg || v[0] == '+' {
		v = v[1:]
	}
	n, ok := parseUint(v)
	return ok && (neg || n <= uint64(max(level, 0)))
}
