package jobclient

import (
	"cmp"
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// previewBytes is one more than a list shows, so that it can detect whether its last character is complete.
const previewBytes = jsapi.MaxJobData + 1

// Previews returns a client that reads only the start of each message's payload. Lists use it, because encoding a large
// payload holds up the other streams of its group.
func (c Client) Previews() Client {
	c.maxData = previewBytes
	return c
}

// PayloadSize returns the length of a message's payload, of which m may have only the start.
func PayloadSize(m *jsapi.StoredMsg) int { return max(m.Size, len(m.Data)) }

// GetMessage returns a message without consuming it, or nil if the stream does not have it.
func (c Client) GetMessage(ctx context.Context, stream string, seq uint64) (*jsapi.StoredMsg, error) {
	m, err := c.get(ctx, stream, jsapi.MsgGetRequest{Seq: seq})
	if err != nil {
		return nil, fmt.Errorf("reading message %d of stream %q: %w", seq, stream, err)
	}
	return m, nil
}

// GetNextMessage returns the first message at or after from that matches an optional filter, or nil if there is none.
func (c Client) GetNextMessage(ctx context.Context, stream, filter string, from uint64) (*jsapi.StoredMsg, error) {
	m, err := c.get(ctx, stream, jsapi.MsgGetRequest{Seq: from, NextFor: cmp.Or(filter, ">")})
	if err != nil {
		return nil, fmt.Errorf("reading stream %q from sequence %d: %w", stream, from, err)
	}
	return m, nil
}

func (c Client) get(ctx context.Context, stream string, request jsapi.MsgGetRequest) (*jsapi.StoredMsg, error) {
	request.MaxData = c.maxData
	reply, err := callStream[jsapi.MsgGetResponse](ctx, c, jsapi.VerbStreamMsgGet, stream, request)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		err = nil
	}
	return reply.Message, err
}
