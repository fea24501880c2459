package consumer

import (
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// warnFor is how long the warning about late acks lasts after the last one.
const warnFor = int64(15 * time.Minute)

// lateAcks counts the jobs that a worker finished after their lease had ended. Such a worker is alive, so either the job
// waited in its prefetch buffer, or it ran for too long without a progress report.
type lateAcks struct {
	count uint64
	last  int64
}

// noteLateAck counts a late ack, and logs the first of a series.
func (j *jobConsumer) noteLateAck() {
	st := j.q.st
	now := st.e.Clock.Now()
	if now-j.late.last >= warnFor {
		j.late.count = 0
	}
	j.late.last = now
	if j.late.count++; j.late.count == 1 {
		st.e.Log.Warn("a job was acknowledged after its lease had ended, so jobs may run twice",
			zap.String("account", st.Row.Account), zap.String("stream", st.Row.Name),
			zap.String("consumer", j.c.cfg.Name), zap.String("remedy", j.lateRemedy()))
	}
}

func (j *jobConsumer) lateRemedy() string {
	return fmt.Sprintf("Prefetched jobs use up their ack_wait of %v while they wait, so pull only as many as you run at "+
		"once (nats.go: PullMaxMessages(1)). For long jobs, report progress or raise ack_wait.", j.c.m.Config().AckWait)
}

func (j *jobConsumer) warnings() jsapi.Warnings {
	if j.late.count == 0 || j.q.st.e.Clock.Now()-j.late.last >= warnFor {
		return ""
	}
	jobs := "1 job was"
	if j.late.count > 1 {
		jobs = fmt.Sprintf("%d jobs were", j.late.count)
	}
	return jsapi.Warnings(jobs + " acknowledged after the lease had ended, and may have run twice. " + j.lateRemedy())
}
