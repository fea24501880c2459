package consumer

import (
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Call answers an API request about the consumers of the stream. It returns false if the verb is another one.
func (st *Set) Call(ac *api.Call) bool {
	e := st.scheduler
	switch ac.Req.Verb {
	case jsapi.VerbConsumerCreate, jsapi.VerbConsumerDurableCreate:
		e.createConsumer(st, ac)
	case jsapi.VerbJobDeclare:
		st.declareConsumer(ac)
	case jsapi.VerbConsumerInfo:
		e.consumerInfo(st, ac)
	case jsapi.VerbConsumerNames:
		e.consumerNames(st, ac)
	case jsapi.VerbConsumerList:
		e.consumerList(st, ac)
	case jsapi.VerbConsumerDelete:
		if bad := ac.Empty(); bad != nil {
			ac.Error(bad)
			return true
		}
		st.SubmitCall(&deleteConsumerOp{set: st, ac: ac}, ac)
	case jsapi.VerbConsumerPause:
		e.pauseConsumer(st, ac)
	case jsapi.VerbConsumerReset:
		st.resetConsumer(ac)
	case jsapi.VerbConsumerUnpin:
		st.unpin(ac)
	default:
		return false
	}
	return true
}

// Pull is a pull request. Err is why Request could not be parsed.
type Pull struct {
	Subject, Reply string
	Header         []byte
	Request        jsapi.NextRequest
	Err            error
}

// Pull handles a pull request.
func (st *Set) Pull(m *Pull) {
	e := st.scheduler
	c := st.consumerOfPull(m.Subject)
	if c == nil || c.gone {
		if e.Term.Check() == nil {
			st.out.NoResponders(m.Subject, m.Reply)
		}
		return
	}
	if v, _ := jsapi.HeaderGet(m.Header, jsapi.HdrRequiredLevel); !c.cfg.IsPush() && !jsapi.APILevelSupported(v, api.Level) {
		st.out.Send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusRequiredLevel), nil) // any leader would reply the same
		return
	}
	if c.cfg.AckPolicy != jsapi.AckNone {
		e.offsets.notePull(st.out, st.Row.Account, m.Reply)
	}
	c.used = true
	c.syncMachine(e)
	c.afterCall(e, c.machine.PullFrom(e.actions[:0], &m.Request, m.Err, m.Reply, originOf(m), e.Clock.Now()))
}

// consumerOfPull returns the consumer that the subject of a pull names, or nil.
func (st *Set) consumerOfPull(subject string) *consumer {
	return st.consumers[subject[strings.LastIndexByte(subject, '.')+1:]]
}

// DropPulls silently ends the waiting pulls that were sent to subject with a reply subject.
func (st *Set) DropPulls(subject, reply string) {
	if c := st.consumerOfPull(subject); c != nil && !c.gone {
		c.machine.DropRequests(reply)
	}
}

// isStale reports whether an ack is for a message that this stream never had: one of an earlier stream with its name, or
// one that a restore has lost. Its sequence may now be that of a message which the worker has never seen.
func (st *Set) isStale(c *consumer, tok *jsapi.AckReply) bool {
	if c.machine.IsPending(tok) {
		return false
	}
	s, created := st.Plan(), st.Created.UnixNano()
	if m := s.Get(tok.StreamSeq); m != nil {
		isRestored := st.FirstID != 0 // it may have replaced a younger queue
		return tok.Timestamp != 0 && tok.Timestamp != m.Time && (isRestored || tok.Timestamp < max(m.Time, created))
	}
	// The message has left. If it was imported or mirrored, it may be older than its stream; a repeated ack is confirmed.
	inImport := st.Target.Import != nil && tok.StreamSeq <= st.Target.Import.LastSeq
	imported := st.Config().Mirror != nil || inImport
	predatesStream := tok.Timestamp != 0 && tok.Timestamp < created && !imported
	return s.Skipped.Contains(tok.StreamSeq) || predatesStream
}

// Ack handles an acknowledgement.
func (st *Set) Ack(subject, reply string, header, body []byte) {
	e := st.scheduler
	tok, ok := jsapi.ParseAckReply(subject)
	if !ok {
		if !st.ackMany(subject, reply, header, body) && e.Term.Check() == nil {
			st.out.NoResponders(subject, reply)
		}
		return
	}
	if tok.Stream != st.Row.Name {
		return // the long form, for a domain that is named like this stream
	}
	c := st.consumers[tok.Consumer]
	if c == nil || c.gone || c.cfg.AckPolicy == jsapi.AckNone || c.cfg.AckPolicy == jsapi.AckFlowControl {
		if e.Term.Check() == nil {
			st.out.NoResponders(subject, reply)
		}
		return
	}
	if st.isStale(c, &tok) {
		switch {
		case e.Term.Check() != nil:
		case c.jobs == nil:
			st.out.NoResponders(subject, reply)
		case reply != "": // a worker repeats a reply that has no responders
			st.out.SendFenced(reply, nil, []byte(jsapi.ReplyErrLeaseLost))
		}
		return
	}
	c.used = true
	if c.jobs != nil {
		c.jobs.Ack(&tok, header, body, reply)
		return
	}
	c.syncMachine(e)
	c.afterCall(e, c.machine.Ack(e.actions[:0], &tok, body, reply, e.Clock.Now()))
}
