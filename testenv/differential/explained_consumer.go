package differential

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// confirmation is the reply to an ack.
const confirmation = "<inbox> body (empty)"

// above reports whether both values are numbers and the first is the greater one.
func above(a, b string) bool {
	x, errX := strconv.ParseUint(a, 10, 64)
	y, errY := strconv.ParseUint(b, 10, 64)
	return errX == nil && errY == nil && x > y
}

// nakedLastDelivery matches the results of a nak of a message that has reached max_deliver.
func nakedLastDelivery(r *runner, d *Diff, op *Op) bool {
	if op.Ack == nil || !strings.HasPrefix(op.Body, "-NAK") {
		return false
	}
	c := r.before.consumers[op.pulls()]
	tok, ok := jsapi.ParseAckReply(r.p.want.ackSubject(*op.Ack))
	if !ok || c == nil || c.Config.MaxDeliver < 1 || tok.Delivered < uint64(c.Config.MaxDeliver) {
		return false
	}
	if shown, path := r.shownOf(d, op); shown == c {
		return path == "num_ack_pending" && d.Want == strconv.Itoa(c.NumAckPending) &&
			d.Got == strconv.Itoa(c.NumAckPending-1)
	}
	return strings.HasPrefix(d.What, "advisory ADVISORY.CONSUMER.MAX_DELIVERIES."+c.Stream+"."+c.Name) && d.Want == absent
}

// skippedFurther matches the positions that a purge shows of a filtered consumer with nothing left to deliver.
func skippedFurther(r *runner, d *Diff, op *Op) bool {
	c, path := r.shownOf(d, op)
	if c == nil || op.Subject != api("STREAM.PURGE", c.Stream) || len(c.Config.Filters()) == 0 || c.NumPending > 0 {
		return false
	}
	last := strconv.FormatUint(r.before.last[c.Stream], 10)
	return (path == "delivered.stream_seq" || path == "ack_floor.stream_seq") && above(d.Got, d.Want) && !above(d.Got, last)
}

// resetToSkipped matches where a reset to the ack floor puts a filtered consumer that has no ack pending.
func resetToSkipped(r *runner, d *Diff, op *Op) bool {
	c := r.before.consumers[op.pulls()]
	namesSequence := op.Body != "" && op.Body != `{"seq":0}`
	if c == nil || op.Subject != api("CONSUMER.RESET", c.Stream, c.Name) || len(c.Config.Filters()) == 0 ||
		c.NumAckPending > 0 || namesSequence {
		return false
	}
	got, err := strconv.ParseUint(d.Got, 10, 64)
	if d.Path == "reset_seq" {
		got--
	} else if !pathEnds(d, "delivered.stream_seq") && !pathEnds(d, "ack_floor.stream_seq") {
		return false
	}
	return err == nil && got >= c.Delivered.Stream && got <= r.before.last[c.Stream]
}

// stalledInHistory matches the deliveries of a last_per_subject consumer for which JetStream has a message and a
// receiver, and delivers nothing.
func stalledInHistory(r *runner, d *Diff, op *Op) bool {
	c := r.consumerOf(d, op)
	if c == nil || c.Config.DeliverPolicy != jsapi.DeliverLastPerSubject || !aboutToDeliver(c) {
		return false
	}
	return strings.HasPrefix(d.What, stateOf) || d.Want == absent
}

// ackedZero matches the confirmation of an ack whose subject has the stream sequence 0.
func ackedZero(_ *runner, d *Diff, op *Op) bool {
	tok, ok := jsapi.ParseAckReply(op.Subject)
	return ok && tok.StreamSeq == 0 && d.Path == "message 1" && d.Want == confirmation && d.Got == absent
}

// ackedBeforeReset matches the confirmation of an ack of a delivery that lies ahead of its consumer since a reset.
func ackedBeforeReset(r *runner, d *Diff, op *Op) bool {
	c := r.before.consumers[op.pulls()]
	if op.Ack == nil || c == nil || d.Path != "message 1" || d.Want != absent || d.Got != confirmation {
		return false
	}
	tok, ok := jsapi.ParseAckReply(r.p.want.ackSubject(*op.Ack))
	return ok && tok.StreamSeq > c.Delivered.Stream
}

// consumerOf returns the consumer whose state, deliveries or call a difference is about, or nil.
func (r *runner) consumerOf(d *Diff, op *Op) *jsapi.ConsumerInfo {
	if strings.HasPrefix(d.What, stateOf) {
		if cs := r.consumersOf(d, op); len(cs) == 1 {
			return cs[0]
		}
		return nil
	}
	box, _, _ := strings.Cut(strings.TrimPrefix(d.What, lateInbox), ", message ")
	at := op.pulls()
	for _, s := range r.w.streams {
		for _, c := range s.consumers {
			if c.Config.DeliverSubject == box {
				return c
			}
		}
	}
	if s := r.w.streams[at.Stream]; s != nil {
		return s.consumers[at.Consumer]
	}
	return nil
}

