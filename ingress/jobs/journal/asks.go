package journal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// An ask is a question of a workflow that takes one answer. Its entry in the journal has the question, and its slot in the
// mailbox has the deadline and the answer.

// The states of an AskChange.
const (
	askOpen     = "open"     // by its entry in the same append
	askRejected = "rejected" // the worker cannot read the answer, so the ask takes another
	askAnswered = "answered" // the append saves the answer
	askClosed   = "closed"
)

// An AskChange is an item of the option "asks" of an append.
type AskChange struct {
	ID    string `json:"id"`
	State string `json:"state"`
	// Accepts goes with askRejected, and replaces the kinds of the entry, because a deploy may have changed the type.
	Accepts []string `json:"accepts,omitempty"`
}

// askEntry is the head of the entry that begins an ask.
type askEntry struct {
	Ask, Name, State string
	MS               *uint64
	Accepts          []string
	Shape            string
}

// parseAskEntry returns the head and the question of an entry, or false unless that begins the ask with an ID.
func parseAskEntry(entry []byte, id string) (e askEntry, question []byte, ok bool) {
	text, question, _ := bytes.Cut(entry, []byte{'\t'})
	ok = bytes.Contains(text, []byte(id)) && json.Unmarshal(text, &e) == nil && e.Ask == id && e.State == "waiting"
	return e, bytes.TrimSuffix(question, []byte{'\n'}), ok
}

// findAsk returns the entry of an append that begins an ask, and its index in the journal. That is -1 if there is none.
func (a *Append) findAsk(id string) (e askEntry, question []byte, index int) {
	index = int(a.At)
	for entry := range bytes.Lines(a.Entries) {
		if e, question, ok := parseAskEntry(entry, id); ok {
			return e, question, index
		}
		index++
	}
	return e, nil, -1
}

// parseRejection returns the error of an entry that quarantines an answer to an ask, or false for any other entry.
func parseRejection(entry []byte, id string) (cause string, ok bool) {
	var e struct{ Kind, Ask, Error string }
	text, _, _ := bytes.Cut(entry, []byte{'\t'})
	ok = json.Unmarshal(text, &e) == nil && e.Kind == "quarantined" && e.Ask == id
	return e.Error, ok
}

// findRejection returns the index in the journal of the append's entry that quarantines an answer, or 0.
func (a *Append) findRejection(id string) int {
	index := int(a.At)
	for entry := range bytes.Lines(a.Entries) {
		if _, ok := parseRejection(entry, id); ok {
			return index
		}
		index++
	}
	return 0
}

func (a *Append) checkOpening(seq uint64, id string) (rejection string) {
	e, question, index := a.findAsk(id)
	switch {
	case jsapi.AskSeq(id) != seq:
		return badJournal(`invalid ID of an ask %.100q: use "%d-" and 16 to 64 random letters or digits`, id, seq)
	case index < 0 || e.Name == "" || len(e.Name) > MaxName:
		return badJournal(`the ask %s needs an entry in the state "waiting" with that "ask", and a "name" of 1 to %d bytes`,
			id, MaxName)
	case len(question) > jsapi.MaxJobQuestion:
		return tooLarge("the question of %.64q has %d bytes, and the limit is %d: ask with a summary or a reference",
			e.Name, len(question), jsapi.MaxJobQuestion)
	case len(question) > 0 && !json.Valid(question):
		return badJournal("the question of %.64q is not JSON", e.Name)
	}
	return checkAccepts(e.Accepts)
}

// checkAsks is the part of Check for the option "asks".
func (s *Store) checkAsks(seq uint64, a *Append) (rejection string) {
	if len(a.Asks) == 0 {
		return ""
	}
	box := s.Mailbox(seq)
	remaining := map[string]bool{}
	for _, ask := range box.Asks() {
		remaining[ask.ID] = true
	}
	for _, change := range a.Asks {
		switch ask, _ := box.Ask(change.ID); change.State {
		case askOpen:
			rejection = a.checkOpening(seq, change.ID)
			remaining[change.ID] = true
		case askRejected, askAnswered:
			rejection = checkAccepts(change.Accepts)
			if ask.Answered == 0 {
				rejection = badJournal("the ask %.100q has no answer", change.ID)
			}
		case askClosed:
		default:
			rejection = badJournal(`invalid "state" of an ask %.64q: use open, rejected, answered or closed`, change.State)
		}
		if change.State == askAnswered || change.State == askClosed {
			delete(remaining, change.ID)
		}
		if len(remaining) > jsapi.MaxJobAsks {
			rejection = tooLarge("a workflow may have %d open asks: ask in smaller groups", jsapi.MaxJobAsks)
		}
		if rejection != "" {
			return rejection
		}
	}
	return ""
}

