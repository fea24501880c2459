package ingress

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// replyPrefix begins the inboxes of Request. Many users may subscribe to _INBOX.>, and must not see these replies.
// A reply subject under $JS is not allowed.
const replyPrefix = "$JSC.HOLDFAST."

// Request calls the JetStream API of an account as a client would, so it reaches the leader on any node. subject follows
// the API's prefix. It uses the account's own connection, which counts against no limit, and returns the first reply.
func (s *Server) Request(ctx context.Context, account, subject string, body []byte) ([]byte, error) {
	return s.RequestMsg(ctx, account, &ports.Msg{Subject: jsapi.DefaultPrefix + "." + subject, Data: body})
}

// RequestMsg is like Request for a message with a whole subject and optional headers, such as a publish to a stream. It
// ignores the message's reply subject.
func (s *Server) RequestMsg(ctx context.Context, account string, request *ports.Msg) ([]byte, error) {
	a, subject := s.accounts.Get(account), request.Subject
	switch {
	case a == nil || !a.JetStream:
		return nil, jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("there is no account %.64q with JetStream", account))
	case a.Imports(subject):
		// The request would act on the other account's stream of that name.
		return nil, jsapi.WithText(jsapi.CodeBadRequest,
			fmt.Sprintf("account %q imports %s from another account", account, subject))
	}
	inbox, replies := replyPrefix+rand.Text(), make(chan []byte, 1)
	cancel, err := a.Conn.Subscribe(inbox, func(m *ports.Msg) {
		select {
		case replies <- m.Data:
		default:
		}
	})
	if err != nil {
		return nil, err
	}
	defer cancel()
	if err := a.Conn.Publish(subject, inbox, request.Header, request.Data); err != nil {
		return nil, err
	}
	select {
	case reply := <-replies:
		if len(reply) == 0 {
			return nil, errors.New("no node serves " + subject)
		}
		return reply, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
