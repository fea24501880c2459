package engine

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

// A subscription is an open subscription of a stream.
type subscription struct {
	subject string
	cancel  func()
}

// subscribe subscribes to the stream's subjects, acks and pulls, and unsubscribes from subjects that it no longer has.
func (st *stream) subscribe() error {
	var order []string
	want := make(map[string]func(*ports.Msg))
	if !st.e.usesWildcards(st.account) {
		for _, w := range st.e.mgr.workerSubjects(st.account) {
			subject := w.before + st.name + w.after
			order = append(order, subject)
			want[subject] = func(m *ports.Msg) { st.onWorker(w.kind, m) }
		}
	}
	for _, subject := range st.directGetSubjects() {
		order = append(order, subject)
		want[subject] = func(*ports.Msg) {}
	}
	if !st.e.draining {
		for _, subject := range st.subscribableSubjects(st.servedSubjects()) {
			order = append(order, subject)
			want[subject] = st.onPublish
		}
	}
	// Unsubscribe first: two overlapping subscriptions would store a message twice.
	st.subs = slices.DeleteFunc(st.subs, func(s subscription) bool {
		unwanted := want[s.subject] == nil
		delete(want, s.subject)
		if unwanted {
			s.cancel()
		}
		return unwanted
	})
	st.subscribed.Store(true)
	for _, subject := range order {
		if want[subject] == nil {
			continue
		}
		cancel, err := st.account.Serve(subject, want[subject])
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
	st.e.mgr.unserved.Delete(st)
}

// unsubscribe ends the subscriptions of the term. Messages that the hub has already sent still reach their stream.
func (e *Engine) unsubscribe() {
	for _, cancel := range e.wildcards {
		cancel()
	}
	for _, st := range e.streams {
		st.cancelSubscriptions()
	}
}

// subscribableSubjects returns the subjects that can be subscribed, and records the others for UnservedSubjects. A stream
// has such subjects if it was created under higher limits or by an earlier release.
func (st *stream) subscribableSubjects(subjects []string) []string {
	mgr := st.e.mgr
	err := mgr.Rules.CheckSubjects(subjects...)
	if err == nil {
		mgr.unserved.Delete(st)
		return subjects
	}
	text := fmt.Sprintf("stream %q of account %q does not receive on all its subjects: %v; update or delete the stream",
		st.name, st.account.Name, err)
	if _, known := mgr.unserved.Swap(st, text); !known {
		st.e.Log.Warn("skipping a stream subject that cannot be subscribed", zap.String("stream", st.name), zap.Error(err))
	}
	return slices.DeleteFunc(slices.Clone(subjects), func(s string) bool { return mgr.Rules.CheckSubjects(s) != nil })
}

// UnservedSubjects describes each stream led by this node that has a subject which cannot be subscribed.
func (mgr *Manager) UnservedSubjects() []string {
	var out []string
	mgr.unserved.Range(func(_, text any) bool {
		out = append(out, fmt.Sprint(text))
		return true
	})
	slices.Sort(out)
	return out
}

// A workerSubject is a kind of subject on which workers send to a stream: before + stream name + after.
type workerSubject struct {
	before, after string
	kind          eventKind
}

// workerSubjects returns the subjects of acks, flow control and pulls. Acks come before pulls, so that a pull that is
// served never gets "no responders" from WatchPull.
func (mgr *Manager) workerSubjects(a *accounts.Account) []workerSubject {
	start := a.AckPrefix()
	subjects := []workerSubject{{start, ".>", evAck}, {"$JS.FC." + start[len("$JS.ACK."):], ".>", evAck}}
	for _, prefix := range mgr.Accounts.APIPrefixes() {
		subjects = append(subjects, workerSubject{prefix + pullwatch.NextPrefix, ".*", evPull})
	}
	return subjects
}

// usesWildcards reports whether the leader subscribes to the worker subjects of all the account's streams at once. Every
// node stores each subscription, and a new leader sends them all again, so this saves much with many streams. With
// several groups, or another JetStream in reach, the wildcards would attract the requests of other leaders.
func (e *Engine) usesWildcards(a *accounts.Account) bool {
	return a.Isolated && a.JetStream && e.layout.alone
}

// subscribeWildcards is called once the streams of the term are known; before that it would report them as missing.
func (e *Engine) subscribeWildcards() {
	for _, a := range e.mgr.Accounts.All() {
		if !e.usesWildcards(a) {
			continue
		}
		for _, w := range e.mgr.workerSubjects(a) {
			cancel, err := a.Serve(w.before+"*"+w.after, func(m *ports.Msg) { e.routeWildcard(a, w, m) })
			if err != nil {
				e.Log.Error("cannot subscribe to acks and pulls", zap.String("account", a.Name), zap.Error(err))
				e.Planner.Fatal(err)
				return
			}
			e.wildcards = append(e.wildcards, cancel)
		}
	}
}

// routeWildcard passes a message of a wildcard subscription to its stream, or replies as the server does for a subject
// without subscribers. It runs on the connection's goroutine.
func (e *Engine) routeWildcard(a *accounts.Account, w workerSubject, m *ports.Msg) {
	name, _, _ := strings.Cut(m.Subject[len(w.before):], ".")
	e.byNameMu.RLock()
	st := e.byName[directory.Key{Account: a.Name, Name: name}]
	e.byNameMu.RUnlock()
	switch {
	case st != nil && st.subscribed.Load():
		st.onWorker(w.kind, m)
	case m.Reply != "" && !a.Imports(m.Subject) && e.Term.Check() == nil && len(e.mgr.cfg.Layout().Groups) == 1:
		a.NoResponders(m.Subject, m.Reply)
	}
}

// onWorker passes an ack or a pull to the engine. It runs on the connection's goroutine.
func (st *stream) onWorker(kind eventKind, m *ports.Msg) {
	ev := event{kind: kind, stream: st, msg: m, at: time.Now()}
	switch st.e.events.offer(ev, m.Size()) {
	case full:
		st.e.mgr.rejectOverloaded(st.e.Term, &ev)
	case closed:
		if kind == evPull {
			st.endLatePull(m)
		}
	case taken:
	}
}

// flushRetry is the pause before a connection that was down is flushed again.
const flushRetry = 50 * time.Millisecond

// confirmSubscriptions closes e.serving once the hub has processed the subscriptions made so far. It returns false
// if the term ends first.
func (e *Engine) confirmSubscriptions() bool {
	for _, a := range e.mgr.Accounts.All() {
		for a.Conn.Flush(e.ctx) != nil {
			if !scope.Sleep(e.ctx, flushRetry) {
				return false
			}
		}
	}
	close(e.serving)
	return true
}
