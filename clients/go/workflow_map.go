package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
)

// failuresPerEntry is how many failures of a map fit one journal entry, even if JSON escapes every byte of their errors.
const failuresPerEntry = 65

// maxMapFields bounds the error fields that the failures of one map keep.
const maxMapFields = 32 << 10

// A journal keeps the results of its maps only within these bounds, so that most of its space remains for the handler.
const (
	maxSavedResults    = 128 << 10
	maxAllSavedResults = 1 << 20
	saveResultsBelow   = 2000 // entries
)

// MapWith is [Map] with options for the children.
//
//nolint:revive // the parameters of Map, and the options
func MapWith[A, R any](
	ctx context.Context, job *Job, name string, task *Task[A, R], items []A, options ...Option,
) ([]R, error) {
	if job.engine == nil {
		return nil, job.refuseCall("MapWith")
	}
	settled, err := (&mapCall[A, R]{job: job, task: task, items: items, options: options}).run(ctx, name)
	if err != nil {
		return nil, err
	}
	results := make([]R, len(settled))
	for i := range settled {
		results[i] = settled[i].Value
	}
	return results, nil
}

// Settled has the result of a child job, or else its [*JobError] or [ErrResultLost].
type Settled[R any] struct {
	Value R
	Err   error
}

// MapSettled is like [MapWith], but a dead or cancelled child does not fail the call.
//
//nolint:revive // the parameters of Map, and the options
func MapSettled[A, R any](
	ctx context.Context, job *Job, name string, task *Task[A, R], items []A, options ...Option,
) ([]Settled[R], error) {
	if job.engine == nil {
		return nil, job.refuseCall("MapSettled")
	}
	return (&mapCall[A, R]{job: job, task: task, items: items, options: options, settled: true}).run(ctx, name)
}

// A childFailure is saved in the parent's journal, because a redrive could change the child.
type childFailure struct {
	Position int             `json:"position"`
	Seq      uint64          `json:"seq"`
	State    string          `json:"state"`
	Reason   string          `json:"reason,omitempty"`
	Error    string          `json:"error,omitempty"`
	Fields   json.RawMessage `json:"error_fields,omitempty"`
}

func (f *childFailure) jobError() error {
	return &JobError{Seq: f.Seq, State: f.State, Reason: f.Reason, LastError: f.Error, fields: string(f.Fields)}
}

// A mapCall runs the children of a workflow.
type mapCall[A, R any] struct {
	job     *Job
	task    *Task[A, R]
	items   []A
	options []Option
	settled bool
}

func (m *mapCall[A, R]) run(ctx context.Context, name string) (results []Settled[R], err error) {
	var saved *savedCall
	err = m.job.engine.runCall(ctx, name, kindMap, func(c *durableCall) error {
		var page resultsPage
		var err error
		saved = c.saved()
		switch {
		case saved.State == "" && len(m.items) == 0:
			err = c.saveEntry(&journalEntry{Kind: kindMap, Name: name, State: stepDone})
		case !saved.isOutcome():
			page, err = m.awaitChildren(c)
		case saved.State == stepDone && saved.Count > saved.Failed:
			page.Results = c.journal.savedResults(saved.Batch)
			if page.Results == nil {
				c.withoutLock(func() { page, err = readBatch(c.ctx, m.job, saved.Batch) })
			}
		}
		saved = c.saved()
		if err == nil && saved.State == stepDone {
			results, err = m.settleChildren(saved, page.Results)
		}
		return err
	})
	if err == nil && saved.Failed > 0 && !m.settled { // an earlier version of the code used MapSettled
		return nil, saved.stepError()
	}
	return results, err
}

// startChildren saves the name of the batch, and then enqueues the children. If that is repeated, the server recognizes the
// existing children by their positions.
func (m *mapCall[A, R]) startChildren(c *durableCall) error {
	if c.host.draining() {
		return errDraining
	}
	entry := c.saved().mapEntry(stepStarting)
	if entry.Batch == "" {
		entry.Name = c.name
		entry.Batch = rand.Text()
		entry.Count = len(m.items)
	}
	if entry.Count != len(m.items) {
		return unreadablef("step %q began with %d items, and now has %d; compute them in a Step",
			c.name, entry.Count, len(m.items))
	}
	checkChild := optionFunc(func(child *Request) {
		child.resumed = c.saved().State != ""
		if m.job.Key != "" && child.Header(hdrKey) == m.job.Key {
			child.err = invalidf("a child with its parent's key %q could never run; give it another key", m.job.Key)
		}
	})
	// A map that an earlier release has begun may name another tenant, which its parent's then replaces.
	tenant := m.task.templateWith(m.options).Header(hdrTenant)
	if tenant != "" && tenant != m.job.Tenant && c.saved().State == "" {
		return permanentf("step %q: a child has the tenant %q, but its parent has %q; remove the option Tenant, "+
			"or enqueue the jobs of other tenants in a step", c.name, tenant, m.job.Tenant)
	}
	asked := new(Task[A, R]).templateWith(m.options)
	if asked.Header(hdrID)+asked.Header(hdrUnique) != "" && len(m.items) > 1 {
		return permanentf("step %q: children cannot share an ID or a unique name; remove that option", c.name)
	}
	children, err := m.task.prepareChildren(m.job, entry, m.items, append(slices.Clone(m.options), checkChild))
	if err == nil && c.saved().State == "" {
		err = c.saveEntry(entry)
	}
	if err == nil {
		// The call's context has the trace, but only the end of the run may leave the map half started.
		ctx, cancel := context.WithCancel(context.WithoutCancel(c.callCtx))
		defer cancel()
		unwatch := context.AfterFunc(c.ctx, cancel)
		defer unwatch()
		c.withoutLock(func() { err = m.job.enqueueChildren(ctx, c.name, children) })
	}
	return err
}

