package journal

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxEarlierTopics is how many topics of earlier rounds the entry of a restart keeps.
	maxEarlierTopics = 64
	// A withdrawal and the repeated wait add three entries, for which the journal must have space.
	withdrawalEntries = 3
	withdrawalBytes   = 64 << 10
)

// Receives describes the waits for messages in a job's journal, as far as the end of the job depends on them.
type Receives struct {
	// Topics are those that the job has waited for, in the order of their first use. They include those of earlier rounds.
	Topics []string
	// TimedOut is the job's last call if that is a wait for messages which has timed out, and otherwise nil.
	TimedOut *MessageWait
}

// A MessageWait is the entry with which a workflow begins to wait for messages.
type MessageWait struct {
	// Name stays JSON, because decoding would replace an unpaired surrogate.
	Name            json.RawMessage
	Topics, Signals []string
}

// Receives reads the journal of a job.
func (s *Store) Receives(seq uint64) Receives {
	h := s.readHead(seq)
	return s.readReceives(&h)
}

func (s *Store) readReceives(h *head) (r Receives) {
	waits := map[string]*MessageWait{}
	known := map[string]bool{}
	s.eachLine(h, 0, pageBytes, func(line []byte) bool {
		var entry struct {
			MessageWait
			Kind, State, Topic string
		}
		text := headOf(line)
		relevant := len(waits) > 0 || bytes.Contains(text, []byte(`"topic`))
		if !relevant || json.Unmarshal(text, &entry) != nil {
			return true
		}
		for _, topic := range append(entry.Topics, entry.Topic) {
			if topic != "" && !known[topic] {
				known[topic] = true
				r.Topics = append(r.Topics, topic)
			}
		}
		switch name := string(entry.Name); {
		case entry.State == "waiting" && len(entry.Topics) > 0:
			waits[name] = &entry.MessageWait
			r.TimedOut = nil
		case entry.State == "timeout":
			r.TimedOut = waits[name]
		case entry.State != "", entry.Kind == "forget":
			r.TimedOut = nil
		}
		return true
	})
	return r
}

// earlierTopics returns the topics that the entry of a restart passes on to the next round.
func (s *Store) earlierTopics(h *head) []string {
	topics := s.readReceives(h).Topics
	return topics[max(len(topics)-maxEarlierTopics, 0):]
}

// CanWithdraw reports whether the journal of a job has space for Withdraw, and for the wait that follows it.
func (s *Store) CanWithdraw(seq uint64) bool {
	h := s.readHead(seq)
	return h.entries+withdrawalEntries <= MaxEntries && h.bytes+withdrawalBytes <= MaxBytes
}

// Withdraw makes the next run of a job repeat a wait that has timed out.
func (s *Store) Withdraw(seq uint64, wait *MessageWait, now int64) {
	h := s.readHead(seq)
	h.flags |= flagWithdrawn
	s.putLines(&h, fmt.Appendf(nil, `{"kind":"forget","name":%s}`+"\n", wait.Name), now)
	s.putHead(seq, &h)
}

// HasWithdrawn reports whether Withdraw was ever called for a job.
func (s *Store) HasWithdrawn(seq uint64) bool { return s.readHead(seq).flags&flagWithdrawn != 0 }

// ReturnMessages puts the messages back into a job's mailbox that an append has given up. Each is the value of an entry
// of the kind forget that names its topic, or with "all" an element of that value.
func (s *Store) ReturnMessages(seq uint64, a *Append, now int64) {
	for line := range bytes.Lines(a.Entries) {
		text, value, _ := bytes.Cut(line[:len(line)-1], []byte{'\t'})
		var entry struct {
			Kind, Topic string
			All         bool
		}
		if !bytes.Contains(text, []byte(`"forget"`)) || json.Unmarshal(text, &entry) != nil {
			continue
		}
		h := s.readHead(seq)
		if entry.Kind != "forget" || entry.Topic == "" || len(value) > jsapi.MaxJobValue || h.mailboxID == 0 {
			continue
		}
		box := mailbox.Open(s.rows, h.mailboxID)
		var list []json.RawMessage
		if !entry.All || json.Unmarshal(value, &list) != nil || len(list) > mailbox.MaxListed {
			list = []json.RawMessage{value}
		}
		for _, message := range slices.Backward(list) {
			box.Return(entry.Topic, message, now)
		}
		h.mailBytes = uint64(box.Bytes())
		s.putHead(seq, &h)
	}
}

// Unread returns the number of a job's unread messages for each of the Topics that has any.
func (r *Receives) Unread(box *mailbox.Box) map[string]int {
	counts := map[string]int{}
	for topic, count := range box.Unread() {
		if slices.Contains(r.Topics, topic) {
			counts[topic] = count
		}
	}
	return counts
}

// PassOnMessages gives the new job next a copy of the unread messages that the job seq has in some topics.
func (s *Store) PassOnMessages(seq, next uint64, topics []string) {
	h := head{flags: flagPassedOn}
	s.assignID(&h.mailboxID)
	box := mailbox.Open(s.rows, h.mailboxID)
	s.Mailbox(seq).CopyTopics(box, topics)
	h.mailBytes = uint64(box.Bytes())
	s.putHead(next, &h)
}

// HasOnlyPassedOnMessages reports whether a job has got its messages from PassOnMessages, and has saved nothing since.
func (s *Store) HasOnlyPassedOnMessages(seq uint64) bool {
	h := s.readHead(seq)
	return h.flags&flagPassedOn != 0 && h.entries == 0
}
