package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// StoreImported plans a message that another server has accepted, with its sequence and time. It is not transformed,
// deduplicated or republished, and removes no other message: if it would exceed a limit, it is rejected. Its message ID is
// stored if the message is still within the duplicate window at the time now.
func (t *Target) StoreImported(s *plan.Stream, m *record.Message, now int64) *jsapi.Error {
	size := plan.StoredSize(m.Subject, m.Header, m.Payload)
	if err := t.checkImported(s, m, size); err != nil {
		return err
	}
	if t.jobs != nil {
		if err := jobs.CheckHeader(m.Header, m.Payload); err != nil {
			return jsapi.WithText(err.ErrCode, fmt.Sprintf("message %d cannot become a job: %s", m.Seq, err.Description))
		}
	}
	if _, err := t.CheckJob(s, m.Subject, m.Header, m.Payload); err != nil { // a duplicate unique name is accepted
		return jsapi.WithText(err.ErrCode, fmt.Sprintf("message %d cannot become a job: %s", m.Seq, err.Description))
	}
	if err := t.checkBatches(m.Subject, m.Header); err != nil {
		return jsapi.WithText(err.ErrCode, fmt.Sprintf("message %d cannot become a job: %s", m.Seq, err.Description))
	}
	if t.HoldsID(s, m.Subject, m.Header) {
		return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"message %d cannot become a job: an earlier one has its %s; delete one of them on the source",
			m.Seq, jsapi.HdrJobID))
	}
	metered := t.Quota.On()
	if metered {
		if err := t.Quota.Admit(t.Config, s.State().Bytes, size); err != nil {
			return err
		}
	}
	key := ""
	if id, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID); len(id) > 0 && m.Time > now-int64(t.Config.Duplicates) {
		key = DedupKey(t.idScope(m.Subject, m.Header).MsgID(id))
	}
	s.Import(m, key)
	if metered {
		t.Quota.Set(s.State().Bytes)
	}
	return nil
}

func (t *Target) checkImported(s *plan.Stream, m *record.Message, size uint64) *jsapi.Error {
	cfg, state := t.Config, s.State()
	exceeds := func(setting string, limit int64) *jsapi.Error {
		return jsapi.ErrStoreFailed(fmt.Sprintf(
			"message %d does not fit into %s of %d, and an import removes no message to make room", m.Seq, setting, limit))
	}
	switch {
	case size > MaxRecord:
		return jsapi.ErrStoreFailed(jsapi.TextMsgTooLarge)
	case cfg.MaxMsgs > 0 && state.Messages >= uint64(cfg.MaxMsgs):
		return exceeds("max_msgs", cfg.MaxMsgs)
	case cfg.MaxBytes > 0 && state.Bytes+size > uint64(cfg.MaxBytes):
		return exceeds("max_bytes", cfg.MaxBytes)
	case cfg.MaxMsgsPer > 0 && s.SubjectStat(m.Subject).Count >= uint64(cfg.MaxMsgsPer):
		return exceeds("max_msgs_per_subject", cfg.MaxMsgsPer)
	case t.lowOnDisk():
		return jsapi.ErrLowDiskSpace()
	case cfg.AllowSchedules && isSchedule(m):
		if target, _ := jsapi.HeaderGet(m.Header, jsapi.HdrScheduleTarget); !jsapi.ValidLiteral(string(target)) {
			return jsapi.NewError(jsapi.CodeMessageSchedulesTargetInvalid)
		}
	}
	return nil
}
