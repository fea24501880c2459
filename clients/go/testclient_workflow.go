package holdfast

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// The retry settings of a new queue.
const (
	testAttempts   = 30
	testBackoff    = "1s"
	testMaxBackoff = "6h"
)

// memoryWorkflow is the journal, the mailbox and the waits of a job in a test client.
type memoryWorkflow struct {
	lines []string
	// inbox has the signals and the unread messages, by arrival.
	inbox      []waitEvent
	arrivals   uint64
	messageIDs map[string]bool
	asks       []*memoryAsk
	waits      []waitSpec // while they suspend the job

	version         int
	putOff          string // why the handlers of this Drain or Advance cannot run the job
	cancelsChildren bool
	alwaysFinishes  bool // it has the option OnReplace("finish")
	hasBegun        bool // it has saved work in this round, which it finishes although it is replaced
	isDigest        bool // an enqueue has carried a message to it
	keepsWork       bool // its death starts no failure task
	// ignoresMessages is true if the job has restarted for unread messages, and has received none since.
	ignoresMessages bool
}

// finishes reports whether a replacement takes only the job's unique name.
func (w *memoryWorkflow) finishes() bool { return w.alwaysFinishes || w.hasBegun }

// waitsEndlessly reports whether the job is suspended, and only a signal or a message can end that.
func (w *memoryWorkflow) waitsEndlessly() bool {
	ends := func(wait waitSpec) bool { return wait.Until != 0 || wait.Batch != "" }
	return w.waits != nil && !slices.ContainsFunc(w.waits, ends)
}

func (w *memoryWorkflow) appendLine(now time.Time, line string) {
	w.lines = append(w.lines, fmt.Sprintf("%d\t%s", now.UnixMilli(), line))
}

func (w *memoryWorkflow) findSignal(name string) int {
	return slices.IndexFunc(w.inbox, func(e waitEvent) bool { return e.Type == eventSignal && e.Name == name })
}

// storeInput adds a signal or a message, unless it is a duplicate.
func (w *memoryWorkflow) storeInput(now time.Time, request *apiRequest) (duplicate bool) {
	w.arrivals++
	event := waitEvent{Type: eventSignal, Name: request.Name, Seq: w.arrivals, Time: now.UnixMilli(), Value: request.Value}
	if w.messageIDs[request.MessageID] || w.findSignal(request.Name) >= 0 {
		return true
	}
	if request.Topic != "" {
		event.Type = eventMessage
		event.Name = request.Topic
		w.messageIDs[request.MessageID] = request.MessageID != ""
	}
	w.inbox = append(w.inbox, event)
	return false
}

func (w *memoryWorkflow) removeInputs(signals []string, messages []messageRef) {
	taken := map[string]int{} // how many of each topic's oldest messages
	for _, message := range messages {
		taken[message.Topic]++
	}
	w.inbox = slices.DeleteFunc(w.inbox, func(e waitEvent) bool {
		if e.Type == eventSignal {
			return slices.Contains(signals, e.Name)
		}
		taken[e.Name]--
		return taken[e.Name] >= 0
	})
}

// addToInfo adds the unread messages and the whole journal, so that no further pages are needed.
func (w *memoryWorkflow) addToInfo(info *jobInfo) {
	info.Journal.Lines = strings.Join(w.lines, "")
	info.Unread = w.countUnread()
}

// countUnread returns the numbers of unread messages by topic, or nil.
func (w *memoryWorkflow) countUnread() (unread map[string]int) {
	for _, e := range w.inbox {
		if e.Type == eventMessage {
			if unread == nil {
				unread = map[string]int{}
			}
			unread[e.Name]++
		}
	}
	return unread
}

// firstDeadline returns the wait that times out first. Its Until is 0 if none does.
func (w *memoryWorkflow) firstDeadline() (first waitSpec) {
	for _, wait := range w.waits {
		if wait.Until != 0 && (first.Until == 0 || wait.Until < first.Until) {
			first = wait
		}
	}
	return first
}

