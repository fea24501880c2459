package holdfast

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// A Client enqueues and runs jobs. It is safe for concurrent use; share one, because concurrent enqueues then share
// messages. It needs no closing.
type Client struct {
	backend      backend
	conn         conn // without a transport in a test client
	name         string
	logger       *slog.Logger
	middleware   []Middleware
	tenantTokens map[string]int
	queues       sync.Map // name to *queueInfo
	workers      sync.Map // the running *worker values, as keys
	noWorker     sync.Map // the queues whose lack of a worker was logged, as keys
}

// A backend stores jobs: it is a server, or the memory of a [TestClient].
type backend interface {
	// publish sets the seq or the err of each job. All have the same subject.
	publish(ctx context.Context, jobs []*Request)
	// call sends one request of the job API, and decodes its reply.
	call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error
}

// New returns a client that uses nc, which the caller still owns. Connect with nats.MaxReconnects(-1), so that the
// connection outlasts any outage.
//
// The client sends nothing while nc is disconnected. nats.ReconnectBufSize(-1) also keeps nats.go from buffering a job
// that is sent at the moment of a disconnect, and storing it after its call has returned [ErrUnconfirmed].
func New(nc *nats.Conn, options ...ClientOption) *Client {
	if nc == nil {
		panic("holdfast: New needs a connection; check the error of nats.Connect, and that the server is running")
	}
	c := connect(natsTransport{nc}, options)
	c.name = nc.Opts.Name
	return c
}

func connect(t transport, options []ClientOption) *Client {
	c := newClient(options)
	c.conn = conn{t}
	c.backend = &publisher{conn: c.conn, client: c}
	return c
}

func newClient(options []ClientOption) *Client {
	c := &Client{tenantTokens: map[string]int{}}
	for _, option := range options {
		option(c)
	}
	return c
}

// A ClientOption configures a [Client].
type ClientOption func(*Client)

// WithLogger sets the logger for failed jobs and a worker's problems. The default is [slog.Default].
func WithLogger(logger *slog.Logger) ClientOption { return func(c *Client) { c.logger = logger } }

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

// wrap calls next inside the functions that pick takes from the middleware.
func wrap[T any](ctx context.Context, middleware []Middleware, pick func(Middleware) hook[T], value T,
	next func(context.Context) error,
) error {
	for i, m := range middleware {
		if around := pick(m); around != nil {
			return around(ctx, value, func(ctx context.Context) error {
				return wrap(ctx, middleware[i+1:], pick, value, next)
			})
		}
	}
	return next(ctx)
}

type hook[T any] = func(context.Context, T, func(context.Context) error) error

func enqueueHook(m Middleware) hook[[]*Request] { return m.Enqueue }

func runHook(m Middleware) hook[*Job] { return m.Run }

// Health returns nil if the client is connected, and each of its running workers can take jobs. It sends nothing, so a
// readiness probe can call it often.
func (c *Client) Health() error {
	if c.conn.transport == nil {
		return nil
	}
	if state := c.conn.Status(); state != nats.CONNECTED {
		return fmt.Errorf("holdfast: the NATS connection is %s", state)
	}
	var problems []error
	c.workers.Range(func(key, _ any) bool {
		if w, ok := key.(*worker); ok {
			problems = append(problems, w.health())
		}
		return true
	})
	return errors.Join(problems...)
}

func (c *Client) log() *slog.Logger {
	if c.logger != nil {
		return c.logger
	}
	return slog.Default()
}

// call repeats a request of the job API through leader changes.
func (c *Client) call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, retryFor)
	defer cancel()
	for try := 0; ; try++ {
		err := c.backend.call(bounded, verb, queue, request, reply)
		if !errors.Is(err, errTransient) {
			return err
		}
		if !sleep(bounded, backoff(try)) {
			return unconfirmed(ctx, "the request may have taken effect", err)
		}
	}
}

// unconfirmed returns the error of a call that ended without an answer. last is the failure of its last try.
func unconfirmed(ctx context.Context, consequence string, last error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%w before the context ended, so %s: %w", ErrUnconfirmed, consequence, ctx.Err())
	}
	return fmt.Errorf("%w for %d s, so %s (%s)", ErrUnconfirmed, retryFor/time.Second, consequence, last.Error())
}
