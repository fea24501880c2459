package ingress

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
)

// JetStreamClients returns a function that reports whether a client of this node uses JetStream, given the subjects of its
// publishes and subscriptions. It needs no leader. It reads all consumers of this node's replicas; after an error, the
// function works but misses the idle subscribers of some push consumers.
func (s *Server) JetStreamClients(ctx context.Context) (func(account string, published, subscribed []string) bool, error) {
	receivers := make(map[inboxes.Inbox]bool)
	var failure error
	for _, group := range s.cfg.Layout().Groups {
		for _, in := range s.watcher.Registry(group).Inboxes() {
			receivers[in] = true
			if strings.Count(in.Subject, ".") >= 2 { // all clients share the prefix of a shorter subject
				in.Subject = in.Subject[:strings.LastIndexByte(in.Subject, '.')] + ".*"
				receivers[in] = true
			}
		}
		streams, err := s.replicas.StreamsWithConsumers(ctx, group, engine.ReportQuery{})
		failure = errors.Join(failure, err)
		for i := range streams {
			for j := range streams[i].Consumers {
				if config := streams[i].Consumers[j].Config; config != nil && config.DeliverSubject != "" {
					receivers[inboxes.Inbox{Account: streams[i].Account, Subject: config.DeliverSubject}] = true
				}
			}
		}
	}
	return func(account string, published, subscribed []string) bool {
		served := func(subject string) bool {
			return strings.HasPrefix(subject, "$JS.") || s.dir.StreamOf(account, subject) != ""
		}
		receives := func(subject string) bool { return receivers[inboxes.Inbox{Account: account, Subject: subject}] }
		return slices.ContainsFunc(subscribed, receives) || slices.ContainsFunc(published, served)
	}, failure
}
