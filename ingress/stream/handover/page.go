package handover

import (
	"bytes"
	"encoding/gob"
	"hash/maphash"
	"time"
)

// pageBytes is the size from which a page takes no further publish.
const pageBytes = 4 << 20

// Publish is a client's message to a stream.
type Publish struct {
	Account, Stream string
	Subject, Reply  string
	Header, Data    []byte
	// Staged marks a part of an open batch. It came before the transfer, so the successor has no copy of it.
	Staged bool
	// Shared marks a publish that the successor must have received too; see IsShared.
	Shared bool
	// FastBatch, if set, takes the place of a message.
	FastBatch *FastBatch
	// Call marks an API request about the stream. Only the move of a stream passes those on.
	Call bool
}

// IsShared reports whether a publish that has reached the old leader has also reached the successor. graceEnded is when the
// old leader began to unsubscribe.
func IsShared(arrived, graceEnded time.Time) bool { return graceEnded.Sub(arrived) <= overlap }

// FastBatch is the progress of a fast batch publish.
type FastBatch struct {
	ID string
	// Received and Acked are the batch's sequences of its last message and of its last acknowledged one.
	Received, Acked uint64
	// StreamSeq is the stream's sequence of its last stored message.
	StreamSeq uint64
	// Flow is the number of messages per acknowledgement, and MaxFlow the most that the client allows.
	Flow, MaxFlow uint16
	// GapOK is set if the batch continues after lost and rejected messages.
	GapOK bool
}

// size is what p counts in a page or a buffer, with an allowance for its bookkeeping.
func (p *Publish) size() int {
	return len(p.Subject) + len(p.Reply) + len(p.Header) + len(p.Data) + 256
}

// fingerprint is equal for the copies of a publish. Servers may rewrite headers on the way, as for message tracing, so
// these count only where no reply subject identifies the request.
func (p *Publish) fingerprint(seed maphash.Seed) uint64 {
	parts := [5]uint64{
		maphash.String(seed, p.Account), maphash.String(seed, p.Subject), maphash.String(seed, p.Reply),
		maphash.Bytes(seed, p.Data),
	}
	if p.Reply == "" {
		parts[4] = maphash.Bytes(seed, p.Header)
	}
	return maphash.Comparable(seed, parts)
}

// Page is a message from the leader of Term to the leader of the next term.
type Page struct {
	Term uint64
	// Announce is set in the page that precedes the transfer, which has no publishes.
	Announce  bool
	Publishes []Publish
	// Last is set if no page follows.
	Last bool
}

// Decode parses a page.
func Decode(b []byte) (p Page, err error) {
	err = gob.NewDecoder(bytes.NewReader(b)).Decode(&p)
	return p, err
}

func (p *Page) encode() []byte {
	var b bytes.Buffer
	_ = gob.NewEncoder(&b).Encode(p) // cannot fail for this type; gob keeps subjects that are not UTF-8
	return b.Bytes()
}

// Announcement returns the page with which the leader of a term announces a transfer.
func Announcement(term uint64) []byte { return (&Page{Term: term, Announce: true}).encode() }

// Pass sends publishes to the successor of a term, in at least one page. It stops at the first error, and returns how
// many publishes the successor has confirmed. The successor may have taken some of the others too.
func Pass(term uint64, publishes []Publish, send func(page []byte) error) (confirmed int, err error) {
	for {
		end := confirmed
		for size := 0; end < len(publishes) && size < pageBytes; end++ {
			size += publishes[end].size()
		}
		page := Page{Term: term, Publishes: publishes[confirmed:end], Last: end == len(publishes)}
		if err := send(page.encode()); err != nil {
			return confirmed, err
		}
		confirmed = end
		if page.Last {
			return confirmed, nil
		}
	}
}