// runNow serves the request RUN for a job that waits. name is the wait to end, or empty.
func (m *memory) runNow(job *memoryJob, name string) error {
	eligible := memoryWorkflow{waits: slices.DeleteFunc(slices.Clone(job.waits), func(w waitSpec) bool {
		if name != "" {
			return w.Name != name
		}
		return len(w.Signals)+len(w.Topics)+len(w.Ask)+len(w.Batch) > 0
	})}
	switch deadline := job.firstDeadline(); {
	case len(eligible.waits) > 0:
	case name != "":
		return rejectedf("the wait %q of job %d is over, or has not begun, so nothing has changed", name, job.Seq)
	case deadline.Until != 0:
		return rejectedf("job %d waits at %q, which would time out, so nothing has changed: send what it waits for, or "+
			"name that wait to end it", job.Seq, deadline.Name)
	}
	if first := eligible.firstDeadline(); first.Until != 0 {
		job.appendLine(m.now, (&journalEntry{Kind: kindWake, Name: first.Name, Until: m.now.UnixMilli()}).formatLine())
		job.findAsk(first.Ask).Deadline = m.now
	}
	job.awaitedBatches = nil
	m.makeReady(job)
	return nil
}

// firstEvent returns a list with the earliest event of any of the waits, which is empty if there is no event.
func (m *memory) firstEvent(job *memoryJob, waits []waitSpec) []waitEvent {
	var events []waitEvent
	for _, w := range waits {
		i := slices.IndexFunc(job.inbox, func(e waitEvent) bool {
			matchesSignal := e.Type == eventSignal && slices.Contains(w.Signals, e.Name)
			matchesMessage := e.Type == eventMessage && slices.Contains(w.Topics, e.Name)
			return matchesSignal ||
				matchesMessage
		})
		members := m.batches[batchName{job.queue, job.Tenant, w.Batch}]
		switch answer := job.findAsk(w.Ask).answer; {
		case answer != nil:
			events = append(events, *answer)
			events[len(events)-1].Wait = w.Name
		case i >= 0 && w.All:
			if event, happened := job.listEvent(w, m.now.UnixMilli()); happened {
				events = append(events, event)
			}
		case i >= 0 && (w.Until == 0 || job.inbox[i].Time <= w.Until):
			events = append(events, job.inbox[i])
			events[len(events)-1].Wait = w.Name
		case w.Batch != "" && !slices.ContainsFunc(members, func(child member) bool { return !child.ended() }):
			events = append(events, waitEvent{Wait: w.Name, Type: eventBatch, Time: m.now.UnixMilli()})
		case w.Until != 0 && w.Until <= m.now.UnixMilli():
			events = append(events, waitEvent{Wait: w.Name, Type: eventTimeout, Time: w.Until})
		}
	}
	slices.SortStableFunc(events, func(a, b waitEvent) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Seq, b.Seq))
	})
	return events[:min(len(events), 1)]
}

// wakeWorkflows makes each suspended workflow ready if one of its waits has an event.
func (m *memory) wakeWorkflows() {
	for _, job := range m.open {
		if job.waits != nil && len(m.firstEvent(job, job.waits)) > 0 {
			m.makeReady(job)
		}
	}
}

func (m *memory) makeReady(job *memoryJob) {
	job.waits = nil
	job.putOff = ""
	m.setDelay(job, "0s")
}

// retryPutOff lets the jobs that were put off run again, because the test may have other handlers now.
func (m *memory) retryPutOff() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, job := range m.open {
		if job.putOff != "" {
			job.putOff, job.HeldBy = "", ""
		}
	}
}

