package plan

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// A block is blockSeqs sequences, whose messages are counted in 1<<classBits classes of subjects.
	blockSeqs = 2048
	classBits = 6
	// A stream gets an occupancy once minHoles sequences above its first have no message. A large stream needs one hole for
	// every messagesPerHole messages, to repay the scan.
	minHoles        = 2 * blockSeqs
	messagesPerHole = 1024
)

// occupancy counts the planned messages of a stream by block, so that a search skips the blocks in which it would only pass
// deleted rows. Behind one delayed job there can be millions of those. A nil occupancy skips nothing.
type occupancy struct {
	blocks []*block // in order; none is empty
	loaded bool     // until then, the counts are the changes since the scan's snapshot
}

type block struct {
	number uint64
	counts [1 << classBits]int16
}

// counterFor returns the counter of a subject's class. The classes differ by block, so no two subjects always share one.
func (b *block) counterFor(subjectHash uint64) *int16 {
	const mix = 0x9e3779b97f4a7c15
	return &b.counts[(subjectHash^b.number*mix)*mix>>(64-classBits)]
}

// search returns the position of the first block that has seq or follows it.
func (o *occupancy) search(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(o.blocks, seq/blockSeqs, func(b *block, n uint64) int { return cmp.Compare(b.number, n) })
}

// changeBlock calls f with the block of seq. It creates that block if needed, and removes it if f leaves it empty.
func (o *occupancy) changeBlock(seq uint64, f func(*block)) {
	i, found := o.search(seq)
	if !found {
		o.blocks = slices.Insert(o.blocks, i, &block{number: seq / blockSeqs})
	}
	f(o.blocks[i])
	if o.blocks[i].counts == (block{}).counts {
		o.blocks = slices.Delete(o.blocks, i, i+1)
	}
}

func (o *occupancy) add(seq uint64, subject string, delta int16) {
	if o != nil {
		o.changeBlock(seq, func(b *block) { *b.counterFor(record.SubjectHash(subject)) += delta })
	}
}

// next returns the lowest sequence from seq on that may have a message of a subject, or of any if that is empty. It returns
// math.MaxUint64 if there is none.
func (o *occupancy) next(subject string, seq uint64) uint64 {
	if o == nil || !o.loaded {
		return seq
	}
	i, _ := o.search(seq)
	hash := record.SubjectHash(subject)
	for _, b := range o.blocks[i:] {
		if subject == "" || *b.counterFor(hash) > 0 {
			return max(seq, b.number*blockSeqs)
		}
	}
	return math.MaxUint64
}

// prev returns the highest range of sequences up to seq that may have a message of a subject, or zeros.
func (o *occupancy) prev(subject string, seq uint64) (low, high uint64) {
	if o == nil || !o.loaded {
		return 0, seq
	}
	i, _ := o.search(seq + blockSeqs)
	hash := record.SubjectHash(subject)
	for _, b := range slices.Backward(o.blocks[:i]) {
		if first := b.number * blockSeqs; *b.counterFor(hash) > 0 {
			return first, min(seq, first+blockSeqs-1)
		}
	}
	return 0, 0
}

// loadOccupancy starts to count the messages on another goroutine, if the stream has enough holes. It skips a stream with
// packs, whose subject index does not have a row for each message.
func (s *Stream) loadOccupancy() {
	first, stored := s.state.FirstSeq, s.applied.LastSeq
	if s.occupancy != nil || s.packs != nil || s.gone || s.planner.notify.Background == nil ||
		s.state.LastSeq+1-first-s.state.Messages < max(minHoles, s.state.Messages/messagesPerHole) {
		return
	}
	changes := &occupancy{} // the unapplied messages, and the changes during the scan
	counted := &occupancy{} // the result of the scan
	removing := maps.Clone(s.deleted.entries)
	s.occupancy = changes
	for seq := max(first, stored+1, s.tail.Base()); seq <= s.state.LastSeq; seq++ {
		if m, _ := s.tail.peek(seq); m != nil && !s.removalInFlight(seq) {
			changes.add(seq, m.Subject, 1)
		}
	}
	store, release := s.openSnapshot()
	s.planner.notify.Background(func() {
		err := store.SubjectRows(s.ID, "", 0, math.MaxUint64, func(subject string, seq uint64) bool {
			if _, gone := removing[seq]; !gone && first <= seq && seq <= stored {
				counted.add(seq, subject, 1)
			}
			return true
		})
		counted.loaded = errors.Join(err, release()) == nil // the searches report a store that cannot be read
	}, func() {
		if s.occupancy == changes {
			s.occupancy = counted
			counted.merge(changes)
		}
	})
}

func (o *occupancy) merge(changes *occupancy) {
	for _, changed := range changes.blocks {
		o.changeBlock(changed.number*blockSeqs, func(b *block) {
			for class, delta := range &changed.counts {
				b.counts[class] += delta
			}
		})
	}
}
