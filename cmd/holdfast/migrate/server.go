package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// server is the connection to one side.
type server struct {
	nc      *transport.Conn
	flag    string // --from or --to
	domain  string
	timeout time.Duration
	// fitsReplies is set for Holdfast, which sends no reply that would close a leafnode connection.
	fitsReplies bool
}

func (s *server) apiSubject(verb jsapi.Verb, names ...string) string {
	return strings.Join(append([]string{jsapi.DomainPrefix(s.domain), verb.String()}, names...), ".")
}

// exchangeRequest sends one request and returns the reply.
func (s *server) exchangeRequest(ctx context.Context, subject string, body any) ([]byte, error) {
	var data []byte
	if body != nil {
		var err error
		data, err = json.Marshal(body)
		if err != nil {
			return nil, err
		}
	}
	bounded, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	m, err := natsclient.RequestOncePerServer(bounded, s.nc, s.domain, subject, data)
	switch {
	case err == nil:
		return m.Data, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case errors.Is(err, nats.ErrNoResponders):
		return nil, fmt.Errorf("%w: nothing serves %s; check %s and %[3]s-js-domain", natsclient.ErrNoReply, subject, s.flag)
	case errors.Is(err, transport.ErrTemporary):
		return nil, fmt.Errorf("%w from %s to %s (%w)", natsclient.ErrNoReply, s.flag, subject, err)
	case errors.Is(err, context.DeadlineExceeded):
		return nil, fmt.Errorf("%w from %s to %s within %s (--timeout)", natsclient.ErrNoReply, s.flag, subject, s.timeout)
	}
	return nil, fmt.Errorf("%s: %w", s.flag, err)
}

// callOnce calls the API and decodes the reply into a T. The error of a reply is returned as a *jsapi.Error.
func callOnce[T any](ctx context.Context, s *server, subject string, body any) (reply T, err error) {
	data, err := s.exchangeRequest(ctx, subject, body)
	if err == nil {
		err = jobclient.DecodeReply(data, &reply)
	}
	return reply, err
}

// callAPI is callOnce with retries.
func callAPI[T any](ctx context.Context, s *server, subject string, body any) (reply T, err error) {
	err = s.retryRequest(ctx, func() (err error) {
		reply, err = callOnce[T](ctx, s, subject, body)
		return err
	})
	return reply, err
}

// retryTimeouts is for how many timeouts a request is retried. That outlasts an election or a restart.
const retryTimeouts = 6

// retryRequest calls f until it succeeds or fails for a reason other than a leader change or overload.
func (s *server) retryRequest(ctx context.Context, f func() error) error {
	return natsclient.Retry(ctx, retryTimeouts*min(s.timeout, math.MaxInt64/retryTimeouts), f)
}

func (s *server) streamNames(ctx context.Context) (names []string, err error) {
	for {
		page, err := callAPI[jsapi.StreamNamesResponse](ctx, s, s.apiSubject(jsapi.VerbStreamNames),
			jsapi.PagedRequest{Offset: len(names)})
		names = append(names, page.Streams...)
		if err != nil || len(page.Streams) == 0 || len(names) >= page.Total {
			return names, err
		}
	}
}

func (s *server) streamInfo(ctx context.Context, name string) (*described[jsapi.StreamInfo], error) {
	return callAPI[*described[jsapi.StreamInfo]](ctx, s, s.apiSubject(jsapi.VerbStreamInfo, name), nil)
}

func (s *server) listConsumers(ctx context.Context, stream string) (all []*described[jsapi.ConsumerInfo], err error) {
	type list struct {
		Total     int                              `json:"total"`
		Consumers []*described[jsapi.ConsumerInfo] `json:"consumers"`
		Missing   []string                         `json:"missing"`
	}
	for {
		page, err := callAPI[list](ctx, s, s.apiSubject(jsapi.VerbConsumerList, stream),
			jsapi.PagedRequest{Offset: len(all)})
		if err == nil && len(page.Missing) > 0 {
			err = fmt.Errorf("the consumers %s on %s are offline; repair or delete them", page.Missing, s.flag)
		}
		all = append(all, page.Consumers...)
		if err != nil || len(page.Consumers) == 0 || len(all) >= page.Total {
			return all, err
		}
	}
}

// described is the info of a stream or consumer with its raw configuration, which may have unknown settings.
type described[T any] struct {
	info   T
	config json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *described[T]) UnmarshalJSON(b []byte) error {
	var raw struct {
		Config json.RawMessage `json:"config"`
	}
	err := errors.Join(json.Unmarshal(b, &raw), json.Unmarshal(b, &d.info))
	d.config = raw.Config
	return err
}

// messageGetter returns the getFunc for the messages of a stream that match a filter.
func (s *server) messageGetter(stream, filter string) getFunc {
	return func(ctx context.Context, seq uint64) (*jsapi.StoredMsg, error) {
		return s.nextMessage(ctx, stream, jsapi.MsgGetRequest{Seq: seq, NextFor: filter})
	}
}

// nextMessage returns the first message that a get selects, or nil.
func (s *server) nextMessage(ctx context.Context, stream string, req jsapi.MsgGetRequest) (*jsapi.StoredMsg, error) {
	var reply jsapi.MsgGetResponse
	err := s.retryRequest(ctx, func() error {
		data, err := s.exchangeRequest(ctx, s.apiSubject(jsapi.VerbStreamMsgGet, stream), req)
		// A retry could close the link again.
		if errors.Is(err, natsclient.ErrNoReply) && !s.fitsReplies && s.mayBeBehindLeafnode() {
			return fmt.Errorf("no reply from %s to a get of message %d; %s", s.flag, req.Seq, s.leafnodeHazard())
		}
		if err != nil {
			return err
		}
		reply = jsapi.MsgGetResponse{}
		if json.Unmarshal(data, &reply) == nil && reply.Message != nil && reply.Message.Sequence >= req.Seq {
			return nil
		}
		if reply.Error != nil && reply.Error.ErrCode == jsapi.CodeStreamGeneral && s.fitsReplies && s.inOtherDomain() {
			return fmt.Errorf("%w; connect %s to a Holdfast node", reply.Error, s.flag)
		}
		if reply.Error != nil {
			return reply.Error
		}
		return fmt.Errorf("%s replied %.100q to a get of message %d", s.flag, data, req.Seq)
	})
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		return nil, nil
	}
	return reply.Message, err
}
