package mailbox

import (
	"bytes"
	"encoding/binary"
	"slices"
)

const (
	// RequestSize is the bytes that Remember adds to a mailbox.
	RequestSize = rowOverhead
	// FewReceipts is how many of the latest messages, and of the latest requests, a short record recognizes.
	FewReceipts = 16

	// maxRequests is how many of the latest requests are recognized by their IDs.
	maxRequests = 1000
	receiptSize = 8
)

func (b *Box) requestKey(number uint64) []byte {
	return binary.BigEndian.AppendUint16(b.key(rowRequests), uint16(number%maxRequests))
}

// Remember stores the ID of a request, which is not Seen. Requests never displace the IDs of messages.
func (b *Box) Remember(id string) {
	key := b.requestKey(b.index.Requests)
	if b.index.Requests >= maxRequests {
		b.forgetID(key)
	}
	b.putID(key, id)
	b.index.Requests++
	b.saveIndex()
}

// Receipts are the shortened digests of a mailbox's IDs, newest first. They outlast the mailbox in the job's record.
type Receipts []byte

// Receipts returns the IDs of up to latest messages, and of as many requests.
func (b *Box) Receipts(latest uint64) (receipts Receipts) {
	appendFrom := func(ringKey []byte) {
		if digest, _ := b.rows.Get(ringKey); len(digest) == digestSize {
			receipts = append(receipts, digest[:receiptSize]...)
		}
	}
	messages := min(latest, b.index.Sent, MaxSeen)
	requests := min(latest, b.index.Requests, maxRequests)
	for age := range max(messages, requests) {
		if age < requests {
			appendFrom(b.requestKey(b.index.Requests - 1 - age))
		}
		if age < messages {
			appendFrom(b.ringKey(b.index.Sent - 1 - age))
		}
	}
	return receipts
}

// Seen is Box.Seen for a job that has ended.
func (r Receipts) Seen(id string) bool {
	wanted := digestOf(id)[:receiptSize]
	for receipt := range slices.Chunk(r, receiptSize) {
		if bytes.Equal(receipt, wanted) {
			return true
		}
	}
	return false
}

// Few returns the receipts that a short record keeps.
func (r Receipts) Few() Receipts { return r[:min(len(r), 2*FewReceipts*receiptSize)] }
