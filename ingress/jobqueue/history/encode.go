package history

import (
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// encoder composes records. The zero value is ready.
type encoder struct{ pack.Writer }

// body is the payload of a record.
type body struct {
	jsapi.JobInfo
	Receipts mailbox.Receipts `json:"receipts,omitempty"`
}

// encode returns a record whose payload renders to json.Marshal of its body. Only the record of an ordinary job (see
// isOrdinary) is compact.
func (e *encoder) encode(subject string, ref reference, info *jsapi.JobInfo) (pack.Record, error) {
	if info.Labels != "" {
		ref.tags = labelindex.TagsOf(info.Labels, jobs.TenantName(info.Tenant))
	}
	ref.writeHeader(&e.Writer)
	e.BeginPayload()
	if isOrdinary(info) && len(ref.receipts) == 0 {
		e.writeFields(info, ref.payloadIn)
		return e.Record(subject), nil
	}
	text, err := json.Marshal(body{*info, ref.receipts}) // a copy, so that info stays on its caller's stack
	e.Text(string(text))
	r := e.Record(subject)
	e.Writer = pack.Writer{} // its buffer may have become large
	return r, err
}

func (e *encoder) writeFields(info *jsapi.JobInfo, payloadIn record.StreamID) {
	e.writeNumber(`{"seq":`, info.Seq)
	e.writeText(`,"id":`, info.ID)
	e.writeText(`,"msg_id":`, info.MsgID)
	e.writeText(`,"subject":`, info.Subject)
	e.writeText(`,"tenant":`, info.Tenant)
	e.writeText(`,"key":`, info.Key)
	if info.Labels != "" {
		labels, _ := json.Marshal(info.Labels) // strings always encode
		e.Literal(`,"labels":`)
		e.Text(string(labels))
	}
	e.writeNumber(`,"priority":`, uint64(info.Priority))
	e.writeConstant(`,"state":`, string(info.State))
	e.writeConstant(`,"consumer":`, info.Consumer)
	if key := `,"batches":[`; len(info.Batches) > 0 {
		for _, batch := range info.Batches {
			e.writeQuoted(key, batch)
			key = ","
		}
		e.Literal("]")
	}
	e.writeTime(`,"published":"`, info.Published)
	e.writeTime(`,"scheduled_at":"`, info.ScheduledAt)
	e.writeTime(`,"started":"`, info.Started)
	e.writeTime(`,"ended":"`, info.Ended)
	e.writeText(`,"worker":`, info.Worker)
	e.writeNumber(`,"attempts":`, info.Attempts)
	if info.MaxAttempts != 0 {
		e.writeNumber(`,"max_attempts":`, uint64(info.MaxAttempts))
	}
	e.writeText(`,"backoff":`, info.Backoff)
	e.writeText(`,"timeout":`, info.Timeout)
	e.writeText(`,"traceparent":`, info.TraceParent)
	e.writeBytes(`,"result":"`, info.Result)
	if payloadIn != 0 && worthLinking(info) {
		e.Literal(`,"data":"`)
		e.Base64Of(info.Data, payloadIn, info.Seq)
		e.Literal(`"`)
	} else {
		e.writeBytes(`,"data":"`, info.Data)
	}
	e.writeNumber(`,"size":`, uint64(info.Size))
	if info.CustomHeaders {
		e.Literal(`,"custom_headers":true`)
	}
	if info.HasOutput {
		e.Literal(`,"has_output":true`)
	}
	e.Literal("}")
}

// Every replica reads a linked message. That pays only if the record has much of it, and if it is probably still in memory.
const (
	minLinkedData = 256
	maxLinkedAge  = 10 * time.Second
)

func worthLinking(info *jsapi.JobInfo) bool {
	return len(info.Data) >= minLinkedData && info.Size <= jsapi.MaxJobData && info.Ended.Sub(info.Published) <= maxLinkedAge
}

// isOrdinary reports whether encoder.writeFields can write a record. A test fails if this function misses a field of
// JobInfo.
func isOrdinary(r *jsapi.JobInfo) bool {
	required := r.Subject != "" && r.State != "" && !r.Published.IsZero() && min(r.Priority, r.MaxAttempts, r.Size) >= 0
	texts := len(r.HeldBy) + len(r.OnFailure) + len(r.WaitingForSignal) + len(r.Reason) + len(r.Progress) + len(r.PutOff) +
		len(r.Quota) + len(r.FailureTask) + len(r.TenantLimit) + len(r.ByHand)
	lists := len(r.After) + len(r.Steps) + len(r.WaitingFor) + len(r.Errors) + len(r.RedrivenFrom) + len(r.Checkpoint) +
		len(r.Signals) + len(r.Waits) + len(r.Unread) + len(r.UnreadMessages) + len(r.Asks)
	seqs := r.Holder | r.Parent | r.DeadSeq | r.FailureSeq | r.FailureOf | uint64(r.Version) |
		r.RedrivenWith | r.KeptFor | r.Removal | r.UnfinishedChildren | r.HeldRuns | r.UnreadSeq
	return required && texts+lists == 0 && !hasFlag(r) && !describesSchedule(r) && seqs == 0 && r.Position == nil &&
		!hasDeadline(r) && r.Journal == nil && r.Limit == nil && r.ClockOffset == 0
}

func hasFlag(r *jsapi.JobInfo) bool {
	return r.Sleeping || r.Forever || r.CheckpointTruncated || r.ResultTruncated || r.CancelsChildren || r.Finished ||
		r.Purged
}

func hasDeadline(r *jsapi.JobInfo) bool {
	return !r.Due.IsZero() || !r.LeaseEnd.IsZero() || !r.HeldUntil.IsZero()
}

func describesSchedule(r *jsapi.JobInfo) bool {
	return len(r.Pattern)+len(r.TimeZone)+len(r.Target)+len(r.Next)+len(r.Late)+len(r.Name)+len(r.SkipReason) > 0 ||
		r.Paused || r.Skipped > 0 || !r.LastFired.IsZero() || !r.LastSkipped.IsZero()
}

func (e *encoder) writeNumber(key string, value uint64) {
	e.Literal(key)
	e.Number(value)
}

// writeText, writeConstant, writeTime and writeBytes write a key and its value, unless the value is empty.
func (e *encoder) writeText(key, value string) {
	if value != "" {
		e.writeQuoted(key, value)
	}
}

// writeConstant is writeText for a value that most records share.
func (e *encoder) writeConstant(key, value string) {
	if value != "" {
		e.Literal(key)
		e.Literal(`"`)
		e.Literal(escapeJSON(value))
		e.Literal(`"`)
	}
}

// writeTime takes a value that jobs.Timestamp could have returned.
func (e *encoder) writeTime(key string, value time.Time) {
	if !value.IsZero() {
		e.Literal(key)
		e.Time(value.UnixNano())
		e.Literal(`"`)
	}
}

func (e *encoder) writeBytes(key string, value []byte) {
	if len(value) > 0 {
		e.Literal(key)
		e.Base64(value)
		e.Literal(`"`)
	}
}

func (e *encoder) writeQuoted(key, value string) {
	e.Literal(key)
	e.Literal(`"`)
	e.Text(escapeJSON(value))
	e.Literal(`"`)
}

// escapeJSON returns a string as JSON encodes it, without the enclosing quotes.
func escapeJSON(value string) string {
	for _, c := range []byte(value) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(value) // a string always encodes
			return string(quoted[1 : len(quoted)-1])
		}
	}
	return value
}
