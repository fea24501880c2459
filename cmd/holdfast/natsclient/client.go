package natsclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Process is the environment in which a client command runs.
type Process struct {
	*shell.Env
	// Terminal is the input for confirmation prompts, or nil.
	Terminal io.Reader
	// DefaultURL is the server if no flag or variable names one. If nothing listens there, FindNode is asked for the URL
	// of the node on this host.
	DefaultURL string
	FindNode   func(context.Context) (url string, found bool)
}

// Client is the connection and the output of one command.
type Client struct {
	*Process
	Flags     *ClientFlags
	Conn      *transport.Conn
	Jobs      jobclient.Client
	Publisher transport.Publisher
	name, url string
	repeated  atomic.Bool
	onError   atomic.Pointer[func(error)]
	onEvent   atomic.Pointer[func(transport.Event)]
}

// Repeated reports whether the last request was sent more than once, so that its reply may show no change.
func (c *Client) Repeated() bool { return c.repeated.Load() }

// Run connects under a name and calls command. Its context ends with a signal or an error that the server reports on its
// own, such as a permissions violation, which is then the context's cause. The returned error is safe to print, and
// keeps the code of a shell.ExitError.
func (p *Process) Run(name string, flags *ClientFlags, command func(context.Context, *Client) error) error {
	ctx, cancel := p.UntilSignal()
	defer cancel(nil)
	c := &Client{Process: p, Flags: flags, name: name}
	c.Jobs = jobclient.Client{Transport: apiTransport{c}, Prefix: jsapi.DomainPrefix(flags.Access.Domain) + "."}
	err := c.connect(ctx, cancel)
	if err == nil {
		defer c.Conn.Close()
		err = command(ctx, c)
	}
	if err == nil {
		return nil
	}
	printable := errors.New(Printable(flags.Access.blameVariable(err, c.Conn != nil).Error()))
	if exit, ok := errors.AsType[*shell.ExitError](err); ok {
		return shell.Exit(exit.Code, printable)
	}
	return printable
}

func (c *Client) connect(ctx context.Context, fail func(error)) error {
	c.onEvent.Store(new(func(transport.Event) {}))
	c.onError.Store(new(func(err error) {
		if errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
			fail(err) // a reconnect may resolve the others
		}
	}))
	d := &Dial{
		Name: c.name, Timeout: c.Flags.Timeout, Prefix: "--",
		OnError: func(err error) { (*c.onError.Load())(err) },
		OnEvent: func(event transport.Event) { (*c.onEvent.Load())(event) },
		IfDown: "give the node's address, as in its --bind or --listen, with --server or NATS_URL. " +
			`If no node is running, start one with "holdfast dev" (throwaway) or "holdfast serve"`,
	}
	dial := func(url string) (err error) {
		c.url, d.URL = url, url
		c.Conn, err = c.Flags.Access.Connect(d)
		c.Publisher = transport.Publisher{Conn: c.Conn, FillOptions: true}
		return err
	}
	err := dial(cmp.Or(c.Flags.Server, c.DefaultURL))
	if c.Flags.Server != "" || !transport.IsUnreachable(err) {
		return err
	}
	url, found := c.FindNode(ctx)
	if !found {
		return err
	}
	Line(c.Stderr, "Using the node on this host, at %s.", url)
	return dial(url)
}

// IfPermitted calls optional. A permissions violation ends only that call, and is not an error.
func (c *Client) IfPermitted(ctx context.Context, optional func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	usual := c.onError.Load()
	defer c.onError.Store(usual)
	c.onError.Store(new(func(err error) {
		if errors.Is(err, nats.ErrPermissionViolation) {
			cancel(err)
		} else {
			(*usual)(err)
		}
	}))
	err := optional(ctx)
	if errors.Is(context.Cause(ctx), nats.ErrPermissionViolation) {
		return c.Conn.FlushTimeout(c.Flags.Timeout) // parallel requests may still cause further violations
	}
	return err
}

// Subject returns the subject of an API request in the chosen domain.
func (c *Client) Subject(verb jsapi.Verb, names ...string) string {
	return strings.Join(append([]string{jsapi.DomainPrefix(c.Flags.Access.Domain), verb.String()}, names...), ".")
}

// Request calls the API and decodes the reply into a T. The error of a reply is returned as a *jsapi.Error.
func Request[T any](ctx context.Context, c *Client, subject string, body any) (reply T, err error) {
	err = c.Jobs.Call(ctx, subject, body, &reply)
	return reply, err
}

// These begin the errors of Explain.
var (
	errNotServed = errors.New("nothing serves")
	// ErrNoReply marks a request that may succeed if it is sent again.
	ErrNoReply = errors.New("no reply")
)

// IsUnanswered reports whether a request timed out, or had no responder or no connection.
func IsUnanswered(err error) bool {
	return errors.Is(err, errNotServed) || errors.Is(err, ErrNoReply) || errors.Is(err, errDisconnected)
}

// IsTemporary reports whether a request may succeed if it is sent again, as after a leader change or an overload.
func IsTemporary(err error) bool { return IsUnanswered(err) || jsapi.IsTemporary(err) }

// CauseOf returns the last failure behind the error of a published job. A rejection becomes a *jsapi.Error.
func CauseOf(err error) error {
	if unconfirmed, ok := errors.AsType[transport.UnconfirmedError](err); ok {
		err = unconfirmed.Last
	}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return &jsapi.Error{Code: e.Status, ErrCode: jsapi.ErrCode(e.Code), Description: e.Description, Reason: e.Reason}
	}
	return err
}

// Explain turns the error of a request that got no reply into one with a remedy.
func (c *Client) Explain(ctx context.Context, subject string, err error) error {
	switch {
	case errors.Is(context.Cause(ctx), nats.ErrPermissionViolation):
		return fmt.Errorf("%w; check the user's permissions and --inbox-prefix", context.Cause(ctx))
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders):
		return fmt.Errorf("%w %s; check that --server is a Holdfast node, and --js-domain", errNotServed, subject)
	case errors.Is(err, transport.ErrDisconnected), errors.Is(err, context.DeadlineExceeded) && c.Outage() != nil:
		return cmp.Or(c.Outage(), errDisconnected)
	case errors.Is(err, transport.ErrTemporary):
		return fmt.Errorf("%w to %s (%w)", ErrNoReply, subject, err)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf(`%w to %s within %s (--timeout); check "holdfast cluster status", and --js-domain`,
			ErrNoReply, subject, c.Flags.Timeout)
	}
	return err
}

// Validate is called by the parser.
func (f *ClientFlags) Validate() error { return f.Access.Check("--") }
