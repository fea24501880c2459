package metaapi

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/declare"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// declareQueue creates the streams of a queue, and passes the request on to the leader of their group.
func (s *Service) declareQueue(ctx context.Context, c *request.Call, ac *api.Call) {
	name := c.Req.Stream
	req, bad := declare.Decode(ac.Body)
	if bad == nil && !jsapi.ValidName(name) {
		bad = jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(`%.64q is not a queue name; leave out * > / and \`, name))
	}
	if bad == nil {
		bad = declare.Account{
			Request: func(subject string, body []byte) ([]byte, error) {
				return s.cfg.Request(ctx, c.Account.Name, subject, body)
			},
			Check: func(queue *jsapi.StreamConfig) *jsapi.Error { return s.checkDeclared(c.Account.Name, queue) },
		}.CreateStreams(declare.Parts(name, req))
	}
	if bad == nil && c.Account.Conn.Publish(c.Msg.Subject, c.Msg.Reply, nil, c.Msg.Data) != nil {
		bad = jsapi.NewError(jsapi.CodeClusterNotAvail)
	}
	if bad != nil {
		ac.Error(bad)
	}
}

func (s *Service) checkDeclared(account string, queue *jsapi.StreamConfig) *jsapi.Error {
	if _, bad := jsapi.CheckStreamConfig(queue, &jsapi.StreamEnv{CheckSubject: s.cfg.CheckSubject}); bad != nil {
		return bad
	}
	if other := s.cfg.Dir.Overlap(account, queue.Name, queue.Subjects); other != "" {
		return jsapi.ErrSubjectOverlap(other)
	}
	return nil
}
