package streamcopy

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nuid"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Creation is the engine's side of a restore: a stream that is stored but not live. Its methods may block.
type Creation interface {
	// SetReply stores in the directory row where the result goes. From then on, the leader that activates or deletes the
	// stream replies.
	SetReply(subject string) error
	// Activate loads the stream and makes it live.
	Activate()
	// Abort deletes the stream. It returns when the name is free, or the term has ended.
	Abort(why *jsapi.Error)
}

// Restore replies to a STREAM.RESTORE, and fills the empty stream whose description is d. It stops storing when ctx, the
// term, ends. It may then wait for the client's next request in order to reject it, until closing is closed.
func (s *Session) Restore(ctx context.Context, closing <-chan struct{}, d *plan.StreamDescription, stream Creation) {
	if bad := s.Limiter.acquire(s.Account.Name); bad != nil {
		stream.Abort(bad)
		s.Call.Error(bad)
		return
	}
	defer s.Limiter.release(s.Account.Name)
	in := &upload{account: s.Account, ended: ctx.Done(), wake: make(chan struct{}, 1)}
	subject := jsapi.SnapshotRestoreSubject(s.Name, nuid.Next())
	unsubscribe, err := s.subscribe(ctx, subject, in.receive)
	if err != nil {
		stream.Abort(Failure(err))
		s.Call.Error(Failure(err))
		return
	}
	defer unsubscribe()
	began := time.Now().UTC()
	s.Call.Answer(jsapi.RestoreResponse{Response: jsapi.NewResponse(jsapi.VerbStreamRestore), DeliverSubject: subject})
	s.advise("RESTORE_CREATE", "restore_create", &advisory{})

	l := &loader{session: s, description: d}
	err = l.load(ctx, in)
	if err == nil {
		err = stream.SetReply(in.lastReply)
	}
	leaderReplies := err == nil
	if leaderReplies {
		err = l.finish(ctx)
	}
	s.advise("RESTORE_COMPLETE", "restore_complete", &advisory{Start: began, End: time.Now().UTC(), Bytes: &in.received})
	if err == nil {
		s.log().Info("stream restored", zap.Uint64("messages", l.messages), zap.Duration("took", time.Since(began)))
		stream.Activate()
		return
	}
	if ctx.Err() != nil {
		err = errLeaderChanged
	}
	in.reject()
	stream.Abort(Failure(err))
	if !leaderReplies && !errors.Is(err, errStalled) {
		last := api.Call{Req: jsapi.Request{Verb: jsapi.VerbStreamCreate}}
		s.Account.Send(in.awaitRequest(closing), nil, last.ErrorBody(Failure(err)))
	}
}

// Failure returns the reply for a restore that err has ended.
func Failure(err error) *jsapi.Error { return jsapi.NewError(jsapi.CodeStreamRestore, err) }
