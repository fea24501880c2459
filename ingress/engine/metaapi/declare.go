package metaapi

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// declareQueue creates the streams of a queue, and passes the request on to the leader of their group.
func (s *Service) declareQueue(ctx context.Context, c *request.Call, ac *api.Call) {
	name := c.Req.Stream
	req, bad := declare.Decode(ac.Body)
	if bad == nil && !jsapi.ValidName(name) {
		bad = jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(`%.64q is not a queue name; leave out * > / and \`, name))
	}
	if bad == nil {
		bad = s.declarations.share(fmt.Sprintf("%q %s %s", c.Account.Name, name, ac.Body), func() *jsapi.Error {
			return s.createQueue(ctx, c.Account.Name, declare.Parts(name, req))
		})
	}
	if bad == nil && c.Account.Conn.Publish(c.Msg.Subject, c.Msg.Reply, nil, c.Msg.Data) != nil {
		bad = jsapi.NewError(jsapi.CodeClusterNotAvail)
	}
	if bad != nil {
		ac.Error(bad)
	}
}

func (s *Service) createQueue(ctx context.Context, account string, parts jsapi.JobQueueParts) *jsapi.Error {
	if bad := s.checkCase(account, parts.Queue.Name, jsapi.CodeStreamSubjectOverlap); bad != nil {
		return bad
	}
	maxStreams := s.cfg.Quota.Limits().Account(account).MaxStreams
	endTurn, err := s.declarations.awaitTurn(ctx, account, func(streams int) bool {
		have, _ := s.cfg.Dir.Load(account)
		return maxStreams <= 0 || have+streams <= maxStreams
	})
	if err != nil {
		return jsapi.WithText(jsapi.CodeClusterNotAvail, "other queues are being created; repeat the request")
	}
	defer endTurn()
	ctx, cancel := context.WithTimeout(s.cfg.Scope.Ctx, s.cfg.HoldFor) //nolint:contextcheck // a new time limit
	defer cancel()
	return declare.Account{
		Request: func(subject string, body []byte) ([]byte, error) { return s.cfg.Request(ctx, account, subject, body) },
		Check:   func(queue *jsapi.StreamConfig) *jsapi.Error { return s.checkDeclared(account, queue) },
		CheckRoom: func(streams ...string) *jsapi.Error {
			return s.checkMaxStreams(account, maxStreams, streams)
		},
	}.CreateStreams(parts)
}

func (s *Service) checkMaxStreams(account string, limit int, streams []string) *jsapi.Error {
	have, _ := s.cfg.Dir.Load(account)
	missing := 0
	for _, name := range streams {
		if _, exists := s.cfg.Dir.Cached(directory.Key{Account: account, Name: name}); !exists {
			missing++
		}
	}
	if limit <= 0 || have+missing <= limit {
		return nil
	}
	return jsapi.WithText(jsapi.CodeMaximumStreamsLimit, fmt.Sprintf(
		"maximum number of streams reached: it needs %d more, and the account has %d of %d; raise max_streams",
		missing, have, limit))
}

// checkCase returns an error with a code if the subjects of a missing queue belong to one whose name differs only in case.
func (s *Service) checkCase(account, queue string, code jsapi.ErrCode) *jsapi.Error {
	other := s.cfg.Dir.Overlap(account, queue, []string{strings.ToLower(queue) + ".>"})
	if other == "" || !strings.EqualFold(other, queue) {
		return nil
	}
	if _, exists := s.cfg.Dir.Cached(directory.Key{Account: account, Name: queue}); exists {
		return nil
	}
	return jsapi.WithText(code, fmt.Sprintf("queue %q differs only in case from the queue %q: use that name", queue, other))
}

// rejectMissing is RejectMissingStream, except for a JOB request whose queue is misspelled or is being created.
func (s *Service) rejectMissing(account string, ac *api.Call) {
	if strings.HasPrefix(ac.Req.Verb.String(), "JOB.") {
		// A new queue confirms jobs before its row is live, and their producers must not be told that it is missing.
		if row, version := s.cfg.Dir.Row(account, ac.Req.Stream); version != 0 && row.Phase != record.StreamDeleting {
			ac.Error(jsapi.WithText(jsapi.CodeClusterNotAvail, "the queue is being created; repeat the request"))
			return
		}
		if bad := s.checkCase(account, ac.Req.Stream, jsapi.CodeStreamNotFound); bad != nil {
			ac.Error(bad)
			return
		}
	}
	RejectMissingStream(ac)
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
