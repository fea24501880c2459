package holdfast

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// defaultRequestTimeout is long enough for a leader election.
const defaultRequestTimeout = 15 * time.Second

// A Client enqueues and runs jobs. It is safe for concurrent use; share one, because concurrent enqueues then share
// messages. [Connect] and [New] return one.
type Client struct {
	backend        backend
	conn           *transport.Conn // without a link in a test client
	ownsConn       bool            // Connect has made the client
	optionsErr     error           // every call returns it
	natsOptions    []nats.Option
	domain         string
	requestTimeout time.Duration
	name           string
	logger         *slog.Logger
	middleware     []Middleware
	errorFields    fieldOptions
	tenantTokens   map[string]int
	queues         sync.Map // name to *queueInfo
	workers        sync.Map // each running *loop.Worker, to its queue
	failedWorkers  sync.Map // queue to the error with which its last worker has stopped
	localQueues    sync.Map // name to *localQueue
	storedNames    sync.Map // name to that of the queue, where they differ in case
	waits          sync.Map // queue to *resultWaits
	noWorker       sync.Map // the queues whose lack of a worker was logged, as keys
	warnedOnce     sync.Map // a key for each warning that is logged only once
	rejectsChanges bool     // a value that JSON changes is an error; true in a test client

	journals    journalCache
	downloads   downloads
	outputBytes atomic.Int64 // in the output buffers of the running jobs
}

func (c *Client) isTestClient() bool { return c.conn.Link == nil }

// A backend stores jobs and serves the job API. It is a server, or the memory of a [TestClient].
type backend interface {
	// publish stores jobs that all have the same subject. It sets the seq or the err field of each.
	publish(ctx context.Context, jobs []*Request)
	// call sends one request of the job API, and decodes its reply.
	call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error
}

// New returns a client that uses nc, which the caller still owns. Prefer [Connect] unless the application must share its
// connection. nc needs nats.MaxReconnects(-1) and nats.IgnoreAuthErrorAbort() to outlast any outage. If nc receives nothing
// for 8 seconds while a call or a worker waits for a ping, the client makes it reconnect.
//
// The client sends nothing while nc is disconnected. nats.ReconnectBufSize(-1) also keeps nats.go from buffering a job
// that is sent at the moment of a disconnect, and storing it after its call has returned [ErrUnconfirmed].
func New(nc *nats.Conn, options ...ClientOption) *Client {
	if nc == nil {
		panic("holdfast: New needs a connection; check the error of nats.Connect, and that the server is running")
	}
	c := newClientOn(transport.Borrow(nc, "").Link, options)
	c.name = nc.Opts.Name
	return c
}

// newClientOn returns a client that uses a link. Invalid options fail each later call, because New returns no error.
func newClientOn(link transport.Link, options []ClientOption) *Client {
	c := newClient(options)
	c.attach(transport.New(link, c.domain))
	c.optionsErr = c.checkOptions()
	if len(c.natsOptions) > 0 {
		c.optionsErr = invalidf("WithNATSOptions is for Connect; with New, pass the options to nats.Connect")
	}
	return c
}

func (c *Client) attach(conn *transport.Conn) {
	s := &server{Client: c}
	s.publisher = transport.Publisher{Conn: conn, FindQueue: s.findQueue}
	c.conn, c.backend = conn, s
}

func (c *Client) checkOptions() error {
	switch {
	case c.domain != "" && !isWord(c.domain, ".*>"):
		return invalidf("the domain %.100q has a space, a dot or a wildcard; check NATS_JS_DOMAIN and WithJSDomain",
			c.domain)
	case c.requestTimeout < time.Millisecond:
		return invalidf("the request timeout is %s; give WithRequestTimeout a millisecond or more", c.requestTimeout)
	}
	return c.errorFields.secrets.check()
}

func newClient(options []ClientOption) *Client {
	c := &Client{conn: &transport.Conn{}, tenantTokens: map[string]int{}, requestTimeout: defaultRequestTimeout}
	for _, option := range options {
		option(c)
	}
	return c
}

// A ClientOption configures a [Client].
type ClientOption func(*Client)

// WithLogger sets the logger for failed jobs and a worker's problems. The default is [slog.Default].
func WithLogger(logger *slog.Logger) ClientOption { return func(c *Client) { c.logger = logger } }

