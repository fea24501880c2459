package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// transferTimeout is how long a caller may take to send a body, or to receive a reply or a page of events.
	transferTimeout = 10 * time.Second
	// Bodies and the server's replies share bodyMemory and replyMemory, except those of up to smallBytes, which large ones
	// therefore cannot hold up.
	smallBytes, bodyMemory, replyMemory = 8 << 10, 64 << 20, 16 << 20
	pageBytes                           = 256 << 10
)

// A budget counts a resource, and never waits.
type budget struct {
	limit int64
	used  atomic.Int64
}

func (b *budget) take(amount int64) bool {
	if b.used.Add(amount) > b.limit {
		b.release(amount)
		return false
	}
	return true
}

func (b *budget) release(amount int64) { b.used.Add(-amount) }

// admit counts the request. A follower counts as such from its start, so that a wave of reconnects displaces no enqueue.
func (x *exchange) admit() error {
	waitsForJob := x.route.name == "get" && x.wait > 0
	if waitsForJob || x.route.name == "events" {
		return x.becomeFollower()
	}
	return x.takeSlot(&x.requests, "requests")
}

func (x *exchange) becomeFollower() error { return x.takeSlot(&x.followers, "followers") }

func (x *exchange) takeSlot(slot *budget, noun string) error {
	if !slot.take(1) {
		return overloaded("the gateway has %d %s, which is its --max-%[2]s", slot.limit, noun)
	}
	if x.slot != nil {
		x.slot.release(1)
	}
	x.slot = slot
	return nil
}

// waitContext returns a context that also ends with the shutdown, and with a link's expiry.
func (x *exchange) waitContext(parent context.Context) (ctx context.Context, release func()) {
	var cancel context.CancelFunc
	if x.link != nil {
		ctx, cancel = context.WithDeadline(parent, x.link.Expires)
	} else {
		ctx, cancel = context.WithCancel(parent)
	}
	stop := context.AfterFunc(x.draining, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// readBody takes memory as the bytes arrive, so that a stalled sender holds little.
func (x *exchange) readBody() error {
	limit, announced := int64(x.config.Limits.MaxBody), x.request.ContentLength
	for x.bodyPending && max(announced, int64(len(x.body))) <= limit {
		if err := x.growBody(); err != nil {
			return err
		}
		n, err := x.request.Body.Read(x.body[len(x.body):cap(x.body)])
		x.body = x.body[:len(x.body)+n]
		switch {
		case errors.Is(err, io.EOF):
			x.bodyPending = false
		case errors.Is(err, os.ErrDeadlineExceeded):
			return newProblem(http.StatusRequestTimeout, "too_slow", "the body did not arrive within %s", transferTimeout)
		case err != nil:
			return invalid("the body is incomplete or malformed; send the request again")
		}
	}
	if max(announced, int64(len(x.body))) > limit {
		return newProblem(http.StatusRequestEntityTooLarge, "too_large",
			"the body exceeds the gateway's --max-body of %d bytes; store large data elsewhere", limit)
	}
	if x.request.Method != http.MethodPost {
		x.releaseBody()
	}
	if encoding := x.request.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return invalid("the gateway does not decode bodies; send the request without Content-Encoding")
	}
	return nil
}

// growBody leaves space for one byte beyond the expected size, to find the end.
func (x *exchange) growBody() error {
	if len(x.body) < cap(x.body) {
		return nil
	}
	expected := x.request.ContentLength
	if expected < 0 {
		expected = int64(x.config.Limits.MaxBody)
	}
	size := min(expected+1, max(smallBytes, 4*int64(cap(x.body))))
	err := x.holdBodyBytes(size)
	if err == nil {
		x.body = append(make([]byte, 0, size), x.body...)
	}
	return err
}

func (x *exchange) holdBodyBytes(total int64) error {
	if total <= smallBytes {
		return nil
	}
	if !x.bodyBytes.take(total - x.heldBodyBytes) {
		return overloaded("the gateway's memory for large bodies is in use")
	}
	x.heldBodyBytes = total
	return nil
}

// discardBody follows a rejection. Many clients read the reply only after they have sent the whole body.
func (x *exchange) discardBody() {
	if x.bodyPending && x.request.ProtoMajor == 1 && http.NewResponseController(x.writer).Flush() == nil {
		_, _ = io.CopyN(io.Discard, x.request.Body, bodyMemory) // the connection is closed in any case
	}
}

// readInfo sends JOB.INFO, and holds memory for the reply until the next call. request returns the body for a wait. If
// there is no memory, the reply is dropped and requested again later, so slow callers cannot pile up pages.
func (x *exchange) readInfo(ctx context.Context, wait time.Duration, request func(wait string) any, reply any) (err error) {
	x.releaseReply()
	var data []byte
	if wait > 0 {
		data, err = x.session.Poll(ctx, x.queue, request(wait.String()), wait)
	}
	wasInterrupted := natspool.IsTemporary(err) && ctx.Err() == nil
	if wait <= 0 || wasInterrupted {
		data, err = x.session.Read(ctx, jsapi.VerbJobInfo, x.queue, request(""))
	}
	switch size := min(int64(len(data)), replyMemory); {
	case size <= smallBytes:
	case x.replyBytes.TryAcquire(size):
		x.heldReplyBytes = size
	default:
		bounded, cancel := context.WithTimeout(ctx, transferTimeout)
		defer cancel()
		size = max(size, pageBytes)
		if x.replyBytes.Acquire(bounded, size) != nil {
			return overloaded("the gateway's memory for large replies is in use")
		}
		x.heldReplyBytes = size
		data, err = x.session.Read(ctx, jsapi.VerbJobInfo, x.queue, request(""))
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(data, reply)
}

func (x *exchange) releaseBody() {
	x.bodyBytes.release(x.heldBodyBytes)
	x.body, x.heldBodyBytes = nil, 0
}

func (x *exchange) releaseReply() {
	if x.heldReplyBytes > 0 {
		x.replyBytes.Release(x.heldReplyBytes)
		x.heldReplyBytes = 0
	}
}

func (x *exchange) releaseAll() {
	x.releaseBody()
	x.releaseReply()
	if x.session != nil {
		x.pool.Release(x.session)
	}
	if x.slot != nil {
		x.slot.release(1)
	}
}
