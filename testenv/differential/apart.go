package differential

import (
	"context"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// Some differences are meant and stay: whatever the consumer does next differs, too. The entries about them are
// marked apart; the stream is deleted on both sides then, and the script goes on with the others.

// before is the JetStream side before a step.
type before struct {
	acks      int // world.acks
	firsts    int // first deliveries
	consumers map[AckRef]*jsapi.ConsumerInfo
	messages  map[string]uint64 // of a stream
	last      map[string]uint64 // sequence of a stream
}

func (r *runner) remember() {
	r.before = before{
		acks: r.w.acks, firsts: r.p.want.firstDeliveries(), consumers: make(map[AckRef]*jsapi.ConsumerInfo),
		messages: make(map[string]uint64), last: make(map[string]uint64),
	}
	for stream, s := range r.w.streams {
		r.before.messages[stream], r.before.last[stream] = s.info.State.Msgs, s.info.State.LastSeq
		for name, c := range s.consumers {
			r.before.consumers[AckRef{Stream: stream, Consumer: name}] = c
		}
	}
}

// consumersPath is the path of a value in a list of consumers.
var consumersPath = regexp.MustCompile(`^consumers\[\d+\]\.(.+)$`)

// shownOf is the one consumer whose state a difference is about, as it was before the step, and which value
// differs; nil if the difference is about something else.
func (r *runner) shownOf(d *Diff, op *Op) (was *jsapi.ConsumerInfo, path string) {
	m := consumersPath.FindStringSubmatch(d.Path)
	if m == nil || !strings.HasPrefix(d.What, stateOf) {
		return nil, ""
	}
	cs := r.consumersOf(d, op)
	if len(cs) != 1 {
		return nil, ""
	}
	return r.before.consumers[AckRef{Stream: cs[0].Stream, Consumer: cs[0].Name}], m[1]
}

const stateOf = "consumers of "

// earlierStream matches what comes of the ack of a delivery that was made before the stream was created.
func earlierStream(r *runner, _ *Diff, op *Op) bool {
	if op.Ack == nil || r.w.streams[op.Ack.Stream] == nil {
		return false
	}
	tok, ok := jsapi.ParseAckReply(r.p.want.ackSubject(*op.Ack))
	return ok && tok.Timestamp < r.w.streams[op.Ack.Stream].seen.UnixNano()
}

// purgedFull matches what a consumer delivers, because a purge made room, whose window was full while a request
// waited.
func purgedFull(r *runner, d *Diff, op *Op) bool {
	if !strings.HasPrefix(r.op.Subject, apiPrefix+"STREAM.PURGE.") {
		return false
	}
	if c, path := r.shownOf(d, op); c != nil {
		switch path {
		case "delivered.consumer_seq", "delivered.stream_seq", "num_ack_pending", "num_pending", "num_waiting":
			return r.waitsForRoom(c)
		}
		return false
	}
	if d.Want != absent || !strings.HasPrefix(d.What, lateInbox) {
		return false
	}
	c := r.consumerOf(d, op)
	if c == nil {
		return false
	}
	c = r.before.consumers[AckRef{Stream: c.Stream, Consumer: c.Name}]
	return c != nil && r.waitsForRoom(c) &&
		(strings.Contains(d.Got, " reply $JS.ACK."+c.Stream+"."+c.Name+".") || strings.Contains(d.Got, "404 No Messages"))
}

func (r *runner) waitsForRoom(c *jsapi.ConsumerInfo) bool {
	return "STREAM.PURGE."+c.Stream == strings.TrimPrefix(r.op.Subject, apiPrefix) &&
		(c.NumWaiting > 0 || c.PushBound) && c.Config.MaxAckPending > 0 && c.NumAckPending >= c.Config.MaxAckPending
}

// purgedOne matches the advisory of a pending message that was the only one that a purge of a part, or a rollup,
// removed.
func purgedOne(r *runner, d *Diff, op *Op) bool {
	of, ok := strings.CutPrefix(d.What, "advisory ADVISORY.CONSUMER.MSG_TERMINATED.")
	if !ok || d.Got != absent || !strings.Contains(d.Want, `"reason":"`+deliver.ReasonDeleted+`"`) {
		return false
	}
	if strings.Contains(op.Header, jsapi.HdrRollup+":") {
		stream, _, _ := strings.Cut(of, ".")
		s := r.w.streams[stream]
		return s != nil && s.info.State.LastSeq == r.before.last[stream]+1 && s.info.State.Msgs == r.before.messages[stream]
	}
	purgesAll := !strings.Contains(op.Body, `"filter":`) && !strings.Contains(op.Body, `"keep":`)
	if !strings.HasPrefix(op.Subject, apiPrefix+"STREAM.PURGE.") ||
		purgesAll {
		return false
	}
	got, _ := r.p.want.box(r.inbox)
	return len(got) == 1 && strings.Contains(string(got[0].data), `"purged":1}`)
}

// stillSampled matches the metric about an ack of a consumer that has no sample_freq any more.
func stillSampled(r *runner, d *Diff, _ *Op) bool {
	of, ok := strings.CutPrefix(d.What, "advisory METRIC.CONSUMER.ACK.")
	stream, consumer, _ := strings.Cut(of, ".")
	s := r.w.streams[stream]
	if !ok || d.Got != absent || s == nil || s.consumers[consumer] == nil {
		return false
	}
	return s.consumers[consumer].Config.SampleFrequency == ""
}

// pulls is the consumer that an operation asks for messages.
func (o Op) pulls() AckRef {
	if o.Ack != nil {
		return AckRef{Stream: o.Ack.Stream, Consumer: o.Ack.Consumer}
	}
	req, _ := jsapi.ParseRequest(jsapi.DefaultPrefix, o.Subject)
	return AckRef{Stream: req.Stream, Consumer: req.Consumer}
}

// part deletes the streams that are apart, on both sides, and forgets what their requests get.
func (r *runner) part(ctx context.Context, diffs []Diff) error {
	parted := make(map[string]bool)
	for i := range diffs {
		if !isApart(diffs[i].Explained) {
			continue
		}
		stream := r.streamOf(&diffs[i])
		if stream == "" || parted[stream] {
			continue
		}
		parted[stream] = true
		for _, c := range []*client{r.p.want, r.p.got} {
			if err := c.deleteStream(ctx, stream); err != nil {
				return err
			}
		}
	}
	if len(parted) == 0 {
		return nil
	}
	for i := range r.res.Script {
		if op := &r.res.Script[i]; parted[op.pulls().Stream] {
			r.gone[boxOf(op, strconv.Itoa(i+1))] = true
		}
	}
	for stream := range parted {
		r.p.want.recount(r.p.got, stream)
	}
	r.doneW, r.doneG = r.p.want.counts(), r.p.got.counts()
	_, _, err := r.compareState(ctx) // the generator must not choose from them
	return err
}

// streamOf returns the name of the stream that a difference is about, or "".
func (r *runner) streamOf(d *Diff) string {
	op := r.opOf(d)
	if stream, ok := strings.CutPrefix(d.What, stateOf); ok {
		return stream
	}
	if streams := r.streamsOf(d, op); d.What == "streams" && len(streams) == 1 {
		return streams[0].info.Config.Name
	}
	if c := r.consumerOf(d, op); c != nil {
		return c.Stream
	}
	return ""
}

// recount lets the consumers of a stream count their deliveries alike on both sides from now on. What only one side
// delivered can not be acked.
func (c *client) recount(other *client, stream string) {
	mine, _ := c.deliveries()
	its, _ := other.deliveries()
	refs := maps.Clone(mine)
	maps.Copy(refs, its)
	for ref := range refs {
		if ref.Stream == stream {
			c.countFrom(ref, min(mine[ref], its[ref]), max(mine[ref], its[ref]))
			other.countFrom(ref, min(mine[ref], its[ref]), max(mine[ref], its[ref]))
		}
	}
}

// countFrom makes n the number of the next delivery of a consumer, and forgets those from lost on.
func (c *client) countFrom(ref AckRef, lost, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.count[ref] = n
	for ref.N = lost; ref.N < n; ref.N++ {
		delete(c.mu.acks, ref)
	}
}

func isApart(name string) bool {
	for i := range explanations {
		if explanations[i].name == name {
			return explanations[i].apart
		}
	}
	return false
}

// deleteStream deletes a stream and waits for what is told of that.
func (c *client) deleteStream(ctx context.Context, name string) error {
	box := "$JS.EVENT.ADVISORY.STREAM.DELETED." + name
	told, _ := c.box(box)
	if _, err := c.request(ctx, apiPrefix+"STREAM.DELETE."+name, "", ""); err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = c.waitFor(soon, box, len(told)) // it may get lost
	return nil
}
