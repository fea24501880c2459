package engine

import (
	"errors"
	"fmt"
	"sync"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// quarantine lists the streams in which a term has met an invalid row. The engine that met it stops without committing what
// it had planned. The term's next engine does not load these streams, so their rows stay as they are, and it serves the
// others. A new term tries them again. It is safe for concurrent use.
type quarantine struct {
	reasons sync.Map // record.StreamID to string
}

// addCause quarantines the stream that has stopped an engine, and reports whether there is a new one.
func (q *quarantine) addCause(e *Engine, cause error) bool {
	invalid, ok := errors.AsType[*plan.RowError](cause)
	if !ok || e.streams[invalid.Stream] == nil || q.reason(invalid.Stream) != "" {
		return false
	}
	row := &e.streams[invalid.Stream].Row
	q.reasons.Store(row.ID, fmt.Sprintf("stream %q in account %q is quarantined (%v); take a backup for the bug report, "+
		"then delete it, and restore or create it again", row.Name, row.Account, invalid.Err))
	e.Log.Error("a stream has an invalid row and is quarantined; the other streams continue",
		zap.String("account", row.Account), zap.String("stream", row.Name), zap.Error(invalid.Err))
	return true
}

// reason describes the quarantine of a stream, or returns "".
func (q *quarantine) reason(id record.StreamID) string {
	value, _ := q.reasons.Load(id)
	text, _ := value.(string)
	return text
}

func (q *quarantine) allReasons() (texts []string) {
	for _, reason := range q.reasons.Range {
		texts = append(texts, fmt.Sprint(reason))
	}
	return texts
}

// quarantineError has the code of an outage, so that clients keep their jobs, and workers keep serving their other queues.
func (st *stream) quarantineError() *jsapi.Error {
	return jsapi.WithText(jsapi.CodeClusterNotAvail, st.quarantined)
}

// handleQuarantinedCall serves the requests that need no load: an operator can read the messages, and delete the stream.
func (st *stream) handleQuarantinedCall(c *request.Call, ac *api.Call) {
	switch verb := c.Req.Verb; {
	case verb == jsapi.VerbStreamDelete:
		c.Target = &trail.Target{Messages: st.quarantineReport().State.Msgs}
		st.e.deleteStream(st, c, ac)
	case verb == jsapi.VerbStreamMsgGet && st.Plan() != nil:
		api.Get(ac, st.Plan())
	case verb == jsapi.VerbStreamInfo:
		report := st.quarantineReport()
		if report.Config == nil {
			ac.Error(st.quarantineError())
			return
		}
		ac.Answer(jsapi.StreamInfoResponse{Response: jsapi.NewResponse(verb), StreamInfo: &jsapi.StreamInfo{
			Config: *report.Config, Created: report.Created, State: report.State, Holdfast: report.Notes,
		}})
	default:
		ac.Error(st.quarantineError())
	}
}

// quarantineReport describes a quarantined stream without its consumers. It has no Config if that is unreadable.
func (st *stream) quarantineReport() StreamReport {
	stored, readErr := st.e.Store.Stream(st.Row.ID)
	d, err := plan.ParseStreamDescription(stored.Description)
	if readErr != nil || err != nil {
		return StreamReport{}
	}
	return StreamReport{
		StreamName: nameOf(&st.Row), Group: st.e.group, Config: d.Config, Created: d.Created,
		State: api.State(stored.State, 0),
		Notes: &jsapi.StreamNotes{IgnoredHeaders: []string{}, Warnings: []string{"The " + st.quarantined + "."}},
	}
}
