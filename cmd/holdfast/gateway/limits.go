package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/fairshare"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// transferTimeout is how long a caller may take to send a body, or to receive a reply or a page of events.
	transferTimeout = 10 * time.Second
	// Bodies and the server's replies share bodyMemory and replyMemory, except those of up to smallBytes, which large ones
	// therefore cannot hold up.
	smallBytes, bodyMemory, replyMemory = 8 << 10, 64 << 20, 16 << 20
	pageBytes                           = 256 << 10
	// Streams prepare parallelPages pages of stored output at a time. With more, each page would take longer, and no order
	// of service could help anybody. A turn lasts at most turnTime, so that a queue without a leader blocks no other.
	parallelPages, turnTime = 8, 250 * time.Millisecond
	turnTimeout             = 3 * transferTimeout
)

// admit counts the request. A follower counts as such from its start, so that a wave of reconnects displaces no enqueue.
func (x *exchange) admit() error {
	x.bodyClaim = x.bodyBytes.NewClaim(x.holderName(), x.uploadEviction.evict)
	x.replyClaim = x.replyBytes.NewClaim(x.holderName(), x.writeEviction.evict)
	waitsForJob := x.route.name == "get" && x.wait > 0
	if waitsForJob || x.route.name == "events" {
		return x.becomeFollower()
	}
	return x.takeSlot(x.requests, "requests", x.uploadEviction.evict)
}

// holderName names the link or the login whose share of the limits the request uses.
func (x *exchange) holderName() string {
	if x.link != nil {
		return x.query.Get("signature")
	}
	return x.option("Authorization")
}

func (x *exchange) becomeFollower() error {
	err := x.takeSlot(x.followers, "followers", func() {
		x.waitEviction.evict()
		x.writeEviction.evict()
	})
	x.isFollower = err == nil
	return err
}

func (x *exchange) takeSlot(slots *fairshare.Budget, noun string, onEvict func()) error {
	slot := slots.NewClaim(x.holderName(), onEvict)
	if !slot.Take(1) {
		return overloaded("the gateway has %d %s, which is its --max-%[2]s", slots.Limit(), noun)
	}
	x.slot.Release()
	x.slot = slot
	return nil
}

// waitContext returns a context that also ends with the shutdown, an eviction, and a link's expiry.
func (x *exchange) waitContext(parent context.Context) (ctx context.Context, release func()) {
	var cancel context.CancelFunc
	if x.link != nil {
		ctx, cancel = context.WithDeadline(parent, x.link.Expires)
	} else {
		ctx, cancel = context.WithCancel(parent)
	}
	x.waitEviction.setInterrupt(cancel)
	stop := context.AfterFunc(x.draining, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

func (x *exchange) holdBodyBytes(total int64) error {
	missing := total - x.bodyClaim.Amount()
	if total > smallBytes && missing > 0 && !x.bodyClaim.Take(missing) {
		return overloaded("the gateway's memory for large bodies is in use")
	}
	return nil
}

// discardBody follows a rejection. Many clients read the reply only after they have sent the whole body.
func (x *exchange) discardBody() {
	if x.bodyPending && x.request.ProtoMajor == 1 && http.NewResponseController(x.writer).Flush() == nil {
		_, _ = io.CopyN(io.Discard, x.request.Body, bodyMemory) // the connection is closed in any case
	}
}

// awaitTurn comes before the request for a page. A request that waits for new output needs no turn.
func (f *follower) awaitTurn(ctx context.Context) (endTurn func(), _ error) {
	f.replyClaim.Release() // the previous page has been sent
	if f.wait > 0 {
		f.turn = nil
		return func() {}, nil
	}
	if f.turn == nil {
		f.turn = f.pageTurns.NewClaim(f.holderName(), func() {})
	}
	bounded, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	if !f.turn.Await(bounded, 1) {
		return nil, overloaded("too many event streams are reading stored output")
	}
	release := sync.OnceFunc(f.turn.Release)
	timer := time.AfterFunc(turnTime, release)
	return func() {
		timer.Stop()
		release()
	}, nil
}

// readInfo sends JOB.INFO, and holds memory for the reply until the next call. request returns the body for a wait. If
// there is no memory, the reply is dropped and requested again later, so slow callers cannot pile up pages.
func (x *exchange) readInfo(ctx context.Context, wait time.Duration, request func(wait string) any, reply any) (err error) {
	x.replyClaim.Release()
	x.writeEviction.reset()
	var data []byte
	if wait > 0 {
		data, err = x.session.Poll(ctx, x.queue, request(wait.String()), wait)
	}
	wasInterrupted := natspool.IsTemporary(err) && ctx.Err() == nil
	if wait <= 0 || wasInterrupted {
		data, err = x.session.Read(ctx, jsapi.VerbJobInfo, x.queue, request(""))
	}
	if size := min(int64(len(data)), replyMemory); size > smallBytes && !x.replyClaim.Take(size) {
		bounded, cancel := context.WithTimeout(ctx, transferTimeout)
		defer cancel()
		if !x.replyClaim.Await(bounded, max(size, pageBytes)) {
			return overloaded("the gateway's memory for large replies is in use")
		}
		data, err = x.session.Read(ctx, jsapi.VerbJobInfo, x.queue, request(""))
	}
	if err != nil {
		return err
	}
	if !x.pin.Accepts(data) {
		return cmp.Or[error](x.checkQueueAge(), jsapi.WithText(jsapi.CodeNoMessageFound, jobclient.ErrQueueReplaced.Error()))
	}
	return json.Unmarshal(data, reply)
}

func (x *exchange) releaseBody() {
	x.bodyClaim.Release()
	x.body = nil
}

func (x *exchange) releaseAll() {
	x.releaseBody()
	x.replyClaim.Release()
	if x.session != nil {
		x.pool.Release(x.session)
	}
	x.slot.Release()
}
