package migrate

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// clockSlack is how far the clocks of the source's servers may differ, and a replica may lag.
const clockSlack = time.Minute

// mayHaveExhausted reports whether unacknowledged messages may lie below the ack floor. JetStream moves the floor past
// a message that has reached max_deliver and only counts it as redelivered, and with a max_deliver of 1 not even that.
func mayHaveExhausted(c *jsapi.ConsumerInfo) bool {
	switch limit := c.Config.MaxDeliver; {
	case c.Config.AckPolicy == jsapi.AckNone:
		return false
	case limit == 1:
		return c.Delivered.Consumer > 0
	case limit > 1:
		return c.NumRedelivered > 0
	}
	return c.NumRedelivered > c.NumAckPending // it had a limit before
}

// lacksFloor reports whether the ack floor is uninformative. A replicated consumer reports 0 until its first message is
// acknowledged, wherever it started.
func lacksFloor(c *jsapi.ConsumerInfo) bool { return c.NumAckPending > 0 && c.AckFloor.Stream == 0 }

// mayHideLastValue reports whether the ack floor may have passed an unacknowledged message. A replicated
// last_per_subject consumer does not record its last initial message as pending.
func mayHideLastValue(c *jsapi.ConsumerInfo) bool {
	return c.Config.DeliverPolicy == jsapi.DeliverLastPerSubject && c.NumAckPending > 0 &&
		c.Cluster != nil && len(c.Cluster.Replicas) > 0
}

// nextSeq returns a sequence below which the consumer has no unacknowledged message.
func (r *run) nextSeq(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	if s.config.Retention == jsapi.WorkQueuePolicy {
		return 1, nil // it holds no acknowledged message
	}
	next := c.AckFloor.Stream + 1
	if c.NumAckPending == 0 {
		next = c.Delivered.Stream + 1
	}
	if c.Delivered.Consumer == 0 { // older servers may report no position before the first delivery
		next = max(next, c.Config.OptStartSeq)
	}
	switch {
	case lacksFloor(c):
		return r.firstDeliverable(ctx, s, c)
	case mayHaveExhausted(c) && !r.SkipExhausted:
		first, err := r.firstDeliverable(ctx, s, c)
		return min(first, next), err
	case mayHideLastValue(c):
		hidden, err := r.atCreation(ctx, s, c, 1)
		return min(hidden, next), err
	}
	return next, nil
}

// lastValuesEnd returns the sequence up to which a last_per_subject consumer delivers only the last message of each
// subject, or 0. That is the end of the stream at the consumer's creation. The source does not report it, so the caller
// must check that the copy has as many messages to deliver.
func (r *run) lastValuesEnd(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	// JetStream forgets the initial values, like the time of the last delivery, at a restart, restore or leader change.
	forgotten := c.Delivered.Consumer > 0 && c.Delivered.Last == nil
	if c.Config.DeliverPolicy != jsapi.DeliverLastPerSubject || s.config.Retention == jsapi.WorkQueuePolicy || forgotten {
		return 0, nil
	}
	next, err := r.firstSince(ctx, s, c.Created)
	return min(next-1, s.state.LastSeq), err
}

// firstDeliverable returns a sequence below which the consumer has never delivered.
func (r *run) firstDeliverable(ctx context.Context, s *stream, c *jsapi.ConsumerInfo) (uint64, error) {
	switch cfg := c.Config; {
	case cfg.DeliverPolicy == jsapi.DeliverLast:
		return r.atCreation(ctx, s, c, 1)
	case cfg.DeliverPolicy == jsapi.DeliverNew, cfg.OptStartTime != nil && cfg.OptStartTime.After(c.Created):
		return r.atCreation(ctx, s, c, 0) // JetStream does not wait for a start time in the future
	case cfg.OptStartTime != nil:
		return r.firstSince(ctx, s, *cfg.OptStartTime)
	}
	return max(c.Config.OptStartSeq, 1), nil
}

// atCreation returns the end that the stream had when the consumer was created, less back of the consumer's messages.
// The source does not report it, so the result may be lower, but by no more than the messages of clockSlack.
func (r *run) atCreation(ctx context.Context, s *stream, c *jsapi.ConsumerInfo, back uint64) (uint64, error) {
	at := func(t time.Time) (uint64, error) {
		end, err := r.firstSince(ctx, s, t)
		if err != nil {
			return 0, err
		}
		return r.countBack(ctx, s, c, span{s.state.FirstSeq, end - 1}, back)
	}
	earliest, err := at(c.Created.Add(-clockSlack))
	if err != nil {
		return 0, err
	}
	likely, err := at(c.Created)
	if err != nil || likely == earliest {
		return likely, err
	}
	// The consumer has passed no more messages than it has made deliveries.
	counted, err := r.countBack(ctx, s, c, span{earliest, c.Delivered.Stream}, c.Delivered.Consumer)
	return max(min(likely, counted), earliest), err
}

// firstSince returns the sequence of the copy's first message at or after a time, or else the next sequence.
func (r *run) firstSince(ctx context.Context, s *stream, t time.Time) (uint64, error) {
	m, err := r.to.nextMessage(ctx, s.name, jsapi.MsgGetRequest{StartTime: &t, NextFor: ">"})
	if m == nil {
		return s.state.LastSeq + 1, err
	}
	return m.Sequence, err
}

// span is the sequences from first to last.
type span struct{ first, last uint64 }

// countBack returns the sequence of the consumer's nth message from the end of a span of the copy. That is the sequence
// after the span if n is 0, and its first if it has fewer messages.
func (r *run) countBack(ctx context.Context, s *stream, c *jsapi.ConsumerInfo, in span, n uint64) (uint64, error) {
	if n == 0 {
		return in.last + 1, nil
	}
	in.first = max(in.first, 1)
	for width := n; in.last >= in.first; width *= 2 {
		part := span{in.last - min(width-1, in.last-in.first), in.last}
		var seqs []uint64
		if err := r.eachOf(ctx, s, c, part, func(m *jsapi.StoredMsg) { seqs = append(seqs, m.Sequence) }); err != nil {
			return 0, err
		}
		found := uint64(len(seqs))
		if found >= n {
			slices.Sort(seqs)
			return seqs[found-n], nil
		}
		n, in.last = n-found, part.first-1
	}
	return in.first, nil
}

// eachOf calls f, in any order, for the messages in a span of the copy that match the consumer's filters.
func (r *run) eachOf(ctx context.Context, s *stream, c *jsapi.ConsumerInfo, in span, f func(*jsapi.StoredMsg)) error {
	filters := c.Config.Filters()
	if len(filters) == 0 {
		filters = []string{">"}
	}
	state := s.state
	state.FirstSeq, state.LastSeq = min(state.FirstSeq, in.first), in.last
	for _, filter := range filters {
		for m, err := range readMessages(ctx, r.to.messageGetter(s.name, filter), in.first-1, &state) {
			if err != nil {
				return err
			}
			f(m)
		}
	}
	return nil
}
