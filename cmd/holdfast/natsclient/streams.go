package natsclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Stream returns the info of a stream, or nil if it does not exist.
func (c *Client) Stream(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	info, err := Request[*jsapi.StreamInfo](ctx, c, c.Subject(jsapi.VerbStreamInfo, name), nil)
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return nil, nil
	}
	return info, err
}

// Queue returns the info of a job queue. For another kind of stream it returns the info and an error.
func (c *Client) Queue(ctx context.Context, name string) (*jsapi.StreamInfo, error) {
	if err := CheckQueueName(name); err != nil {
		return nil, err
	}
	info, err := c.Stream(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case info == nil:
		return nil, cmp.Or(c.CheckCase(ctx, name), NoQueueError(name))
	}
	return info, CheckIsQueue(&info.Config)
}

// CheckCase returns an error if the name of a missing queue differs only in case from the stream that has its subjects.
func (c *Client) CheckCase(ctx context.Context, name string) error {
	var names jsapi.StreamNamesResponse
	_ = c.IfPermitted(ctx, func(ctx context.Context) error { // without the names, the caller's own error applies
		request := jsapi.StreamListRequest{Subject: strings.ToLower(name) + ".>"}
		return c.Jobs.Call(ctx, c.Subject(jsapi.VerbStreamNames), request, &names)
	})
	for _, other := range names.Streams {
		if other != name && strings.EqualFold(other, name) {
			return fmt.Errorf("there is no queue %q, which differs only in case from %q; use that name", name, other)
		}
	}
	return nil
}

// ErrNoQueue begins the errors of NoQueueError.
var ErrNoQueue = errors.New("there is no queue")

// NoQueueError reports that a queue does not exist.
func NoQueueError(name string) error {
	return fmt.Errorf(`%w %q; "holdfast queue ls" lists the queues`, ErrNoQueue, name)
}

// CheckIsQueue returns an error that names the kind of a stream, unless it is a job queue.
func CheckIsQueue(cfg *jsapi.StreamConfig) error {
	switch {
	case cfg.DeadLetterFor() != "":
		return fmt.Errorf("%q is a dead-letter stream; give the name of its queue, %q", cfg.Name, cfg.DeadLetterFor())
	case cfg.HistoryFor() != "":
		return fmt.Errorf("%q is a history stream; give the name of its queue, %q", cfg.Name, cfg.HistoryFor())
	case !cfg.IsJobQueue():
		return fmt.Errorf(`stream %q is not a job queue, and an existing stream cannot become one; manage it with `+
			`"nats stream" and "nats consumer". "holdfast import --job-queue" copies a JetStream work queue into a `+
			`new job queue`, cfg.Name)
	}
	return nil
}

// CheckName rejects a name of a stream, consumer or domain that is neither empty nor valid.
func CheckName(what, name string) error {
	valid := jsapi.ValidName(name) && len(name) <= jsapi.MaxNameLen
	if name == "" || valid {
		return nil
	}
	return fmt.Errorf(`%s: %.300q is not a name; give up to %d bytes without spaces or any of . * > / \`,
		what, name, jsapi.MaxNameLen)
}

// CheckQueueName rejects an empty or invalid name.
func CheckQueueName(name string) error {
	if name == "" {
		return errors.New("the queue name is empty; give one such as EMAILS")
	}
	return CheckName("queue name", name)
}

// CheckFilter rejects a value of --filter that is neither empty nor a subject.
func CheckFilter(filter string) error {
	if filter == "" || jsapi.ValidSubject(filter) {
		return nil
	}
	return fmt.Errorf("--filter: %.300q is not a subject; give one such as 'emails.>'", filter)
}

// Companion returns the info of a queue's dead-letter or history stream, or nil if it is not paired with one.
func (c *Client) Companion(
	ctx context.Context, queue *jsapi.StreamConfig, kind jobclient.Companion,
) (*jsapi.StreamInfo, error) {
	name := kind.StreamOf(queue)
	if name == "" {
		return nil, nil
	}
	info, err := c.Stream(ctx, name)
	if err != nil || info == nil || !kind.IsPaired(queue, &info.Config) {
		return nil, err
	}
	return info, nil
}
