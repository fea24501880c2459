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
	r.w.listening[subject] = r.op.Kind == subscribeKind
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

// pushFields makes one configuration in five that of a push consumer. An existing consumer mostly keeps its kind.
func (g *generator) pushFields(stream, name string, f fields) {
	push := g.chance(20)
	if s := g.w.streams[stream]; s != nil && s.consumers[name] != nil {
		old := s.consumers[name].Config
		if g.chance(90) {
			push = old.IsPush()
		}
		if old.IsPush() { // after a change JetStream would keep watching the subscribers of the old group
			f["deliver_group"] = old.DeliverGroup
		}
	}
	if !push || g.profile.imports {
		return
	}
	f["deliver_subject"] = "push." + stream + "." + name
	delete(f, "rate_limit_bps") // deliveries would depend on timing
	if g.chance(90) {
		delete(f, "max_waiting")
	}
}

// listen subscribes to the deliver subject of a push consumer, or unsubscribes.
func (g *generator) listen() Script {
	var ops Script
	for _, stream := range g.w.names() {
		consumers := g.w.streams[stream].consumers
		for _, name := range slices.Sorted(maps.Keys(consumers)) {
			switch subject := consumers[name].Config.DeliverSubject; {
			case subject == "":
			case !g.w.listening[subject]:
				ops = append(ops, Op{Kind: subscribeKind, Subject: subject, Streams: []string{stream}})
			case g.chance(30):
				ops = append(ops, Op{Kind: unsubscribeKind, Subject: subject, Streams: []string{stream}})
			}
		}
	}
	if len(ops) == 0 {
		return nil
	}
	return one(pick(g, ops...))
}

// push takes a push consumer through its life: no subscriber, deliveries and acks, and a change of its deliver subject.
func (g *generator) push() Script {
	if g.profile.imports {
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
