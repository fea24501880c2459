package holdfast

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The server's limits for the end of a workflow with unread messages.
const (
	maxEarlierTopics = 64
	maxWithdrawalAt  = 10_000 - 3 // the journal needs space for the repeated wait
)

// parseEntry reads an entry that this library has written.
func parseEntry(text string) journalEntry {
	head, value, _ := strings.Cut(strings.TrimSuffix(text, "\n"), "\t")
	entry, _ := decode[journalEntry]([]byte(head))
	entry.value = []byte(value)
	return entry
}

func (w *memoryWorkflow) entries() (all []journalEntry) {
	for _, line := range w.lines {
		_, text, _ := strings.Cut(line, "\t")
		all = append(all, parseEntry(text))
	}
	return all
}

// topics returns those that the job has waited for.
func (w *memoryWorkflow) topics() (topics []string) {
	for _, entry := range w.entries() {
		for _, topic := range entry.Topics {
			if !slices.Contains(topics, topic) {
				topics = append(topics, topic)
			}
		}
	}
	return topics
}

// returnMessage makes the value of an entry, or the list of them, the oldest messages of its topic.
func (w *memoryWorkflow) returnMessage(now time.Time, entry *journalEntry) {
	values := []json.RawMessage{entry.value}
	if entry.All {
		values, _ = decode[[]json.RawMessage](entry.value)
	}
	for _, value := range slices.Backward(values) {
		w.arrivals++
		event := waitEvent{Type: eventMessage, Name: entry.Topic, Seq: w.arrivals, Time: now.UnixMilli(), Value: value}
		w.inbox = slices.Insert(w.inbox, 0, event)
	}
}

// withdrawTimeout forgets the last call if it has timed out and would now get a message, and reports whether that is so.
func (w *memoryWorkflow) withdrawTimeout(now time.Time) bool {
	var timedOut journalEntry
	waits := map[string]journalEntry{}
	for _, entry := range w.entries() {
		switch {
		case entry.State == stepTimeout:
			timedOut = waits[entry.Name]
		case entry.State != "", entry.Kind == kindForget:
			waits[entry.Name] = entry
			timedOut = journalEntry{}
		}
	}
	unread := w.countUnread()
	hasMessage := slices.ContainsFunc(timedOut.Topics, func(topic string) bool { return unread[topic] > 0 })
	hasSignal := slices.ContainsFunc(timedOut.Signals, func(name string) bool { return w.findSignal(name) >= 0 })
	if !hasMessage || hasSignal || len(w.lines) > maxWithdrawalAt {
		return false
	}
	w.appendLine(now, (&journalEntry{Kind: kindForget, Name: timedOut.Name}).formatLine())
	return true
}

// storeUnreadLetter stores a dead job with the unread messages of the topics that a job has waited for. It returns the
// sequence of that job, or 0 if there are no such messages.
func (m *memory) storeUnreadLetter(done *memoryJob) uint64 {
	topics := done.topics()
	messages := slices.DeleteFunc(slices.Clone(done.inbox), func(e waitEvent) bool {
		return e.Type != eventMessage || !slices.Contains(topics, e.Name)
	})
	if len(messages) == 0 {
		return 0
	}
	kept := []string{
		hdrTenant, hdrLabels, hdrKey, hdrPriority, hdrMaxAttempts, hdrBackoff, hdrTimeout, hdrScheduledAt, hdrFailure,
	}
	request := &Request{Queue: done.queue, Task: done.task, Args: done.Data, onFailure: done.onFailure}
	request.headers = slices.DeleteFunc(slices.Clone(done.headers), func(h header) bool {
		ofServer := strings.Contains(h.name, "Holdfast-") || strings.HasPrefix(h.name, "Nats-")
		return ofServer && !slices.Contains(kept, h.name)
	})
	job := m.newJob(request)
	job.inbox = messages
	job.passedOn = true
	job.State, job.Reason, job.Ended = stateDead, "term", m.now
	text := fmt.Sprintf("unread messages: job %d is done. This letter only keeps them, and cannot be redriven", done.Seq)
	job.Errors = []attemptError{{Reason: job.Reason, Text: text}}
	m.jobs = append(m.jobs, job)
	return job.Seq
}