func (m *memory) enqueueFailureTask(failed *memoryJob) {
	failure := Failure{
		Task: failed.task, Seq: failed.Seq, ID: failed.idOrDefault(), State: failed.State, Reason: failed.Reason,
		Error: failed.outcome().Error,
	}
	request := *failed.onFailure
	request.Args = failed.Data
	request.headers = append(slices.Clone(request.headers), header{hdrTenant, failed.Tenant},
		header{hdrFailure, base64.StdEncoding.EncodeToString([]byte(toJSON(failure)))})
	failed.Labels.apply(&request)
	job := m.newJob(&request)
	job.failureOf = failed
	if failed.runs > 0 {
		job.heldKey = failed.Key
	}
	job.ScheduledAt = failed.ScheduledAt
	if request.Header(hdrPriority) == "" {
		job.Priority = failed.Priority
	}
	for _, h := range failed.headers {
		ofApplication := !strings.Contains(h.name, "Holdfast-") && !strings.HasPrefix(h.name, "Nats-")
		if ofApplication || h.name == hdrScheduledAt {
			job.headers = append(job.headers, h)
		}
	}
	m.addJob(job, nil)
}

// applyToWorkflow answers the replies that only workflows and failure tasks send, and passes on the others.
func (r *memoryRun) applyToWorkflow(sent *loop.Reply) string {
	job, body := r.stored, sent.Body
	r.applyOutput(sent)
	if text, ok := strings.CutPrefix(body, "+JOURNAL "); ok {
		body = r.appendEntries(text)
	}
	if job.ended() {
		return loop.AnswerCancelled
	}
	job.Progress = jobOf(sent).Progress()
	switch verb, text, _ := strings.Cut(body, " "); verb {
	case "":
		return fmt.Sprint(answerSaved, " ", r.now.UnixMilli())
	case "+AWAIT":
		return r.awaitEvents(text)
	case "+READ":
		from, source, _ := strings.Cut(text, " ")
		lines := job.lines
		if source != "" {
			lines = job.failureOf.lines
		}
		index, _ := strconv.Atoi(from)
		return answerLines + strings.Join(lines[index:], "")
	case "+POLICY":
		return "+POLICY " + toJSON(job.policy())
	case "+WAKE":
		if job.runs == r.number {
			job.appendLine(r.now, (&journalEntry{Kind: kindBusy, MS: toMillis(parseDuration(text + "ms"))}).formatLine())
			r.makeReady(job)
		}
	case "+RESTART":
		if job.isSuperseded() {
			r.endJob(job, stateCancelled, "replaced")
			break
		}
		head, args, _ := strings.Cut(text, "\n")
		round, _ := decode[roundOptions]([]byte(head))
		job.Data = []byte(args)
		job.Size = len(args)
		r.restart(round)
	case "+DONE":
		return r.finishWorkflow(text)
	case "+RESULTS":
		_, batch, _ := strings.Cut(text, " ")
		return answerResults + toJSON(r.batchResults(batchName{job.queue, job.Tenant, batch}))
	default:
		return r.applyReply(sent)
	}
	return ""
}

func (r *memoryRun) restart(round roundOptions) {
	job := r.stored
	job.removeInputs(round.Signals, nil)
	topics := job.topics()
	topics = topics[max(len(topics)-maxEarlierTopics, 0):]
	job.lines = nil
	job.hasBegun = false
	job.dropAsks()
	clear(job.output.keys)
	job.appendLine(r.now, (&journalEntry{Kind: kindRestart, Topics: topics}).formatLine())
	job.State = ""
	job.Attempts = 0
	job.attemptsAtProgress = 0
	job.held = nil
	job.version = max(job.version, round.Version)
	job.ignoresMessages = round.OnUnread != ""
}

