package differential

import (
	"context"
	"maps"
	"slices"
)

// The kinds of operations on the deliver subject of a push consumer. What arrives there is compared after every step.
const (
	subscribeKind   Kind = "subscribe"
	unsubscribeKind Kind = "unsubscribe"
)

// listen runs one of them on both sides.
func (r *runner) listen(ctx context.Context) error {
	subject := r.op.Subject
	for _, c := range []*client{r.p.want, r.p.got} {
		if at, ok := c.listening[subject]; ok {
			c.cancels[at]()
			c.cancels[at] = func() {}
			delete(c.listening, subject)
		}
		if r.op.Kind == subscribeKind {
			c.listening[subject] = len(c.cancels)
			if err := c.subscribe(subject, func(string) string { return subject }); err != nil {
				return err
			}
		}
		if err := c.c.Flush(ctx); err != nil {
			return err
		}
	}
	return r.settle(ctx)
}

// push takes a push consumer through its life: no subscriber, deliveries and acks, and a change of its deliver subject.
func (g *generator) push() Script {
	if g.profile.name != PlainProfile {
		return nil // the deliver subjects are not exported
	}
	const first, second = "push.first", "push.second"
	cfg := fields{"deliver_subject": first, "ack_policy": pick(g, "none", "all", "explicit")}
	maps.Copy(cfg, pick(g,
		fields{}, fields{"headers_only": true}, fields{"rate_limit_bps": 1 << 30}, fields{"replay_policy": "original"},
		fields{"flow_control": true, "idle_heartbeat": hour}, fields{"max_deliver": 3}, fields{"filter_subject": "timed.*"},
	))
	streams := []string{timedStream}
	await := func(text string) Op {
		return Op{Kind: Await, Subject: api("CONSUMER.INFO", timedStream, timedConsumer), Until: text, Streams: streams}
	}
	bound, drained := await(`"push_bound":true`), await(`"num_pending":0,`)
	publish := Op{Kind: Call, Subject: "timed.more", Header: block("Key: value"), Body: "more", Streams: streams}
	n := 1 + g.IntN(4)
	ops := g.timedSetUp(fields{}, cfg, n)
	move := ops[1]
	cfg["deliver_subject"] = second
	move.Body = fields{"stream_name": timedStream, "config": cfg}.json()
	ref := g.timedDelivery(g.IntN(n))
	return slices.Concat(ops, Script{
		{Kind: subscribeKind, Subject: "push.*"}, // a wildcard does not bind
		{Kind: unsubscribeKind, Subject: "push.*"},
		{Kind: subscribeKind, Subject: first},
		bound, drained,
		{Kind: Call, Ack: &ref, Body: pick(g, "+ACK", "+WPI", ""), Streams: streams},
		publish, drained, timedPull(1, ""),
		move, // rejected while the old subject has a subscriber
		{Kind: unsubscribeKind, Subject: first},
		publish, move,
		{Kind: subscribeKind, Subject: second},
		bound, drained,
		{Kind: unsubscribeKind, Subject: second},
		timedEnd(),
	})
}
