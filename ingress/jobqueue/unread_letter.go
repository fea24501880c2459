package jobqueue

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// storeUnreadLetter keeps the unread messages of the job seq, which is about to be done, in a dead letter. For that it
// stores a new job with the same task and arguments, which is dead from the start. The letter therefore has a sequence and
// a record of its own, and waits like any other while the dead-letter stream is full. It returns the new job, or 0.
//
// No limit or quota can reject the new job, because it takes the place of the one that is done.
func (q *Queue) storeUnreadLetter(seq uint64, unread map[string]int) uint64 {
	done := q.plannedMessage(seq)
	if done == nil || len(unread) == 0 || !q.hasDeadLetterStream {
		return 0
	}
	j := q.consumerOf(done.Subject)
	if j == nil {
		return 0
	}
	m := q.planned.Store(done.Subject, unreadLetterHeader(done), q.journals.WithArguments(done).Payload, "")
	q.journals.PassOnMessages(seq, m.Seq, slices.Sorted(maps.Keys(unread)))
	q.failures.links.CopyTo(q.failures.links, seq, m.Seq)
	target := q.stream.Target
	if target.Quota.On() {
		target.Quota.Set(q.planned.State().Bytes)
	}
	target.Ages.Age(q.planned, 0)

	text := describeUnreadLetter(done, unread)
	q.history.AddError(m.Seq, jsapi.JobReasonTerm, text)
	job, _ := q.rules.Read(m)
	if j.scheduler.Abandon(&job, jobs.ReasonTerm, text, q.now()) {
		j.noteDeath(m.Seq)
		j.recordChanges()
		q.group.Post(q.startMovingDead)
	}
	return m.Seq
}

func describeUnreadLetter(done *record.Message, unread map[string]int) string {
	name := fmt.Sprint("job ", done.Seq)
	if id := jobs.HeaderValue(done.Header, jsapi.HdrJobID); id != nil {
		name += fmt.Sprintf(" with the ID %q", id)
	}
	topics, _ := json.Marshal(unread) // texts and numbers
	return fmt.Sprintf("unread messages: %s is done, but has not received %.1024s. This letter only keeps them, and "+
		"cannot be redriven. Read them in its job info, and then delete it", name, topics)
}

// unreadLetterHeader returns the header block of the job that gets the unread messages of the job done. It has none of that
// job's names and relatives. Its delay keeps it from running if its consumer is replaced before it has become a letter.
func unreadLetterHeader(done *record.Message) []byte {
	block := jsapi.AppendHeader(jsapi.BeginHeader(nil, nil), jsapi.HdrJobDelay, jsapi.DelayForever)
	block = jsapi.AppendHeaderUint(block, deadletter.HdrUnreadOf, done.Seq)
	_, lines, _ := bytes.Cut(jsapi.BeginHeader(nil, jobs.Readable(done)), []byte("\n"))
	for line := range bytes.Lines(lines) {
		name, _, _ := strings.Cut(string(line), ":")
		if passesToUnreadLetter(strings.ToLower(name)) {
			block = append(block, line...)
		}
	}
	return jsapi.EndHeader(block)
}

// passesToUnreadLetter reports whether a header, named in lower case, is the application's or says how the job runs.
func passesToUnreadLetter(name string) bool {
	switch name {
	case "holdfast-tenant", "holdfast-key", "holdfast-from-subject", "holdfast-priority", "holdfast-max-attempts",
		"holdfast-backoff", "holdfast-timeout", "holdfast-labels", "x-holdfast-scheduled-at",
		"x-holdfast-failure-task", "x-holdfast-failure-of":
		return true
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return !slices.ContainsFunc([]string{"holdfast-", "x-holdfast-", "nats-"}, hasPrefix)
}
