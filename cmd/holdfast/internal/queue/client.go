package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Process is what a command has from its process.
type Process struct {
	Context        context.Context  //nolint:containedctx // the process's own
	Signals        <-chan os.Signal // any of them ends the command
	Stdout, Stderr io.Writer
	// Terminal is where a person answers questions, or nil.
	Terminal io.Reader
	// DefaultURL is the server if no flag or variable names one. If nothing listens there, FindNode is asked for the URL
	// of the node on this host.
	DefaultURL string
	FindNode   func(context.Context) (url string, found bool)
}

// client is the connection and the output of one command.
type client struct {
	*Process
	flags *clientFlags
	url   string
	nc    *nats.Conn
}

// run connects and calls command. Its context ends with a signal or an error that the server reports on its own, such
// as a permissions violation, which is then the context's cause.
func (p *Process) run(flags *clientFlags, command func(context.Context, *client) error) error {
	ctx, cancel := natsclient.UntilSignal(p.Context, p.Signals)
	defer cancel(nil)
	c := &client{Process: p, flags: flags}
	err := c.connect(ctx, cancel)
	if err == nil {
		defer c.nc.Close()
		err = command(ctx, c)
	}
	if err != nil {
		return errors.New(natsclient.Printable(err.Error()))
	}
	return nil
}

func (c *client) connect(ctx context.Context, onError func(error)) error {
	dial := func(url string) (err error) {
		c.url = url
		c.nc, err = c.flags.Access.Connect(&natsclient.Dial{
			URL: url, Name: "holdfast queue", Timeout: c.flags.Timeout, Prefix: "--", OnError: onError,
			IfDown: "give the node's address, as in its --bind or --listen, with --server or NATS_URL. " +
				`If no node is running, start one with "holdfast serve"`,
		})
		return err
	}
	err := dial(cmp.Or(c.flags.Server, c.DefaultURL))
	if c.flags.Server != "" || !errors.Is(err, nats.ErrNoServers) {
		return err
	}
	url, found := c.FindNode(ctx)
	if !found {
		return err
	}
	line(c.Stderr, "Using the node on this host, at %s.", url)
	return dial(url)
}

func (c *client) subject(verb jsapi.Verb, names ...string) string {
	return strings.Join(append([]string{jsapi.DomainPrefix(c.flags.Access.Domain), verb.String()}, names...), ".")
}

// request calls the API and decodes the reply into a T. The error of a reply is returned as a *jsapi.Error.
func request[T any](ctx context.Context, c *client, subject string, body any) (reply T, err error) {
	var data []byte
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return reply, err
		}
	}
	bounded, cancel := context.WithTimeout(ctx, c.flags.Timeout)
	defer cancel()
	m, err := c.nc.RequestWithContext(bounded, subject, data)
	if err != nil {
		return reply, c.explain(ctx, subject, err)
	}
	err = natsclient.Decode(m.Data, &reply)
	return reply, err
}

// explain turns the error of a request that got no reply into one with a remedy.
func (c *client) explain(ctx context.Context, subject string, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders):
		return fmt.Errorf("nothing serves %s; check that --server is a Holdfast node, and --js-domain", subject)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf(`no reply to %s within %s (--timeout); check "holdfast cluster status"`, subject, c.flags.Timeout)
	}
	return err
}

// stream returns the info of a stream, or nil if it does not exist.
func (c *client) stream(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	info, err := request[*jsapi.StreamInfo](ctx, c, c.subject(jsapi.VerbStreamInfo, name), nil)
	if natsclient.HasCode(err, jsapi.CodeStreamNotFound) {
		return nil, nil
	}
	return info, err
}

// queue returns the info of a job queue. For another kind of stream it returns the info and an error.
func (c *client) queue(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	if err := checkQueueName(name); err != nil {
		return nil, err
	}
	info, err := c.stream(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case info == nil:
		return nil, errNoQueue(name)
	}
	return info, checkIsQueue(&info.Config)
}

func errNoQueue(name string) error {
	return fmt.Errorf(`there is no queue %q; "holdfast queue ls" lists the queues`, name)
}

func checkIsQueue(cfg *jsapi.StreamConfig) error {
	switch {
	case cfg.DeadLetterFor() != "":
		return fmt.Errorf("%q is a dead-letter stream; give the name of its queue, %q", cfg.Name, cfg.DeadLetterFor())
	case !cfg.IsJobQueue():
		return fmt.Errorf(`stream %q is not a job queue, and an existing stream cannot become one; manage it with `+
			`"nats stream" and "nats consumer". "holdfast import --job-queue" copies a JetStream work queue into a `+
			`new job queue`, cfg.Name)
	}
	return nil
}

// deadLetters returns the info of a queue's dead-letter stream, or nil if it is not paired with one.
func (c *client) deadLetters(ctx context.Context, queue *jsapi.StreamConfig) (*jsapi.StreamInfo, error) {
	name := queue.JobQueue().DeadLetter
	if name == "" {
		return nil, nil
	}
	info, err := c.stream(ctx, name)
	if err != nil || info == nil || info.Config.DeadLetterFor() != queue.Name {
		return nil, err
	}
	return info, nil
}

func (c *client) consumers(ctx context.Context, stream string) ([]*jsapi.ConsumerInfo, error) {
	var all []*jsapi.ConsumerInfo
	for {
		page, err := request[jsapi.ConsumerListResponse](ctx, c, c.subject(jsapi.VerbConsumerList, stream),
			jsapi.PagedRequest{Offset: len(all)})
		if all = append(all, page.Consumers...); err != nil || len(page.Consumers) == 0 || len(all) >= page.Total {
			return all, err
		}
	}
}

// namedConsumers returns the consumers of a queue that have the names, or all if there are none. It returns at least one.
func (c *client) namedConsumers(ctx context.Context, queue string, names []string) ([]*jsapi.ConsumerInfo, error) {
	all, err := c.consumers(ctx, queue)
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, fmt.Errorf("queue %q has no consumer; create one with: %s", queue,
			c.commandLine("holdfast", "queue", "add", queue))
	case len(names) == 0:
		return all, nil
	}
	var found []*jsapi.ConsumerInfo
	for _, name := range names {
		i := slices.IndexFunc(all, func(info *jsapi.ConsumerInfo) bool { return info.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("queue %q has no consumer %q, only %s", queue, name, consumerNames(all))
		}
		found = append(found, all[i])
	}
	return found, nil
}

func consumerNames(consumers []*jsapi.ConsumerInfo) string {
	names := make([]string, len(consumers))
	for i, consumer := range consumers {
		names[i] = consumer.Name
	}
	return strings.Join(names, ", ")
}

func (c *client) streams(ctx context.Context) ([]*jsapi.StreamInfo, error) {
	var all []*jsapi.StreamInfo
	for offset := 0; ; {
		page, err := request[jsapi.StreamListResponse](ctx, c, c.subject(jsapi.VerbStreamList),
			jsapi.PagedRequest{Offset: offset})
		n := len(page.Streams) + len(page.Missing)
		if all, offset = append(all, page.Streams...), offset+n; err != nil || n == 0 || offset >= page.Total {
			return all, err
		}
	}
}
