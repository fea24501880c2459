package plan

// gap caches the result of a backward search: subject has no planned message with low < sequence ≤ high.
type gap struct {
	subject   string
	low, high uint64
}

// prevStored is prevPlanned for the messages below the tail. Until a compaction, the store steps over deleted rows one by
// one. Stream.lastGap lets the next search jump over the range that this one has found empty.
func (s *Stream) prevStored(subject string, upTo, low uint64) uint64 {
	found := uint64(0)
	for at := upTo; at >= low && found == 0; {
		var floor uint64
		floor, at = s.occupancy.prev(subject, at)
		if at < low {
			break
		}
		floor = max(floor, low)
		if g := &s.lastGap; g.subject == subject && at > g.low {
			if at <= g.high {
				at = g.low
				continue
			}
			floor = max(floor, g.high+1)
		}
		seq, ok, err := s.planner.store.PrevBySubject(s.ID, subject, floor, at)
		if err != nil {
			s.planner.Fatal(err)
			return 0
		}
		if !ok {
			at = floor - 1
			continue
		}
		at = seq - 1
		if _, gone := s.deleted.Get(seq); !gone {
			found = seq
		}
	}
	if upTo >= low {
		s.lastGap = gap{subject, max(found, low-1), upTo}
	}
	return found
}
