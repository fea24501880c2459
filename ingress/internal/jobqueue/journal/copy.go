package journal

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/mailbox"
)

// CopyTo copies the journal and the mailbox of the job seq to the Store of another stream, for the job next, which must have
// no state there. It returns their size.
func (s *Store) CopyTo(to *Store, seq, next uint64) uint64 {
	from := s.head(seq)
	if from.journal == 0 && from.mailbox == 0 {
		return 0
	}
	h := head{
		flags: from.flags & (flagSplit | flagCancelsChildren), version: from.version,
		entries: from.entries, bytes: from.bytes, mailBytes: from.mailBytes,
	}
	h.journal = s.copyRows(to, kindLine, from.journal)
	h.mailbox = s.copyRows(to, mailbox.Kind, from.mailbox)
	to.putHead(next, &h)
	return h.size()
}

// copyRows copies the journal or the mailbox with an ID, and returns the ID of the copy. Both are 0 if there is none.
func (s *Store) copyRows(to *Store, kind byte, number uint64) (copied uint64) {
	if number == 0 {
		return 0
	}
	to.assignNumber(&copied)
	prefix := key(kind, copied)
	end := key(kind, number+1)
	for at := key(kind, number); bytes.Compare(at, end) < 0; {
		at = s.rows.Scan(at, end, scanRows, func(k, value []byte) { to.rows.Put(append(prefix, k[len(prefix):]...), value) })
	}
	return copied
}