// changeAsks carries out the option "asks" of an append that has passed Check.
func (s *Store) changeAsks(seq uint64, a *Append, now int64) {
	s.changeMailbox(seq, func(box *mailbox.Box) {
		for _, change := range a.Asks {
			switch ask, exists := box.Ask(change.ID); {
			case change.State == askOpen:
				e, _, index := a.findAsk(change.ID)
				ask = mailbox.Ask{ID: e.Ask, Name: e.Name, Accepts: e.Accepts, Entry: index, Asked: now / millisecond}
				if e.MS != nil {
					ask.Since = ask.Asked
					ask.Until = min(ask.Asked+int64(min(*e.MS, uint64(maxDeadline))), maxDeadline)
				}
				box.PutAsk(ask)
			case !exists:
			case change.State == askRejected:
				ask.Answered, ask.Size = 0, 0
				ask.Accepts = change.Accepts
				ask.Rejection = a.findRejection(change.ID)
				box.PutAsk(ask)
			default:
				box.CloseAsks(func(other *mailbox.Ask) bool { return other.ID == change.ID })
				if change.State == askAnswered {
					box.AddIDs(mailbox.AnswerID(change.ID))
				}
			}
		}
	})
}

// closeAsks closes the matching asks of a job.
func (s *Store) closeAsks(seq uint64, matches func(*mailbox.Ask) bool) {
	if len(s.Mailbox(seq).Asks()) > 0 {
		s.changeMailbox(seq, func(box *mailbox.Box) { box.CloseAsks(matches) })
	}
}

// HasAsk reports whether one of the waits is for an ask.
func (ws Waits) HasAsk() bool {
	return slices.ContainsFunc(ws, func(w jsapi.JobWait) bool { return w.Ask != "" })
}

// AlignDeadlines gives each awaited ask the deadline of its wait. An ask is therefore closed by the time that its wait times
// out, and every answer that was stored reaches the job.
func (s *Store) AlignDeadlines(seq uint64, waits Waits, now int64) {
	if !waits.HasAsk() {
		return
	}
	for _, ask := range s.Mailbox(seq).Asks() {
		i := slices.IndexFunc(waits, func(w jsapi.JobWait) bool { return w.Ask == ask.ID })
		if i >= 0 && waits[i].Until != s.deadlineOf(&ask) {
			ask.Until, ask.Since = waits[i].Until, now/millisecond
			s.changeMailbox(seq, func(box *mailbox.Box) { box.PutAsk(ask) })
		}
	}
}

// AlignAsks is called for a job that is being suspended, so that it has the open asks that it waits for. box is its Mailbox.
func (s *Store) AlignAsks(seq uint64, box *mailbox.Box, waits Waits, now int64) {
	// After a retry, the run may still reach an ask. It then needs any answer that was stored, so those stay in every case.
	retries := slices.ContainsFunc(waits, func(w jsapi.JobWait) bool { return w.Retry })
	isAbandoned := func(ask mailbox.Ask) bool {
		return ask.Answered == 0 && !slices.ContainsFunc(waits, func(w jsapi.JobWait) bool { return w.Ask == ask.ID })
	}
	if !retries && slices.ContainsFunc(box.Asks(), isAbandoned) {
		s.closeAsks(seq, func(ask *mailbox.Ask) bool { return isAbandoned(*ask) })
	}
	if waits.HasAsk() {
		s.reopenAsks(seq, box, waits, now)
	}
}

