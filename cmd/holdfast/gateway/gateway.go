package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/fairshare"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// A gateway has the state that all requests share.
type gateway struct {
	config  *Command
	secrets signedlink.Secrets
	pool    *natspool.Pool
	log     *logger
	metrics metrics
	openAPI func() ([]byte, error)

	draining context.Context //nolint:containedctx // ends when the shutdown begins
	drain    context.CancelFunc

	requests, followers, bodyBytes, replyBytes, pageTurns *fairshare.Budget
	connections                                           atomic.Int64
}

func newGateway(env *shell.Env, config *Command, secrets signedlink.Secrets) *gateway {
	g := &gateway{
		config: config, secrets: secrets, openAPI: sync.OnceValues(convertOpenAPI),
		log:        &logger{out: env.Stderr, printed: map[string]time.Time{}},
		requests:   fairshare.New(int64(config.Limits.MaxRequests)),
		followers:  fairshare.New(int64(config.Limits.MaxFollowers)),
		bodyBytes:  fairshare.New(bodyMemory),
		replyBytes: fairshare.New(replyMemory),
		pageTurns:  fairshare.New(parallelPages),
	}
	g.draining, g.drain = context.WithCancel(env.Context)
	g.pool = natspool.New(env.Context, natspool.Config{
		Connection: config.Connection, MaxLogins: config.Limits.MaxLogins, Log: g.log.printf,
	})
	g.metrics = newMetrics(g)
	return g
}

func (g *gateway) close() {
	g.drain()
	g.pool.Close()
}

// An exchange is one request and its reply.
type exchange struct {
	*gateway
	target
	writer  http.ResponseWriter
	request *http.Request

	link    *signedlink.Validity // nil unless the request is a valid link
	session *natspool.Session
	pin     jobclient.QueuePin
	body    []byte
	// bodyPending is set until the request's body has been read.
	bodyPending bool
	challenge   string // the value to echo, if any

	// slot counts the request among the followers or the other requests.
	slot, bodyClaim, replyClaim *fairshare.Claim
	isFollower                  bool
	// An eviction interrupts only an upload, a wait or a stalled write, and never a change of a job.
	uploadEviction, waitEviction, writeEviction eviction

	status    int
	streaming bool
}

func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began := time.Now()
	x := &exchange{gateway: g, writer: w, request: r, bodyPending: r.ContentLength != 0}
	if x.bodyPending {
		_ = http.NewResponseController(w).SetReadDeadline(began.Add(transferTimeout)) // fails only on a closed connection
	}
	defer x.discardBody()
	defer x.releaseAll()
	if err := x.serve(r.Context()); err != nil {
		x.reportFailure(err)
	}
	route := cmp.Or(x.route.name, "other")
	g.metrics.replies.WithLabelValues(route, strconv.Itoa(x.status)).Inc()
	if !x.isFollower {
		g.metrics.durations.WithLabelValues(route).Observe(time.Since(began).Seconds())
	}
}

func (x *exchange) serve(ctx context.Context) error {
	if err := x.parseTarget(); err != nil {
		return err
	}
	if x.isSigned() {
		x.writer.Header().Set("Access-Control-Allow-Origin", "*")
		if x.request.Method == http.MethodOptions {
			x.replyToPreflight()
			return nil
		}
	}
	if err := x.findRoute(); err != nil {
		return err
	}
	if x.route.public {
		return x.route.serve(x, ctx)
	}
	// The login comes before the limits, so that a made-up login evicts nobody.
	for _, step := range [...]func() error{x.checkOrigin, x.readArguments, x.logIn, x.admit, x.readBody} {
		if err := step(); err != nil {
			return err
		}
	}
	if err := x.confineLink(ctx); err != nil {
		return err
	}
	if x.replyToChallenge() {
		return nil
	}
	return x.route.serve(x, ctx)
}

// replyJSON sends a value whose encoding cannot fail.
func (x *exchange) replyJSON(status int, value any) {
	body, _ := json.Marshal(value)
	x.reply(status, "application/json", append(body, '\n'))
}

func (x *exchange) reply(status int, contentType string, body []byte) {
	x.writer.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.writeHeader(status, contentType)
	x.limitWriteOnEviction(evictedReplyTime)
	defer x.writeEviction.setInterrupt(nil)
	_, _ = x.writer.Write(body) // the caller may be gone
}

func (x *exchange) writeHeader(status int, contentType string) {
	header := x.writer.Header()
	if contentType != "" {
		header.Set("Content-Type", contentType)
	}
	if x.request.Method == http.MethodGet || x.request.Method == http.MethodHead {
		header.Set("Cache-Control", "no-store, no-transform")
		header.Set("X-Content-Type-Options", "nosniff")
	}
	// net/http would wait for a pending body before it replies. Idle connections of rejected requests would fill the limit.
	hasNoSlot := status == http.StatusTooManyRequests && x.slot == nil
	if x.request.ProtoMajor == 1 && (x.bodyPending || hasNoSlot) {
		header.Set("Connection", "close")
	}
	x.status = status
	_ = http.NewResponseController(x.writer).SetWriteDeadline(time.Now().Add(transferTimeout)) // the write reports errors
	x.writer.WriteHeader(status)
}
