package jobqueue

import (
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
)

// warningLifetime is how long a consumer's info shows a warning after the last event that caused it.
const warningLifetime = int64(15 * time.Minute)

// lateAcks counts the jobs that a worker finished after their lease had ended. Such a worker is alive, so either the job
// waited in its prefetch buffer, or it ran for too long without a progress report.
type lateAcks struct {
	count uint64
	last  int64
}

// noteLateAck counts a late ack, and logs the first of a series.
func (j *jobConsumer) noteLateAck() {
	q := j.queue
	now := q.now()
	if now-j.lateAcks.last >= warningLifetime {
		j.lateAcks.count = 0
	}
	j.lateAcks.last = now
	j.lateAcks.count++
	if j.lateAcks.count == 1 {
		q.group.Log.Warn("a job was acknowledged after its lease had ended, so jobs may run twice",
			zap.String("account", q.stream.Row.Account), zap.String("stream", q.stream.Row.Name),
			zap.String("consumer", j.handle.Config().Name), zap.String("remedy", j.lateRemedy()))
	}
}

func (j *jobConsumer) lateRemedy() string {
	return fmt.Sprintf("Prefetched jobs use up their ack_wait of %v while they wait, so pull only as many as you run at "+
		"once (nats.go: PullMaxMessages(1)). For long jobs, report progress or raise ack_wait.", j.delivery.Config().AckWait)
}

func (j *jobConsumer) collectWarnings() []string {
	texts := []string{j.nonASCIIWarning(), j.lateWarning(), j.holdLimitWarning(), j.repair.warningText()}
	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	return append(consumer.SettingWarnings(j.handle.Config()), texts...)
}

func (j *jobConsumer) lateWarning() string {
	if j.lateAcks.count == 0 || j.queue.now()-j.lateAcks.last >= warningLifetime {
		return ""
	}
	subject := "1 job was"
	if j.lateAcks.count > 1 {
		subject = fmt.Sprintf("%d jobs were", j.lateAcks.count)
	}
	return subject + " acknowledged after the lease had ended, and may have run twice. " + j.lateRemedy()
}
