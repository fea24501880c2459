package jobqueue

import (
	"cmp"
	"fmt"
	"slices"
	"unicode"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxUnanswered bounds nonASCIIJobs.unanswered, because a cancelled job is never removed from it.
const maxUnanswered = 4096

// nonASCIIJobs tracks the deliveries that stop Java's jnats: it reads nothing after a header that is not ASCII, but keeps
// pulling. Only the node that a worker is connected to knows its language. The leader therefore encodes headers for its own
// Java clients, and adds an explanation to the expired leases of other nodes' clients.
type nonASCIIJobs struct {
	unanswered map[uint64]struct{} // the jobs that went to a client of unknown language
	problem    string              // the latest problem, for the consumer's warning
	last       int64               // when that happened
}

// ForStockClient implements consumer.Jobs.
func (j *jobConsumer) ForStockClient(m *record.Message, inbox string) *record.Message {
	if j.asciiHeaders || !slices.ContainsFunc(m.Header, func(c byte) bool { return c > unicode.MaxASCII }) {
		return m
	}
	language := ""
	if subscription, _ := j.queue.sender.FindReceiver(inbox); subscription != nil {
		language = j.queue.sender.ReceiverLanguage(subscription)
	}
	switch n := &j.nonASCII; language {
	case "java":
		j.noteNonASCII("Headers that are not ASCII were encoded for a Java worker, " +
			"which is automatic only on the leader's node.")
		return jobs.WithASCIIHeaders(m)
	case "":
		if n.unanswered == nil || len(n.unanswered) == maxUnanswered {
			n.unanswered = make(map[uint64]struct{})
		}
		n.unanswered[m.Seq] = struct{}{}
	}
	return m
}

// explainExpiry extends the error text of an expired lease, if the job's headers may be the cause.
func (j *jobConsumer) explainExpiry(seq uint64, text string) string {
	if _, suspect := j.nonASCII.unanswered[seq]; !suspect {
		return text
	}
	delete(j.nonASCII.unanswered, seq)
	j.noteNonASCII("A worker did not reply to a job with a header that is not ASCII, which stops Java's jnats.")
	return cmp.Or(text, "the worker did not reply") + "; a header is not ASCII, which stops Java's jnats: " + j.asciiRemedy()
}

func (j *jobConsumer) noteNonASCII(problem string) {
	now := j.queue.now()
	if j.nonASCIIWarning() == "" {
		j.queue.group.Log.Warn("a job has a header that is not ASCII, which Java workers cannot read",
			zap.String("account", j.queue.stream.Row.Account), zap.String("stream", j.queue.stream.Row.Name),
			zap.String("consumer", j.handle.Config().Name), zap.String("event", problem),
			zap.String("remedy", j.asciiRemedy()))
	}
	j.nonASCII.problem, j.nonASCII.last = problem, now
}

func (j *jobConsumer) nonASCIIWarning() string {
	if j.asciiHeaders || j.nonASCII.problem == "" || j.queue.now()-j.nonASCII.last >= warningLifetime {
		return ""
	}
	return j.nonASCII.problem + " For Java workers, " + j.asciiRemedy() + "."
}

func (j *jobConsumer) asciiRemedy() string {
	return fmt.Sprintf(`run "holdfast queue edit %s --consumer %s --ascii-headers", and restart the worker`,
		j.queue.stream.Row.Name, j.handle.Config().Name)
}
