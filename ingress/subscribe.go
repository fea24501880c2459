package ingress

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
)

// A subscription is an open subscription of a stream.
type subscription struct {
	subject string
	cancel  func()
}

// subscribe opens the stream's subjects, its acks and its pulls on this node, and
// closes subjects that are not the stream's any more.
func (st *stream) subscribe() error {
	var order []string
	want := make(map[string]func(*ports.Msg))
	if !st.e.srv.usesWildcards(st.acct) {
		for _, w := range st.e.srv.workerSubjects(st.acct) {
			subject := w.before + st.name + w.after
			order, want[subject] = append(order, subject), func(m *ports.Msg) { st.onWorker(w.kind, m) }
		}
	}
	if !st.e.muted {
		for _, subject := range st.subscribable(st.served()) {
			order, want[subject] = append(order, subject), st.onPublish
		}
	}
	// What goes, goes first: two subscriptions that overlap would store a message twice.
	st.subs = slices.DeleteFunc(st.subs, func(s subscription) bool {
		unwanted := want[s.subject] == nil
		if delete(want, s.subject); unwanted {
			s.cancel()
		}
		return unwanted
	})
	st.subscribed.Store(true)
	for _, subject := range order {
		if want[subject] == nil {
			continue
		}
		cancel, err := st.acct.Conn.Subscribe(subject, want[subject])
		if err != nil {
			return err
		}
		delete(want, subject)
		st.subs = append(st.subs, subscription{subject, cancel})
	}
	return nil
}

// unsubscribe ends the subscriptions of a stream that is being deleted.
func (st *stream) unsubscribe() {
	st.subscribed.Store(false)
	st.cancelSubscriptions()
}

func (st *stream) cancelSubscriptions() {
	for _, s := range st.subs {
		s.cancel()
	}
	st.subs = nil
	st.e.srv.unserved.Delete(st)
}

// unsubscribe ends the subscriptions of the term. What the hub has already sent still reaches its stream.
func (e *engine) unsubscribe() {
	for _, cancel := range e.wildcards {
		cancel()
	}
	for _, st := range e.streams {
		st.cancelSubscriptions()
	}
}