// WithRequestTimeout sets how long a call is retried without progress, before it returns [ErrUnconfirmed].
// The default is 15 seconds, which covers an election. Time behind other uploads on a slow link does not count; use the
// context to limit a call's total time. A job that may be stored is retried for 100 seconds at most, so that it is never
// stored twice.
func WithRequestTimeout(d time.Duration) ClientOption {
	return func(c *Client) { c.requestTimeout = min(d, wire.MaxDelay) }
}

// WithJSDomain sets the JetStream domain of a Holdfast cluster that is attached to other NATS servers.
func WithJSDomain(domain string) ClientOption { return func(c *Client) { c.domain = domain } }

// WithMiddleware adds middleware. The first is the outermost.
func WithMiddleware(middleware ...Middleware) ClientOption {
	return func(c *Client) { c.middleware = append(c.middleware, middleware...) }
}

// WithTenantToken says that a queue has the [Tenant] of each job in its subject, where NATS permissions can restrict it.
// Position 2 gives subjects such as orders.acme.ship. The client creates a missing queue with this layout; that of an
// existing queue is found without the option, if the user may declare the queue.
func WithTenantToken(queue string, position int) ClientOption {
	return func(c *Client) { c.tenantTokens[queue] = position }
}

// Middleware wraps enqueues and runs. Either function may be nil. Each calls next to continue, and returns its error.
type Middleware struct {
	// Enqueue wraps each call that enqueues jobs or builds an outbox row. It gets at least one job, all of one task,
	// and may change their arguments and headers.
	Enqueue func(ctx context.Context, jobs []*Request, next func(context.Context) error) error
	// Run wraps each run of a handler. A panic of the handler arrives as an error, and so does [ErrSuspended].
	Run func(ctx context.Context, job *Job, next func(context.Context) error) error
}

// runMiddleware calls next inside the middleware's hooks of one kind, which pick selects. The first hook is the outermost.
func runMiddleware[T any](ctx context.Context, middleware []Middleware, pick func(Middleware) hook[T], value T,
	next func(context.Context) error,
) error {
	for i, m := range middleware {
		if around := pick(m); around != nil {
			return around(ctx, value, func(ctx context.Context) error {
				return runMiddleware(ctx, middleware[i+1:], pick, value, next)
			})
		}
	}
	return next(ctx)
}

type hook[T any] = func(context.Context, T, func(context.Context) error) error

func enqueueHook(m Middleware) hook[[]*Request] { return m.Enqueue }

func runHook(m Middleware) hook[*Job] { return m.Run }

func (c *Client) log() *slog.Logger {
	if c.logger != nil {
		return c.logger
	}
	return slog.Default()
}

// callAPI sends a request of the job API, and retries it after temporary failures, such as a leader change. A request that
// carries the application's data first waits for the upload window, and that time does not count towards its timeout.
func (c *Client) callAPI(ctx context.Context, verb, queue string, request *apiRequest, reply any) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	deadline := time.Now().Add(c.requestTimeout + parseDuration(request.Wait) + request.extraTime)
	for try := 0; ; try++ {
		if size := len(request.Value) + len(request.Data); size > 0 {
			queued := time.Now()
			request.flight = c.conn.Admit(ctx, base64.StdEncoding.EncodedLen(size))
			deadline = deadline.Add(time.Since(queued))
		}
		downloadTime := c.conn.DownloadTime()
		bounded, cancel := c.conn.WithDeadline(ctx, deadline)
		err := c.backend.call(bounded, verb, c.storedName(queue), request, reply)
		request.flight.Release()
		temporary := errors.Is(err, transport.ErrTemporary)
		again := temporary && transport.Sleep(bounded, transport.Backoff(try))
		cancel()
		if try == 0 { // repeats are no progress
			deadline = deadline.Add(c.conn.DownloadTime() - downloadTime)
		}
		if err == nil && (verb == "SCHEDULE" || verb == "CONFIGURE") {
			c.localQueue(queue).setup.record(request)
		}
		if !temporary {
			return err
		}
		if !again {
			return c.errUnconfirmed(ctx, transport.MayHaveEffect, err)
		}
	}
}

// errUnconfirmed returns the error of a call that ended without an answer. last is the failure of its last try.
func (c *Client) errUnconfirmed(ctx context.Context, consequence string, last error) error {
	return transport.UnconfirmedError{Limit: c.requestTimeout, Consequence: consequence, Last: last, Ended: ctx.Err()}
}
