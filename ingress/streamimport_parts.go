package ingress

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// keepParts is how long the leader keeps the parts of a payload after the last one came.
const keepParts = time.Minute

// importParts is the beginning of the payload of one imported message. It exists only in the leader's memory, and
// counts in the group's budget.
type importParts struct {
	e    *engine
	seq  uint64
	data []byte
}

// Due implements leader.Timer. It drops the parts.
func (p *importParts) Due(int64) {
	p.cut(0)
	p.data = nil
	p.e.Timers.Set(p, 0)
}

func (p *importParts) cut(size int) {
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
	p.cut(part.Offset)
	if req.Part == nil {
		m := req.Messages[0]
		m.Data = slices.Concat(p.data, m.Data)
		p.Due(0)
		return api.CheckImportSize(m.Sequence, len(m.Header)+len(m.Data), st.acct.MaxPayload())
	}
	if bad := api.CheckImportSize(part.Seq, part.Offset+len(part.Data), st.acct.MaxPayload()); bad != nil {
		return bad
	}
	if !st.e.Planner.Admit(len(part.Data)) {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	p.data = append(p.data, part.Data...)
	st.e.Timers.Set(p, st.e.Term.Now()+int64(keepParts))
	return nil
}
