package jobclient

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// Companion is a kind of stream that belongs to a job queue. Its value is the metadata key by which the queue names the
// stream.
type Companion string

// The kinds of companion streams.
const (
	DeadLetters Companion = jsapi.MetaDeadLetter
	History     Companion = jsapi.MetaHistory
)

// StreamOf returns the name of a queue's stream of this kind, or "".
func (c Companion) StreamOf(queue *jsapi.StreamConfig) string {
	if !queue.IsJobQueue() {
		return ""
	}
	return queue.Metadata[string(c)]
}

// QueueOf returns the name of the queue that a stream of this kind belongs to, or "".
func (c Companion) QueueOf(stream *jsapi.StreamConfig) string {
	if c == History {
		return stream.HistoryFor()
	}
	return stream.DeadLetterFor()
}

// IsPaired reports whether a queue and a stream name each other.
func (c Companion) IsPaired(queue, stream *jsapi.StreamConfig) bool {
	return c.StreamOf(queue) == stream.Name && c.QueueOf(stream) == queue.Name
}