// dueAtOnce matches the deliveries and the state of a consumer whose first backoff is zero.
func dueAtOnce(r *runner, d *Diff, op *Op) bool {
	c := r.consumerOf(d, op)
	return c != nil && len(c.Config.BackOff) > 0 && c.Config.BackOff[0] == 0 && c.Delivered.Consumer > 0
}

// countedTwice matches the pending count of a consumer that has two filters for one subject.
func countedTwice(r *runner, d *Diff, op *Op) bool {
	c := r.consumerOf(d, op)
	if c == nil || len(c.Config.FilterSubjects) != 2 ||
		!jsapi.SubjectsOverlap(c.Config.FilterSubjects[0], c.Config.FilterSubjects[1]) {
		return false
	}
	if d.Path != "reply" {
		return pathEnds(d, "num_pending") && above(d.Want, d.Got)
	}
	want, _ := jsapi.ParseAckReply(strings.Trim(d.Want, `"`))
	got, _ := jsapi.ParseAckReply(strings.Trim(d.Got, `"`))
	more := want.Pending > got.Pending
	want.Pending = got.Pending
	return more && want == got
}

// deliveredBeforeReply matches the counts in the reply to a call that lets a consumer deliver. Its state is compared
// afterwards.
func deliveredBeforeReply(r *runner, d *Diff, op *Op) bool {
	req, _ := jsapi.ParseRequest(jsapi.DefaultPrefix, op.Subject)
	was := r.before.consumers[op.pulls()]
	changes := req.Verb == jsapi.VerbConsumerCreate || req.Verb == jsapi.VerbConsumerDurableCreate ||
		req.Verb == jsapi.VerbConsumerReset
	if !changes || d.What != "answer, message 1" || was == nil || (!was.PushBound && was.NumWaiting == 0) {
		return false
	}
	return slices.Contains([]string{
		"delivered.consumer_seq", "delivered.stream_seq", "delivered.last_active", "ack_floor.consumer_seq",
		"ack_floor.stream_seq", "num_ack_pending", "num_pending", "num_waiting",
	}, d.Path)
}

// releasedBeforeReply matches the state in the reply to an update to interest retention. The stream's state is compared
// afterwards.
func releasedBeforeReply(_ *runner, d *Diff, op *Op) bool {
	return strings.HasPrefix(op.Subject, apiPrefix+"STREAM.UPDATE.") && d.What == "answer, message 1" &&
		strings.Contains(op.Body, `"retention":"interest"`) && strings.HasPrefix(d.Path, "state.")
}

// interestStream returns the stream with interest retention whose state a difference is about, or nil.
func (r *runner) interestStream(d *Diff, op *Op) *worldStream {
	streams := r.streamsOf(d, op)
	if d.What != "streams" || !strings.Contains(d.Path, "].state.") || len(streams) != 1 ||
		streams[0].info.Config.Retention != jsapi.InterestPolicy {
		return nil
	}
	return streams[0]
}

// neverToBeDelivered matches an interest stream that keeps fewer messages after an API call or an ack, while a
// consumer passes over the older messages of each subject.
func neverToBeDelivered(r *runner, d *Diff, op *Op) bool {
	s := r.interestStream(d, op)
	if s == nil || !keepsFewer(d) {
		return false
	}
	releases := op.Ack != nil || strings.HasPrefix(op.Subject, apiPrefix)
	for _, c := range s.consumers {
		if releases && c.Config.DeliverPolicy == jsapi.DeliverLastPerSubject {
			return true
		}
	}
	return false
}

// invalidTTLSkipped matches the publish of a malformed TTL that an interest stream has no consumer for.
func invalidTTLSkipped(r *runner, d *Diff, op *Op) bool {
	ttl, _ := jsapi.HeaderGet([]byte(op.Header), jsapi.HdrTTL)
	if string(ttl) != "x" && string(ttl) != "0" {
		return false
	}
	skipped := func(s *worldStream) bool {
		name, state := s.info.Config.Name, &s.info.State
		return s.info.Config.Retention == jsapi.InterestPolicy && state.LastSeq > r.before.last[name] &&
			state.Msgs == r.before.messages[name]
	}
	if s := r.interestStream(d, op); s != nil {
		return skipped(s)
	}
	return d.Path == "error" && strings.Contains(d.Got, `"err_code":10165`) &&
		slices.ContainsFunc(slices.Collect(maps.Values(r.w.streams)), skipped)
}

