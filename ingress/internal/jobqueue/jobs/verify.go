package jobs

import "fmt"

// Verify returns an error that wraps ErrCorrupt if the counts contradict each other. It reads no rows.
func (c *Census) Verify() error {
	s := c.sched
	var turns uint64
	for class := range s.turns {
		turns += s.turns[class].count
	}
	const negative = 1 << 63
	switch {
	case (s.entries | s.delayed | s.blocked | s.redelivered) >= negative, s.delayed > s.entries,
		s.buckets.count > s.delayed, s.buckets.count == 0 && s.delayed > 0,
		turns > s.entries, turns == 0 && len(s.leases) == 0 && s.entries > 0,
		s.redelivered > s.entries+s.blocked+s.dead.count+uint64(len(s.leases)):
		return fmt.Errorf("%w: it counts %d ready, %d delayed, %d blocked and %d redelivered jobs in %d lanes",
			ErrCorrupt, int64(s.entries-s.delayed), int64(s.delayed), int64(s.blocked), int64(s.redelivered), turns)
	}
	return nil
}

// VerifyRows is Verify that also recounts the delayed jobs, unless they are in more than MaxStep buckets.
func (c *Census) VerifyRows() error {
	s := c.sched
	if err := c.Verify(); err != nil || s.buckets.count > MaxStep {
		return err
	}
	var delayed uint64
	for i, p := uint64(0), s.buckets.head; i < s.buckets.count; i++ {
		if i > 0 {
			p, _ = s.after(&s.buckets, p)
		}
		delayed += s.bucketSize(p)
	}
	if delayed != s.delayed {
		return fmt.Errorf("%w: it counts %d delayed jobs, but has %d", ErrCorrupt, s.delayed, delayed)
	}
	return nil
}

// Jobs returns how many stored jobs the index counts.
func (c *Census) Jobs() uint64 {
	s := c.sched
	count := s.entries + s.blocked + s.dead.count
	for _, l := range s.leases {
		count += bit(!l.gone, 1)
	}
	return count
}
