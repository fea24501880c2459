package queue

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (c *client) consumers(ctx context.Context, stream string) ([]*jsapi.ConsumerInfo, error) {
	var all []*jsapi.ConsumerInfo
	for {
		page, err := natsclient.Request[jsapi.ConsumerListResponse](ctx, c.Client, c.Subject(jsapi.VerbConsumerList, stream),
			jsapi.PagedRequest{Offset: len(all)})
		all = append(all, page.Consumers...)
		if err != nil || len(page.Consumers) == 0 || len(all) >= page.Total {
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
			c.CommandLine("holdfast", "queue", "add", queue))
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
		page, err := natsclient.Request[jsapi.StreamListResponse](ctx, c.Client, c.Subject(jsapi.VerbStreamList),
			jsapi.PagedRequest{Offset: offset})
		n := len(page.Streams) + len(page.Missing)
		all, offset = append(all, page.Streams...), offset+n
		if err != nil || n == 0 || offset >= page.Total {
			return all, err
		}
	}
}

// client adds the requests that only these commands make.
type client struct{ *natsclient.Client }

func run(p *natsclient.Process, flags *natsclient.ClientFlags, command func(context.Context, *client) error) error {
	return p.Run("holdfast queue", flags, func(ctx context.Context, c *natsclient.Client) error {
		return command(ctx, &client{c})
	})
}

// line writes one line of text. Only the format may contain tabs and line breaks.
func line(w io.Writer, format string, args ...any) { natsclient.Line(w, format, args...) }

// count returns a number with its noun.
func count(n uint64, noun string) string { return natsclient.Count(n, noun) }
