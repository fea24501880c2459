package maintenance

import (
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// expire removes a message whose TTL or max_age has passed. The last message of a subject is replaced with a delete
// marker if the stream asks for those.
func (t *Tasks) expire(s *plan.Stream, m *record.Message, out *publish.Appender, step *step) {
	if t.st.ExpireJob != nil { // a job queue has no markers
		step.bytes += t.st.ExpireJob(m.Seq)
		return
	}
	cfg := t.st.Config()
	mark := cfg.DeleteMarkerTTL > 0 && !cfg.Sealed && !isMarker(m.Header) && s.SubjectStat(m.Subject).Count == 1
	if !s.Remove(m.Seq) || !mark {
		return
	}
	t.st.Target.Hear.Hush(m.Seq) // to consumers it is the marker's rollup that removes the message
	if err := out.Replace(s, m, markerHeader(cfg.DeleteMarkerTTL)); err != nil && !t.warnedOfMarker {
		t.warnedOfMarker = true
		t.g.Log.Warn("no room for a delete marker; messages expire without one while the stream or its account is full",
			zap.String("stream", t.st.Row.Name), zap.Error(err))
	}
}

// isMarker reports whether a message already says that its subject was deleted.
func isMarker(header []byte) bool {
	reason, _ := jsapi.HeaderGet(header, jsapi.HdrMarkerReason)
	operation, _ := jsapi.HeaderGet(header, jsapi.HdrKVOperation)
	return len(reason) > 0 || string(operation) == "PURGE"
}

func markerHeader(ttl time.Duration) []byte {
	h := jsapi.AppendHeader(jsapi.BeginHeader(make([]byte, 0, 96), nil), jsapi.HdrMarkerReason, jsapi.MarkerMaxAge)
	h = jsapi.AppendHeader(h, jsapi.HdrTTL, ttl.Truncate(time.Second).String())
	return jsapi.EndHeader(jsapi.AppendHeader(h, jsapi.HdrRollup, jsapi.RollupSubject))
}
