package mailbox

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
)

// An Ask is a slot of the mailbox that takes one answer. It stays in the index until it is closed.
type Ask struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Accepts has the kinds of JSON that the ask takes, or is empty if it takes any value.
	Accepts []string `json:"accepts,omitempty"`
	// Entry is the index of the journal's entry that has the question, and Asked its time in Unix milliseconds.
	Entry int   `json:"entry"`
	Asked int64 `json:"asked"`
	// Until is the deadline, or 0. It was set at the time Since. Both are Unix milliseconds.
	Until int64 `json:"until,omitempty"`
	Since int64 `json:"since,omitempty"`
	// Answered is when the answer arrived in Unix nanoseconds, or 0. Size is that of the answer.
	Answered int64 `json:"answered,omitempty"`
	Size     int   `json:"size,omitempty"`
	// Rejection is the index of the journal's entry that has quarantined the last answer, or 0.
	Rejection int `json:"rejection,omitempty"`
}

func (a *Ask) bytes() int { return rowOverhead + len(a.ID) + len(a.Name) + a.Size }

// AnswerID returns the ID under which a mailbox remembers that its job has read the answer to an ask.
func AnswerID(ask string) string { return "\x00answered " + ask }

func (b *Box) answerBlob(id string) steps.Blob {
	return steps.Blob{Rows: b.rows, Key: b.key(rowAnswer, digestOf(id)...)}
}

func (b *Box) indexOfAsk(id string) int {
	return slices.IndexFunc(b.index.Asks, func(a Ask) bool { return a.ID == id })
}

// Asks returns the asks that are not closed, oldest first.
func (b *Box) Asks() []Ask { return slices.Clone(b.index.Asks) }

// Ask returns an ask, or false if it is closed.
func (b *Box) Ask(id string) (Ask, bool) {
	if i := b.indexOfAsk(id); i >= 0 {
		return b.index.Asks[i], true
	}
	return Ask{}, false
}

// PutAsk adds an ask, or replaces the one with its ID. An ask whose Size is 0 loses the value of its answer.
func (b *Box) PutAsk(a Ask) {
	b.index.Bytes += a.bytes()
	if i := b.indexOfAsk(a.ID); i < 0 {
		b.index.Asks = append(b.index.Asks, a)
	} else {
		if a.Size == 0 {
			b.deleteAnswer(&b.index.Asks[i])
		}
		b.index.Bytes -= b.index.Asks[i].bytes()
		b.index.Asks[i] = a
	}
	b.saveIndex()
}

// CloseAsks removes the matching asks with their answers.
func (b *Box) CloseAsks(matches func(*Ask) bool) {
	before := len(b.index.Asks)
	b.index.Asks = slices.DeleteFunc(b.index.Asks, func(a Ask) bool {
		if !matches(&a) {
			return false
		}
		b.deleteAnswer(&a)
		b.index.Bytes -= a.bytes()
		return true
	})
	if len(b.index.Asks) < before {
		b.saveIndex()
	}
}

func (b *Box) deleteAnswer(a *Ask) {
	if a.Size > 0 {
		b.answerBlob(a.ID).Put(nil)
	}
}

// PutAnswer stores the answer to an ask that has none. The error names the limit that it would exceed.
func (b *Box) PutAnswer(a Ask, value []byte, now int64) error {
	if err := b.checkSpace(len(value)); err != nil {
		return err
	}
	b.answerBlob(a.ID).Put(value)
	a.Answered, a.Size = now, len(value)
	b.PutAsk(a)
	return nil
}

// Answer returns the value of the answer to an ask.
func (b *Box) Answer(id string) []byte { return b.answerBlob(id).Get() }

// HasAnswer reports whether an ask has an answer, or had one that its job has read.
func (b *Box) HasAnswer(id string) bool {
	a, _ := b.Ask(id)
	return a.Answered != 0 || b.Seen(AnswerID(id))
}