// awaitChildren returns when all children have ended, and the map's outcome is saved.
func (m *mapCall[A, R]) awaitChildren(c *durableCall) (page resultsPage, err error) {
	state := c.saved().State
	if state == "" || state == stepStarting {
		if err := m.startChildren(c); err != nil {
			return page, err
		}
	}
	saved := c.saved()
	if state != stepWaiting {
		waiting := saved.mapEntry(stepWaiting)
		waiting.AutoDone = true
		c.queueEntry(waiting, appendOptions{})
	}
	for pending := true; pending; pending = page.Pending > 0 { // a redrive may follow the event
		err = c.awaitEvent(&openWait{waitSpec: waitSpec{Batch: saved.Batch}}, nil)
		if err == nil {
			c.withoutLock(func() { page, err = readBatch(c.ctx, m.job, saved.Batch) })
		}
		if err != nil {
			return page, err
		}
	}
	return page, m.saveOutcome(c, page.Results)
}

// saveOutcome saves how the children have ended.
func (m *mapCall[A, R]) saveOutcome(c *durableCall, members []outcome) error {
	saved, failures := c.saved(), failuresOf(members)
	if len(failures) == 0 {
		c.queueResults(members)
	}
	entry := saved.mapEntry(stepDone)
	entry.Failed = len(failures)
	if entry.Failed > 0 && !m.settled {
		entry.State, failures = stepFailed, failures[:1]
	}
	for ; len(failures) > failuresPerEntry; failures = failures[failuresPerEntry:] {
		part := saved.mapEntry(stepPart)
		part.value = json.RawMessage(toJSON(failures[:failuresPerEntry]))
		if err := c.saveEntry(part); err != nil {
			return err
		}
	}
	if len(failures) > 0 {
		entry.value = json.RawMessage(toJSON(failures))
	}
	return c.saveEntry(entry)
}

func failuresOf(members []outcome) (failures []childFailure) {
	free := maxMapFields
	for _, o := range members {
		if o.State == stateDone {
			continue
		}
		free -= len(o.ErrorFields)
		if free < 0 {
			o.ErrorFields = nil
		}
		text := cutText(o.Error, maxShortError)
		failures = append(failures, childFailure{o.Position, o.Seq, o.State, o.Reason, text, o.ErrorFields})
	}
	return failures
}

// queueResults saves the results of a map if they are small, so that later runs need no request for them.
func (c *durableCall) queueResults(members []outcome) {
	saved := c.saved()
	free := min(maxSavedResults, maxAllSavedResults-c.journal.resultBytes, c.host.appendLimit()/2)
	if len(members) != saved.Count || c.journal.length >= saveResultsBelow {
		return
	}
	var results []string
	for _, o := range members {
		free -= base64.StdEncoding.EncodedLen(len(o.Result)) + len(`"",`)
		if free <= 0 || o.lostResult() != "" {
			return
		}
		results = append(results, base64.StdEncoding.EncodeToString(o.Result))
	}
	entry := &journalEntry{Kind: kindResults, Name: c.name, Batch: saved.Batch, value: json.RawMessage(toJSON(results))}
	c.queueEntry(entry, appendOptions{})
}

// settleChildren combines a map's saved failures with the results of its other children. Both are sorted by position.
func (m *mapCall[A, R]) settleChildren(saved *savedCall, members []outcome) ([]Settled[R], error) {
	results, failures := make([]Settled[R], saved.Count), saved.children
	for i := range results {
		var err error
		switch at, found := slices.BinarySearchFunc(members, i, func(o outcome, i int) int { return o.Position - i }); {
		case len(failures) > 0 && failures[0].Position == i:
			results[i].Err, failures = failures[0].jobError(), failures[1:]
		case found:
			results[i].Value, err = resultOf[R](members[at])
			lost := errors.Is(err, ErrResultLost)
			if lost && m.settled {
				results[i].Err, err = err, nil
			} else if err != nil && members[at].State == stateDone && !lost {
				return nil, unreadablef("step %q, item %d: %w", saved.Name, i, err)
			}
		default:
			err = errors.New("it has no result")
		}
		if err != nil {
			return nil, permanentf("step %q, item %d: %w", saved.Name, i, err)
		}
	}
	return results, nil
}
