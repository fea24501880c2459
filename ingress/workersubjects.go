package ingress

import (
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
)

// A workerSubject is a kind of subject on which workers send to a stream: before + stream name + after.
type workerSubject struct {
	before, after string
	kind          eventKind
}

// workerSubjects returns the subjects of acks, flow control and pulls. Acks come before pulls, so that a pull that is
// served never gets "no responders" from WatchPull.
func (s *Server) workerSubjects(a *accounts.Account) []workerSubject {
	start := a.AckPrefix()
	subjects := []workerSubject{{start, ".>", evAck}, {"$JS.FC." + start[len("$JS.ACK."):], ".>", evAck}}
	for _, prefix := range s.accounts.APIPrefixes() {
		subjects = append(subjects, workerSubject{prefix + pullwatch.NextPrefix, ".*", evNext})
	}
	return subjects
}

// usesWildcards reports whether the leader subscribes to the worker subjects of all the account's streams at once. Every
// node stores each subscription, and a new leader sends them all again, so this saves much with many streams. With
// several groups, or another JetStream in reach, the wildcards would attract the requests of other leaders.
func (s *Server) usesWildcards(a *accounts.Account) bool {
	return a.Isolated && a.JetStream && s.cfg.Groups == 1
}

// subscribeWildcards is called once the streams of the term are known; before that it would report them as missing.
func (e *engine) subscribeWildcards() {
	for _, a := range e.srv.accounts.All() {
		if !e.srv.usesWildcards(a) {
			continue
		}
		for _, w := range e.srv.workerSubjects(a) {
			cancel, err := a.Conn.Subscribe(w.before+"*"+w.after, func(m *ports.Msg) { e.dispatch(a, w, m) })
			if err != nil {
				e.Log.Error("cannot subscribe to acks and pulls", zap.String("account", a.Name), zap.Error(err))
				e.Planner.Fatal(err)
				return
			}
			e.wildcards = append(e.wildcards, cancel)
		}
	}
}

// dispatch passes a message of a wildcard subscription to its stream, or replies as the server does for a subject
// without subscribers. It runs on the connection's goroutine.
func (e *engine) dispatch(a *accounts.Account, w workerSubject, m *ports.Msg) {
	name, _, _ := strings.Cut(m.Subject[len(w.before):], ".")
	e.byNameMu.RLock()
	st := e.byName[directory.Key{Account: a.Name, Name: name}]
	e.byNameMu.RUnlock()
	switch {
	case st != nil && st.subscribed.Load():
		st.onWorker(w.kind, m)
	case m.Reply != "" && !a.Imports(m.Subject) && e.Term.Check() == nil:
		a.NoResponders(m.Subject, m.Reply)
	}
}

// onWorker passes an ack or a pull to the engine. It runs on the connection's goroutine.
func (st *stream) onWorker(kind eventKind, m *ports.Msg) {
	ev := event{kind: kind, stream: st, msg: m, at: time.Now()}
	switch st.e.q.offer(ev, ports.Size(m)) {
	case full:
		st.e.srv.overloaded(st.e.Term, &ev)
	case closed:
		if kind == evNext {
			st.turnAway(m)
		}
	case taken:
	}
}
