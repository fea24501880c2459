package console

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// companion is a kind of stream that belongs to a job queue, and is shown as a part of it. Its value is the metadata key
// by which the queue names the stream.
type companion string

const (
	deadLetterStream companion = jsapi.MetaDeadLetter
	historyStream    companion = jsapi.MetaHistory
)

// of returns the name of a queue's stream of this kind, or "".
func (c companion) of(queue *ingress.StreamReport) string {
	if !queue.Config.IsJobQueue() {
		return ""
	}
	return queue.Config.Metadata[string(c)]
}

// owner returns the name of the queue that a stream of this kind belongs to, or "".
func (c companion) owner(s *ingress.StreamReport) string {
	if c == historyStream {
		return s.Config.HistoryFor()
	}
	return s.Config.DeadLetterFor()
}

// pairs reports whether a queue and a stream exist and name each other.
func (c companion) pairs(queue, s *ingress.StreamReport) bool {
	return queue != nil && s != nil && c.of(queue) == s.Name && c.owner(s) == queue.Name
}

// companionOf returns a queue's stream of a kind, or nil if it has none.
func (a *api) companionOf(ctx context.Context, queue *ingress.StreamReport, kind companion) (*ingress.StreamReport, error) {
	name := kind.of(queue)
	if name == "" {
		return nil, nil
	}
	report := a.backend.Report(ctx, ingress.ReportQuery{Account: queue.Account, Stream: name})
	if len(report.Streams) == 1 && kind.pairs(queue, &report.Streams[0]) {
		return &report.Streams[0], nil
	}
	return nil, report.Group(queue.Group).Err // the two share a group
}
