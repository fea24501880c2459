package staging

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

// JetStream's limits. All but maxID can be set in limits.batch.
const (
	maxID                      = 64
	defaultTimeout             = 10 * time.Second
	defaultAtomicMessages      = 1000
	atomicPerStream, atomicAll = 50, 1000
	fastPerStream, fastAll     = 1000, 50_000
)

// Totals counts the open batches of a node. It is safe for concurrent use.
type Totals struct{ atomic, fast atomic.Int64 }

// Env connects the batches of a stream to its engine.
type Env struct {
	Stream *leader.Stream
	Totals *Totals
	// Unacked is the argument of publish.Op.CountUnacked.
	Unacked *int
	Reply   func(subject string, header, body []byte)
	Advise  func(subject string, advisory any)
}

// Stream holds the open batches of a stream. They outlast its unloading.
type Stream struct {
	env    Env
	group  *leader.Group
	atomic map[string]*atomicBatch
	fast   map[string]*fastBatch
}

// New returns a Stream without batches.
func New(env Env) *Stream {
	return &Stream{
		env: env, group: env.Stream.Group, atomic: make(map[string]*atomicBatch), fast: make(map[string]*fastBatch),
	}
}

// Take handles the message m of a loaded stream, whose operation is o, if it belongs to a kind of batch that the stream
// allows. Otherwise it returns false, and the caller submits o.
func (s *Stream) Take(o *publish.Op, m *ports.Msg) bool {
	cfg := s.env.Stream.Config()
	switch control := o.FastBatchReply(); {
	case control != "" && cfg.AllowBatched:
		s.takeFast(o, m.Reply, control)
	case control == "" && cfg.AllowAtomic && len(o.Headers().BatchID) > 0:
		s.takeAtomic(o, m)
	default:
		return false
	}
	return true
}

// Configure drops the open batches of the kinds that cfg does not allow. s may be nil.
func (s *Stream) Configure(cfg *jsapi.StreamConfig) {
	if s == nil {
		return
	}
	if !cfg.AllowAtomic {
		for _, b := range s.atomic {
			b.drop()
		}
	}
	if !cfg.AllowBatched {
		for _, b := range s.fast {
			b.forget()
		}
	}
}

// Close drops all open batches, when the stream is deleted or the term ends. s may be nil.
func (s *Stream) Close() { s.Configure(&jsapi.StreamConfig{}) }

// Export is Close for a planned transfer, after the planner has stopped. It appends to list what the successor needs to
// continue the batches. s may be nil.
func (s *Stream) Export(list []handover.Publish) []handover.Publish {
	if s == nil {
		return list
	}
	row := &s.env.Stream.Row
	for _, b := range s.atomic {
		for _, m := range b.messages {
			list = append(list, handover.Publish{
				Account: row.Account, Stream: row.Name, Subject: m.Subject, Header: m.Header, Data: m.Data, Staged: true,
			})
		}
	}
	for _, b := range s.fast {
		list = append(list, handover.Publish{Account: row.Account, Stream: row.Name, FastBatch: &b.FastBatch, Staged: true})
	}
	s.Close()
	return list
}

func (s *Stream) limits() quota.BatchLimits {
	if l := s.group.Quota.Limits(); l != nil {
		return l.Batch
	}
	return quota.BatchLimits{}
}

// deadline returns when a batch expires that has just had a message.
func (s *Stream) deadline() int64 {
	return jsapi.After(s.group.Clock.Now(), int64(positive(s.limits().Timeout, defaultTimeout)))
}

// countBatch adds a batch to total, unless the stream, which has open ones, or the node would exceed its limit.
func (s *Stream) countBatch(total *atomic.Int64, open, perStream, all int) bool {
	l := s.limits()
	if open >= positive(l.MaxPerStream, perStream) {
		return false
	}
	if total.Add(1) > int64(positive(l.MaxTotal, all)) {
		total.Add(-1)
		return false
	}
	return true
}

func positive[T int | time.Duration](setting, otherwise T) T {
	return cmp.Or(max(setting, 0), otherwise)
}

func levelSupported(o *publish.Op) bool {
	return jsapi.APILevelSupported(o.Headers().RequiredLevel, api.Level)
}

// reply sends a body, unless the stream has no_ack.
func (s *Stream) reply(subject string, body []byte) {
	if subject != "" && !s.env.Stream.Config().NoAck {
		s.env.Reply(subject, nil, body)
	}
}

func (s *Stream) reject(subject string, err *jsapi.Error) {
	s.reply(subject, jsapi.AppendPubError(nil, s.env.Stream.Row.Name, err))
}
