package queue

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// noun names the messages of a queue, a dead-letter stream or a history.
func noun(stream *jsapi.StreamInfo) string {
	switch {
	case stream.Config.IsJobQueue():
		return "job"
	case stream.Config.HistoryFor() != "":
		return "record"
	}
	return "dead letter"
}

// contents counts the messages of a queue, a dead-letter stream or a history.
func contents(stream *jsapi.StreamInfo) string {
	if stream.Config.AllowSchedules {
		return count(stream.State.Msgs, noun(stream)) + ", schedules included"
	}
	return count(stream.State.Msgs, noun(stream))
}
