package streamcopy

import (
	"context"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxSessions bounds the backups and restores of one account on one node.
	maxSessions = 8
	// stallTimeout is how long a session waits for its client.
	stallTimeout = 10 * time.Second

	errLeaderChanged interruptedError = "the stream's leader changed or is stopping; run the command again"
)

// Limiter counts the sessions of a node. The zero value is ready, and it is safe for concurrent use.
type Limiter struct {
	mu       sync.Mutex
	accounts map[string]int
}

func (l *Limiter) acquire(account string) *jsapi.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.accounts[account] == maxSessions {
		return jsapi.WithText(jsapi.CodeStreamTooManyRequests,
			fmt.Sprintf("the account already has %d stream backups and restores in progress; retry later", maxSessions))
	}
	if l.accounts == nil {
		l.accounts = make(map[string]int)
	}
	l.accounts[account]++
	return nil
}

func (l *Limiter) release(account string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.accounts[account]--
}

// Session is one backup or restore. Its methods block, so they must not run on the engine's goroutine.
type Session struct {
	// Stream is read only in steps, except for its Group.
	Stream  *leader.Stream
	ID      record.StreamID
	Name    string
	Account *accounts.Account
	// Call is the request that began the session.
	Call    *api.Call
	Limiter *Limiter
}

// advisory has the fields of the four advisories of backups and restores.
type advisory struct {
	jsapi.Event
	Stream string             `json:"stream"`
	State  *jsapi.StreamState `json:"state,omitempty"`
	Start  time.Time          `json:"start,omitzero"`
	End    time.Time          `json:"end,omitzero"`
	Bytes  *int64             `json:"bytes,omitempty"`
	Domain string             `json:"domain,omitempty"`
	Error  string             `json:"error,omitempty"`
}

func (s *Session) advise(token, kind string, a *advisory) {
	a.Event, a.Stream = leader.Event("io.nats.jetstream.advisory.v1."+kind), s.Name
	s.Account.Advise("$JS.EVENT.ADVISORY.STREAM."+token+"."+s.Name, a)
}

func (s *Session) log() *zap.Logger {
	return s.Stream.Group.Log.With(zap.String("account", s.Account.Name), zap.String("stream", s.Name))
}

// planFunc plans a step, and returns the envelope that the session then waits for. It may be called again after a rebuild.
type planFunc func(p *plan.Planner, s *plan.Stream) (tick uint64, err error)

// step is an operation of a session.
type step struct {
	plan.OpBase
	stream *leader.Stream
	run    planFunc
	err    error
	result chan error
}

// submit plans a step in the stream's lane.
func (s *Session) submit(run planFunc) *step {
	op := &step{stream: s.Stream, run: run, result: make(chan error, 1)}
	s.Stream.Group.Post(func() { s.Stream.Submit(op) })
	return op
}

// Plan implements plan.Op.
func (o *step) Plan(p *plan.Planner) (tick uint64) {
	s := o.stream.Plan()
	if s == nil || o.stream.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	tick, o.err = o.run(p, s)
	return tick
}

// Done implements plan.Op.
func (o *step) Done(*plan.Planner) { o.result <- o.err }

// Fail implements plan.Op. Either the term ends, or the step is late and Done still follows.
func (o *step) Fail(bool) {}

func (o *step) wait(ctx context.Context) error {
	select {
	case err := <-o.result:
		return err
	case <-ctx.Done():
		return errLeaderChanged
	}
}

// subscribe returns once the hub has the subscription, so that it reaches the client's server before the reply does.
func (s *Session) subscribe(ctx context.Context, subject string, handle func(*ports.Msg)) (cancel func(), err error) {
	cancel, err = s.Account.Serve(subject, handle)
	if err == nil {
		err = s.Account.Conn.Flush(ctx)
		if err != nil {
			cancel()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot subscribe to %s: %w", subject, err)
	}
	return cancel, nil
}

// signal wakes the receiver of a channel whose capacity is one.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
