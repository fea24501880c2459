package ingress

import (
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
)

// A workerSubject is a kind of subject on which workers send to a stream: before + stream name + after.
type workerSubject struct {
	before, after string
	kind          eventKind
}

// workerSubjects returns the subjects of acks, flow control and pulls. Acks come before pulls, so that a pull that is
// served never gets "no responders" from watchPull.
func (a *account) workerSubjects() []workerSubject {
	start := a.acks().prefix()
	subjects := []workerSubject{{start, ".>", evAck}, {"$JS.FC." + start[len("$JS.ACK."):], ".>", evAck}}
	for _, prefix := range a.srv.prefixes {
		subjects = append(subjects, workerSubject{prefix + nextPrefix, ".*", evNext})
	}
	return subjects
}

// usesWildcards reports whether the leader subscribes to the worker subjects of all the account's streams at once. Every
// node stores each subscription, and a new leader sends them all again, so this saves much with many streams. With
// several groups, or another JetStream in reach, the wildcards would attract the requests of other leaders.
func (a *account) usesWildcards() bool {
	return a.Isolated && a.JetStream && a.srv.cfg.Groups == 1
}

// subscribeWildcards is called once the streams of the term are known; before that it would report them as missing.
func (e *engine) subscribeWildcards() {
	for _, a := range e.srv.accounts {
		if !a.usesWildcards() {
			continue
		}
		for _, w := range a.workerSubjects() {
			cancel, err := a.conn.Subscribe(w.before+"*"+w.after, func(m *Msg) { e.dispatch(a, w, m) })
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
func (e *engine) dispatch(a *account, w workerSubject, m *Msg) {
	name, _, _ := strings.Cut(m.Subject[len(w.before):], ".")
	e.byNameMu.RLock()
	st := e.byName[directory.Key{Account: a.Name, Name: name}]
	e.byNameMu.RUnlock()
	switch {
	case st != nil && st.subscribed.Load():
		st.onWorker(w.kind, m)
	case m.Reply != "" && !e.srv.imported(a, m) && e.Term.Check() == nil:
		a.NoResponders(m.Subject, m.Reply)
	}
}

// onWorker passes an ack or a pull to the engine. It runs on the connection's goroutine.
func (st *stream) onWorker(kind eventKind, m *Msg) {
	ev := event{kind: kind, stream: st, msg: m, at: time.Now()}
	switch st.e.q.offer(ev, m.size()) {
	case full:
		st.e.srv.overloaded(st.e.Term, &ev)
	case closed:
		if kind == evNext {
			st.turnAway(m)
		}
	case taken:
	}
}