// reopenAsks opens the closed asks among the waits. An ask that has lost a race may be awaited again, as after a redrive.
func (s *Store) reopenAsks(seq uint64, box *mailbox.Box, waits Waits, now int64) {
	closed := slices.DeleteFunc(slices.Clone(waits), func(w jsapi.JobWait) bool {
		_, exists := box.Ask(w.Ask)
		return w.Ask == "" || exists || box.HasAnswer(w.Ask)
	})
	if len(closed) == 0 {
		return
	}
	for _, ask := range s.readAsks(seq, closed) {
		ask.Since = now / millisecond
		s.changeMailbox(seq, func(box *mailbox.Box) { box.PutAsk(ask) })
	}
}

// readAsks searches the journal for the asks of some waits.
func (s *Store) readAsks(seq uint64, waits Waits) (asks []mailbox.Ask) {
	h := s.readHead(seq)
	index := 0
	s.eachLine(&h, 0, pageBytes, func(line []byte) bool {
		saved, entry := splitLine(line)
		for _, w := range waits {
			if e, _, ok := parseAskEntry(entry, w.Ask); ok {
				asks = append(asks, mailbox.Ask{
					ID: e.Ask, Name: w.Name, Accepts: e.Accepts, Entry: index, Asked: saved, Until: w.Until,
				})
			}
		}
		index++
		return len(asks) < len(waits)
	})
	return asks
}

// deadlineOf returns the deadline of an ask, corrected for jumps of the clock, or 0.
func (s *Store) deadlineOf(ask *mailbox.Ask) int64 {
	if ask.Until == 0 || s.timeline == nil {
		return ask.Until
	}
	return ask.Until + (s.timeline().Skipped(ask.Since*millisecond)+millisecond-1)/millisecond
}

func (s *Store) takesAnswer(ask *mailbox.Ask, now int64) bool {
	return ask.Answered == 0 && (ask.Until == 0 || s.deadlineOf(ask) > now/millisecond)
}

// IsOpen reports whether an ask of a job takes an answer now.
func (s *Store) IsOpen(seq uint64, id string, now int64) bool {
	ask, exists := s.Mailbox(seq).Ask(id)
	return exists && s.takesAnswer(&ask, now)
}

// Answer stores the answer to an ask that IsOpen. The error names the limit that it would exceed.
func (s *Store) Answer(seq uint64, id string, value []byte, now int64) (err error) {
	s.changeMailbox(seq, func(box *mailbox.Box) {
		ask, _ := box.Ask(id)
		err = box.PutAnswer(ask, value, now)
	})
	return err
}

// OpenAsks returns the asks of a job that take an answer now, oldest first. The cluster's clock leads wall time by offset.
func (s *Store) OpenAsks(seq uint64, now int64, offset time.Duration) (asks []jsapi.JobAsk) {
	h := s.readHead(seq)
	for _, ask := range s.Mailbox(seq).Asks() {
		if !s.takesAnswer(&ask, now) {
			continue
		}
		open := jsapi.JobAsk{ID: ask.ID, Name: ask.Name, Asked: jobs.Timestamp(ask.Asked * millisecond)}
		if ask.Until != 0 {
			open.Deadline = jobs.Timestamp(s.deadlineOf(&ask) * millisecond).Add(-offset)
		}
		opening, question, _ := parseAskEntry(s.readEntry(&h, ask.Entry), ask.ID)
		if len(question) <= jsapi.MaxJobQuestion && json.Valid(question) {
			open.Question = question
		}
		open.Accepts, open.Shape = ask.Accepts, cutAskText(opening.Shape)
		if ask.Rejection != 0 {
			cause, _ := parseRejection(s.readEntry(&h, ask.Rejection), ask.ID)
			open.Rejected = cutAskText(cmp.Or(cause, "it does not fit the ask"))
		}
		asks = append(asks, open)
	}
	return asks
}

// readEntry returns a copy of the entry at an index of a journal.
func (s *Store) readEntry(h *head, index int) (entry []byte) {
	s.eachLine(h, index, 0, func(line []byte) bool {
		_, entry = splitLine(bytes.Clone(line))
		return false
	})
	return entry
}

func cutAskText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), jsapi.MaxJobAskText)], "")
}
