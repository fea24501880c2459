package journal

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// CopyTo copies the journal and the mailbox of the job seq to the Store of another stream, for the job next, which must have
// no state there. It returns their size.
func (s *Store) CopyTo(to *Store, seq, next uint64) uint64 {
	return s.copyState(to, s.readHead(seq), next)
}

// CopyLinesTo is CopyTo without the mailbox.
func (s *Store) CopyLinesTo(to *Store, seq, next uint64) uint64 {
	from := s.readHead(seq)
	from.mailboxID, from.mailBytes = 0, 0
	return s.copyState(to, from, next)
}

func (s *Store) copyState(to *Store, from head, next uint64) uint64 {
	if from.journalID == 0 && from.mailboxID == 0 {
		return 0
	}
	h := head{
		flags:   from.flags & (flagSplit | flagCancelsChildren | flagFinishes | flagBegun | flagPassedOn | flagDigest),
		version: from.version, entries: from.entries, bytes: from.bytes, mailBytes: from.mailBytes,
	}
	h.journalID = s.copyRows(to, rowkind.JournalLine, from.journalID)
	h.mailboxID = s.copyRows(to, rowkind.Mailbox, from.mailboxID)
	to.putHead(next, &h)
	return h.stateBytes()
}

// copyRows copies the journal or the mailbox with an ID, and returns the ID of the copy. Both are 0 if there is none.
func (s *Store) copyRows(to *Store, kind byte, number uint64) (copied uint64) {
	if number == 0 {
		return 0
	}
	to.assignID(&copied)
	prefix := rowKey(kind, copied)
	end := rowKey(kind, number+1)
	for at := rowKey(kind, number); bytes.Compare(at, end) < 0; {
		at = s.rows.Scan(at, end, scanRows, func(k, value []byte) { to.rows.Put(append(prefix, k[len(prefix):]...), value) })
	}
	return copied
}