// resetForgotten matches a consumer that was reset to the start, and that JetStream still shows where it was before.
func resetForgotten(r *runner, d *Diff, op *Op) bool {
	c, path := r.shownOf(d, op)
	if c == nil || d.Got != "0" || !strings.HasPrefix(op.Subject, apiPrefix+"CONSUMER.RESET.") {
		return false
	}
	sameConsumerSeq := path == "delivered.consumer_seq" && d.Want == strconv.FormatUint(c.Delivered.Consumer, 10)
	sameStreamSeq := path == "delivered.stream_seq" && d.Want == strconv.FormatUint(c.Delivered.Stream, 10)
	return sameConsumerSeq ||
		sameStreamSeq
}

// floorAtPurged matches the ack floor of a consumer with several unacked messages after a purge by subject.
func floorAtPurged(r *runner, d *Diff, op *Op) bool {
	c, path := r.shownOf(d, op)
	return c != nil && op.Subject == api("STREAM.PURGE", c.Stream) && strings.Contains(op.Body, `"filter"`) &&
		c.NumAckPending > 1 && path == "ack_floor.consumer_seq" && above(d.Want, d.Got)
}

// outsideAllFilters matches a stream that keeps fewer messages after its update to interest retention, while all its
// consumers have filters. If a consumer lost a message too, its own state differs.
func outsideAllFilters(r *runner, d *Diff, op *Op) bool {
	s := r.interestStream(d, op)
	if s == nil || op.Subject != api("STREAM.UPDATE", s.info.Config.Name) || !keepsFewer(d) {
		return false
	}
	for _, c := range s.consumers {
		if len(c.Config.Filters()) == 0 {
			return false
		}
	}
	return len(s.consumers) > 0
}

// beforeTheStart matches an interest stream that keeps fewer messages while a consumer has a start sequence of its own.
// If a consumer lost a message too, its own state differs.
func beforeTheStart(r *runner, d *Diff, op *Op) bool {
	if op.Subject == api("STREAM.LIST") { // the removal may follow the comparison of the step that caused it
		d = &Diff{What: "streams", Path: d.Path, Want: d.Want, Got: d.Got}
	}
	s := r.interestStream(d, op)
	if s == nil || !keepsFewer(d) {
		return false
	}
	for _, c := range s.consumers {
		if c.Config.DeliverPolicy == jsapi.DeliverByStartSequence {
			return true
		}
	}
	return false
}

// keepsFewer reports whether a difference in a stream's state can come from messages that only Holdfast has removed.
func keepsFewer(d *Diff) bool {
	return !pathEnds(d, "state.last_seq") && !pathEnds(d, "state.consumer_count") &&
		(!pathEnds(d, "state.messages") || above(d.Want, d.Got))
}

// ackedBehindReset matches a stream that keeps a message after the ack of a delivery that a reset has skipped.
func ackedBehindReset(r *runner, d *Diff, op *Op) bool {
	c := r.before.consumers[op.pulls()]
	if op.Ack == nil || c == nil || d.What != "streams" || !strings.Contains(d.Path, "].state.") ||
		!keepsFewer(&Diff{Path: d.Path, Want: d.Got, Got: d.Want}) {
		return false
	}
	reset := func(o Op) bool { return o.Subject == api("CONSUMER.RESET", c.Stream, c.Name) }
	tok, ok := jsapi.ParseAckReply(r.p.want.ackSubject(*op.Ack))
	return ok && tok.StreamSeq <= c.Delivered.Stream && slices.ContainsFunc(r.res.Script, reset)
}

// evictedAll matches a consumer with unacked messages after a publish that exceeds max_bytes by itself.
func evictedAll(r *runner, d *Diff, op *Op) bool {
	for at, c := range r.before.consumers {
		s := r.w.streams[at.Stream]
		if s == nil || c.NumAckPending == 0 || s.info.State.Msgs > 0 || s.info.State.LastSeq <= r.before.last[at.Stream] ||
			s.info.Config.MaxBytes <= 0 || int64(len(op.Body)) <= s.info.Config.MaxBytes {
			continue
		}
		if shown, path := r.shownOf(d, op); shown == c {
			return strings.HasPrefix(path, "ack_floor.") || (path == "num_ack_pending" && d.Got == "0")
		}
		if strings.HasPrefix(d.What, "advisory ADVISORY.CONSUMER.MSG_TERMINATED."+at.Stream+"."+at.Consumer) {
			return d.Want == absent
		}
	}
	return false
}
