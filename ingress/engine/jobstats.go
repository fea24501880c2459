package engine

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// answerJobStats serves JOB.STATS. The rows are read off the engine, for one request at a time.
func (e *Engine) answerJobStats(st *stream, ac *api.Call) {
	reply := st.queue.PrepareStats(ac)
	if reply == nil {
		return
	}
	e.runCallInBackground(ac, func() {
		select {
		case e.reporter.readingStats <- struct{}{}:
			reply()
			<-e.reporter.readingStats
		case <-e.ctx.Done():
			ac.Abandon()
		}
	})
}

// countRejectedEarly counts a publish that was rejected before it reached the engine. It may run on any goroutine. While
// the engine is busy, the publishes add up under the cause of the first one.
func (st *stream) countRejectedEarly(m *ports.Msg, err *jsapi.Error) {
	jobs, _ := coalesce.Count(m.Header)
	count, subject := int64(max(jobs, 1)), m.Subject
	if st.rejectedEarly.Add(count) == count {
		st.e.Post(func() { st.queue.CountRejected(int(st.rejectedEarly.Swap(0)), subject, err) })
	}
}
