package trail

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

// The limits apply to each action of each account, so that a flood of purges cannot hide a delete.
const (
	period         = time.Minute
	linesPerStream = 10
	maxStreams     = 200
)

// Message is that of every line which describes one action.
const Message = "destructive action"

// RestoreAt returns the field with the moment to which an archive must be exported to undo an action. It is a text, because
// the log's format for times drops the nanoseconds.
func RestoreAt(before time.Time) zap.Field {
	return zap.String("restore_at", before.UTC().Format(time.RFC3339Nano))
}

// Trail writes the lines of one node.
type Trail struct {
	log     *zap.Logger
	tasks   *scope.Scope
	origins ports.Origins

	mu      sync.Mutex
	tallies map[kind]map[string]*tally // by stream, with "" for those beyond maxStreams; nil between periods
}

type kind struct{ account, action string }

// A tally counts the requests of the current period.
type tally struct{ logged, omitted, omittedMessages uint64 }

// New returns a Trail that writes its last summaries when tasks end. origins may be nil.
func New(log *zap.Logger, tasks *scope.Scope, origins ports.Origins) *Trail {
	return &Trail{log: log, tasks: tasks, origins: origins}
}

// Record logs a request that Covers has accepted. It does not wait for other nodes.
func (t *Trail) Record(r *Request) {
	e := describe(r)
	if e == nil || !t.admit(kind{r.Account, e.action}, r.Stream, e.messages) {
		return
	}
	fields := []zap.Field{zap.String("action", e.action), zap.String("account", r.Account), zap.String("stream", r.Stream)}
	if e.messages > 0 {
		fields = append(fields, zap.Uint64("messages", e.messages))
	}
	fields = append(fields, e.details...)
	if r.Target != nil && !r.Target.Before.IsZero() {
		fields = append(fields, RestoreAt(r.Target.Before))
	}
	account, inbox := r.Account, r.Inbox
	t.tasks.Go(func() {
		fields = append(fields, t.origins.Describe(t.tasks.Ctx, account, inbox)...)
		t.log.Info(Message, fields...)
	})
}

// admit counts a request, and reports whether it gets a line of its own.
func (t *Trail) admit(k kind, stream string, messages uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tallies == nil {
		t.tallies = map[kind]map[string]*tally{}
		t.tasks.Go(t.summarizePeriod)
	}
	if t.tallies[k] == nil {
		t.tallies[k] = map[string]*tally{"": {logged: linesPerStream}}
	}
	streams := t.tallies[k]
	if streams[stream] == nil && len(streams) <= maxStreams {
		streams[stream] = new(tally)
	}
	count, tracked := streams[stream]
	if !tracked {
		count = streams[""]
	}
	if count.logged < linesPerStream {
		count.logged++
		return true
	}
	count.omitted++
	count.omittedMessages += messages
	return false
}

func (t *Trail) summarizePeriod() {
	scope.Sleep(t.tasks.Ctx, period)
	t.mu.Lock()
	tallies := t.tallies
	t.tallies = nil
	t.mu.Unlock()
	for k, streams := range tallies {
		for stream, count := range streams {
			if count.omitted > 0 {
				t.log.Info("further destructive actions in the last minute",
					zap.String("action", k.action), zap.String("account", k.account), zap.String("stream", stream),
					zap.Uint64("requests", count.omitted), zap.Uint64("messages", count.omittedMessages))
			}
		}
	}
}
