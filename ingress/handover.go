package ingress

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/handover"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
)

// Successors carries the publishes of a planned transfer to the next leader. Both methods call Server.Handover with the
// page on other nodes.
type Successors interface {
	// Announce sends a page to the other voters of a group. It waits only briefly for them.
	Announce(ctx context.Context, group uint32, page []byte)
	// Pass sends a page to the leader of a group.
	Pass(ctx context.Context, group uint32, page []byte) error
}

// Handover takes a page that a leader sent through its Successors.
func (s *Server) Handover(group uint32, payload []byte) error {
	page, err := handover.Decode(payload)
	if err != nil {
		return err
	}
	if page.Announce {
		s.expected.Announce(group, page.Term)
		return nil
	}
	e := s.engine(group)
	if e == nil || e.Term.Number() != page.Term+1 {
		return handover.ErrTooLate
	}
	return e.handover.Accept(page)
}

// newHandover returns the gate of a term that begins with an announced transfer, and otherwise nil.
func newHandover(e *engine) *handover.Gate {
	s := e.srv
	if !s.expected.Begin(e.group, e.Term.Number()) {
		return nil
	}
	return handover.NewGate(s.cfg.QueueBytes, func(p handover.Publish) {
		e.byNameMu.RLock()
		st := e.byName[directory.Key{Account: p.Account, Name: p.Stream}]
		e.byNameMu.RUnlock()
		if st != nil {
			st.enqueuePublish(&ports.Msg{Subject: p.Subject, Reply: p.Reply, Header: p.Header, Data: p.Data})
		} else if a := s.accounts.Get(p.Account); a != nil && p.Reply != "" {
			s.limbo.add(lost{acct: a, reply: p.Reply, stream: p.Stream, at: time.Now()})
		}
	})
}

func describePublish(st *stream, m *ports.Msg) handover.Publish {
	return handover.Publish{
		Account: st.acct.Name, Stream: st.name, Subject: m.Subject, Reply: m.Reply, Header: m.Header, Data: m.Data,
	}
}

// passPublishes gives publishes to the successor of e's term, and returns those that it may not have taken.
func passPublishes(ctx context.Context, e *engine, publishes []handover.Publish) []handover.Publish {
	to := e.srv.cfg.Successors
	if to == nil {
		return publishes
	}
	n, err := handover.Pass(e.Term.Number(), publishes, func(page []byte) error { return to.Pass(ctx, e.group, page) })
	if n < len(publishes) {
		e.Log.Info("publishes were not passed to the new leader; their outcome is unknown",
			zap.Int("publishes", len(publishes)-n), zap.Error(err))
	}
	return publishes[n:]
}