// finishWorkflow applies the text of a +DONE, and returns the answer.
func (r *memoryRun) finishWorkflow(text string) string {
	job := r.stored
	head, result, _ := strings.Cut(text, "\n")
	round, _ := decode[roundOptions]([]byte(head))
	if job.isDigest {
		round.OnUnread = "restart"
	}
	answer := unreadAnswer{Outcome: stateDone, Topics: job.countUnread()}
	restarts := round.OnUnread != "" && !job.isSuperseded()
	switch {
	case answer.Topics != nil && !restarts && !job.isInLastRun() && job.withdrawTimeout(r.now):
		answer.Outcome = "restarted"
		job.State = ""
		job.Attempts--
	case answer.Topics == nil || !restarts:
		if answer.Topics != nil {
			answer.DeadJob = r.storeUnreadLetter(job)
		}
		job.Result = []byte(result)
		r.endJob(job, stateDone, "")
	case job.ignoresMessages:
		answer.Outcome, job.keepsWork = stateDead, true
		const cause = "unread messages: the job has restarted for them, and received none"
		r.failAttempt(attemptError{Reason: "term", Text: cause}, "")
	default:
		answer.Outcome = "restarted"
		r.restart(round)
	}
	if answer.Topics == nil {
		return ""
	}
	return answerUnread + toJSON(answer)
}

// appendEntries applies the text of a +JOURNAL, and returns the reply that follows its entries.
func (r *memoryRun) appendEntries(text string) string {
	job := r.stored
	line, text, _ := strings.Cut(text, "\n")
	options, _ := decode[appendOptions]([]byte(line))
	if len(job.lines) == 0 {
		job.version = options.Version
	}
	job.cancelsChildren = job.cancelsChildren || options.Children != ""
	job.alwaysFinishes = job.alwaysFinishes || options.OnReplace != ""
	for _, acted := range options.Acted {
		job.actedBatches = append(job.actedBatches, acted.Batch)
	}
	job.ignoresMessages = job.ignoresMessages && len(options.Take) == 0
	for range options.Count {
		line, text, _ = strings.Cut(text, "\n")
		job.appendLine(r.now, line+"\n")
		entry := parseEntry(line)
		job.hasBegun = job.hasBegun || (entry.AutoFinish && entry.State != stepRetrying)
		if entry.Kind == kindForget && entry.Topic != "" {
			job.returnMessage(r.now, &entry)
		}
		if entry.Kind == kindAsk && entry.State == stepWaiting {
			job.openAsk(r.now, &entry)
		}
	}
	job.changeAsks(options.Asks)
	for _, failure := range options.Errors {
		job.Errors = append(job.Errors, attemptError{Reason: "step", Text: failure})
	}
	job.removeInputs(options.Discard, options.Take)
	if options.Progress {
		job.attemptsAtProgress = job.Attempts - 1
		job.held = nil
	}
	return text
}

// awaitEvents applies the text of an +AWAIT. It answers with the first event, or else suspends the job if asked to.
func (r *memoryRun) awaitEvents(text string) string {
	job, saved := r.stored, r.now.UnixMilli()
	request, _ := decode[awaitRequest]([]byte(text))
	for i, w := range request.Waits {
		if w.Timeout != nil {
			request.Waits[i].Until = saved + *w.Timeout
		}
		// Time is not skipped while a step runs, but that step may need the retry of another.
		if due := time.UnixMilli(w.Until); w.Retry && due.Sub(job.Started) <= time.Since(r.began) {
			r.now = laterOf(r.now, due)
		}
	}
	if events := r.firstEvent(job, request.Waits); len(events) > 0 || !request.Suspend {
		return answerEvents + " " + toJSON(awaitAnswer{r.now.UnixMilli(), saved, events})
	}
	job.State, job.waits = "", request.Waits
	job.alignAsks()
	job.Attempts--
	if until := job.firstDeadline().Until; until != 0 {
		job.Due = time.UnixMilli(until)
	} else {
		r.setDelay(job, "forever")
	}
	if job.waitsEndlessly() && job.isSuperseded() {
		job.waits = nil
		r.endJob(job, stateCancelled, "replaced")
	}
	return ""
}
