package storage

import (
	"sync"

	"github.com/holdfast-mq/holdfast/storage/pack"
)

// maxOfferedBytes bounds the offers of envelopes that were never applied.
const maxOfferedBytes = 8 << 20

// offers are payloads that the leader's planner has just read from this store, and has linked to. Applying the link then
// needs no second read.
type offers struct {
	mu     sync.Mutex
	values map[pack.Target][]byte
	bytes  int
}

// OfferPayload passes the value of a link, which the caller must have read from this store and must not change. The store
// would otherwise not notice that it lacks the message.
func (s *Store) OfferPayload(target pack.Target, value []byte) {
	o := &s.offers
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.values == nil || o.bytes > maxOfferedBytes {
		o.values, o.bytes = make(map[pack.Target][]byte), 0
	}
	o.bytes += len(value) - len(o.values[target])
	o.values[target] = value
}

// take removes an offer and returns it, or nil.
func (o *offers) take(target pack.Target) []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	value := o.values[target]
	delete(o.values, target)
	o.bytes -= len(value)
	return value
}
