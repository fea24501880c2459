package engine

import (
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// handleImport serves STREAM.IMPORT.
func (st *stream) handleImport(ac *api.Call) {
	req, bad := api.DecodeImport(ac, st.e.Wall(), st.account.MaxPayload())
	if bad == nil && (req.Part != nil || req.PartBytes > 0) {
		bad = st.usePart(req)
	}
	switch {
	case bad != nil:
		ac.Error(bad)
	case req.Consumer != nil:
		st.consumers.Import(ac, req.Source, req.Consumer)
	default:
		st.SubmitCall(&importOp{st: st, ac: ac, req: req}, ac)
	}
}

// importOp is one request of an import. It stores the import's state in the stream's description, in the envelope of
// its messages.
type importOp struct {
	plan.OpBase
	st  *stream
	ac  *api.Call
	req *jsapi.ImportRequest
	// The results of Plan.
	state *jsapi.ImportState
	d     *plan.StreamDescription // nil if the state has not changed
	err   *jsapi.Error
}

// Plan implements plan.Op.
func (o *importOp) Plan(p *plan.Planner) uint64 {
	st, s := o.st, o.st.Plan()
	o.state, o.d = st.Target.Import, nil
	if s == nil || st.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.err = o.check(s)
	alreadyDone := o.state != nil && o.state.Done
	if o.err != nil || o.req.Source == "" || alreadyDone {
		return st.DependsOn()
	}
	before := s.State().LastSeq
	o.err = o.appendMessages(s, p.Now())
	next := &jsapi.ImportState{Source: o.req.Source, LastSeq: s.State().LastSeq, Done: o.req.Done}
	nothingStored := o.err != nil && next.LastSeq == before
	unchanged := o.state != nil && *next == *o.state
	if nothingStored || unchanged {
		return st.DependsOn()
	}
	o.state = next
	o.d = &plan.StreamDescription{
		Account: st.Row.Account, Config: st.Config(), Created: st.Created, IDsExpired: st.Target.IDsExpired, Import: next,
		FirstID: st.FirstID, Rewind: st.Target.Lineage.Rewind,
	}
	st.useDescription(o.d)
	s.Describe(o.d.Encode())
	if next.Done {
		st.tasks.ResumeAge(s)
	}
	return st.Changed(p)
}

// check decides whether the stream accepts this import.
func (o *importOp) check(s *plan.Stream) *jsapi.Error {
	cfg, text := o.st.Config(), ""
	switch state := o.state; {
	case state != nil && o.req.Source == "":
	case state != nil && state.Source != o.req.Source:
		text = fmt.Sprintf("the stream was imported from another source, %q", state.Source)
	case state != nil && state.Done && !o.req.Done:
		text = "the import of this stream is done; to import it again, delete the stream"
	case state != nil:
	case s.State().LastTime != 0:
		text = "the stream has had a publish, and an import is accepted only before the first one"
	case cfg.DeadLetterFor() != "":
		text = "a dead-letter stream accepts no import"
	case cfg.HistoryFor() != "":
		text = "a history stream accepts no import"
	case !o.st.consumers.Empty():
		text = `the stream has consumers; delete them before the import with "nats consumer rm"`
	}
	if text != "" {
		return jsapi.WithText(jsapi.CodeBadRequest, text)
	}
	return nil
}

// appendMessages plans the messages and the gap of the request that the stream lacks, up to the first that fails.
func (o *importOp) appendMessages(s *plan.Stream, now int64) *jsapi.Error {
	req, last := o.req, s.State().LastSeq
	messages := req.Messages
	for ; len(messages) > 0 && messages[0].Sequence <= last; messages = messages[1:] {
		if m := s.Planned(messages[0].Sequence); m == nil || m.Time != messages[0].Time.UnixNano() {
			return jsapi.ErrWrongLastSequence(last) // not a retry of an earlier request
		}
	}
	switch {
	case len(messages) == 0 && req.LastSeq <= last:
		return nil
	case req.After > last:
		return jsapi.ErrWrongLastSequence(last)
	case o.st.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	case !o.st.consumers.Empty():
		return jsapi.WithText(jsapi.CodeBadRequest, "the stream has consumers; an import stores its messages first")
	case last != s.Applied().LastSeq: // only then does a gap cost nothing
		return jsapi.WithText(jsapi.CodeStreamTooManyRequests, "the last batch of the import is not committed yet; retry")
	}
	s.SkipTo(req.LastSeq, max(jsapi.UnixNano(req.LastTime), 0))
	for _, m := range messages {
		err := o.st.Target.StoreImported(s, &record.Message{
			Seq: m.Sequence, Time: m.Time.UnixNano(), Subject: m.Subject, Header: m.Header, Payload: m.Data,
		}, now)
		if err != nil {
			return err
		}
	}
	return nil
}

// Done implements plan.Op.
func (o *importOp) Done(*plan.Planner) {
	if o.d != nil {
		changed := o.st.applied.Import.Open() != o.d.Import.Open()
		o.st.applied = o.d
		if changed {
			o.st.syncSources()
		}
	}
	reply := jsapi.ImportResponse{Response: jsapi.NewResponse(jsapi.VerbStreamImport), Import: o.state}
	reply.Error = o.err
	if o.err != nil {
		o.ac.Failed()
	}
	o.ac.Answer(reply)
}

// Fail implements plan.Op.
func (o *importOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }

// keepParts is how long the leader keeps the parts of a payload after the last one came.
const keepParts = time.Minute

// importParts is the beginning of the payload of one imported message. It exists only in the leader's memory, and
// counts in the group's budget.
type importParts struct {
	e    *Engine
	seq  uint64
	data []byte
}

// Due implements leader.Timer. It drops the parts.
func (p *importParts) Due(int64) {
	p.truncate(0)
	p.data = nil
	p.e.Timers.Set(p, 0)
}

func (p *importParts) truncate(size int) {
	p.e.Planner.Release(len(p.data) - size)
	p.data = p.data[:size]
}

// usePart keeps the request's part, or puts the kept parts before the payload of its first message.
func (st *stream) usePart(req *jsapi.ImportRequest) *jsapi.Error {
	if state := st.Target.Import; !state.Open() || state.Source != req.Source {
		return jsapi.WithText(jsapi.CodeBadRequest, "the stream has no open import from this source")
	}
	if st.parts == nil {
		st.parts = &importParts{e: st.e}
	}
	p, part := st.parts, req.Part
	if part == nil {
		m := req.Messages[0]
		part = &jsapi.ImportPart{Seq: m.Sequence, Offset: req.PartBytes, Data: m.Data}
	}
	if part.Offset > 0 && (part.Seq != p.seq || part.Offset > len(p.data)) {
		return jsapi.WithText(jsapi.CodeClusterNotAvail, "the leader lacks earlier parts of the payload; send all again")
	}
	p.seq = part.Seq
	p.truncate(part.Offset)
	if req.Part == nil {
		m := req.Messages[0]
		m.Data = slices.Concat(p.data, m.Data)
		p.Due(0)
		return api.CheckImportSize(m.Sequence, len(m.Header)+len(m.Data), st.account.MaxPayload())
	}
	if bad := api.CheckImportSize(part.Seq, part.Offset+len(part.Data), st.account.MaxPayload()); bad != nil {
		return bad
	}
	if !st.e.Planner.Admit(len(part.Data)) {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	p.data = append(p.data, part.Data...)
	st.e.Timers.Set(p, st.e.Term.Now()+int64(keepParts))
	return nil
}
