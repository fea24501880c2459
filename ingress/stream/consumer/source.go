package consumer

import "github.com/holdfast-mq/holdfast/storage/record"

// source is the stream as one consumer reads it.
type source struct{ *consumer }

// Next implements deliver.Source. The finder has the consumer's filters.
func (s source) Next(from uint64, _ []string) (*record.Message, uint64) {
	if !s.waking { // an ack ahead of the cursor, which cannot wait for another step
		s.finder.Step()
	}
	return s.finder.Next(s.set.Plan(), from)
}

// Message implements deliver.Source.
func (s source) Message(seq uint64) (*record.Message, bool) {
	m := s.set.Plan().Get(seq)
	return m, m != nil
}

// LastOf implements deliver.Source.
func (s source) LastOf(subject string, upTo uint64) (uint64, bool) {
	return s.set.Plan().AppliedLastOf(subject, upTo)
}

// First implements deliver.Source.
func (s source) First() uint64 { return s.set.Plan().Applied().FirstSeq }

// Last implements deliver.Source.
func (s source) Last() uint64 { return s.set.Plan().Applied().LastSeq }

// wake gives the consumer a turn, with one step of searching.
func (c *consumer) wake(e *Scheduler) {
	c.syncMachine(e)
	if c.isWaiting() {
		return
	}
	if c.jobs != nil {
		c.jobs.Dispatch()
		return
	}
	c.finder.Step()
	c.waking = true
	actions := c.machine.Wake(e.actions[:0], e.Clock.Now())
	c.waking, c.covered = false, 0
	c.pauseIfFull()
	c.afterCall(e, actions)
}
