package differential

import "strconv"

// sharedWork makes scripts about priority groups, interest retention and resets, each on a stream of its own.
func (g *generator) sharedWork() Script {
	return append(pick(g, g.priorityGroup, g.interest, g.reset)(), timedEnd())
}

// sharedCall is a request whose effect on the stream and its consumers is compared.
func sharedCall(subject, body string) Op {
	return Op{Kind: Call, Subject: subject, Body: body, Streams: []string{timedStream}}
}

func sharedStream(verb, retention string) Op {
	return sharedCall(api(verb, timedStream),
		fields{"name": timedStream, "subjects": []string{"timed.>"}, "retention": retention}.json())
}

func sharedConsumer(name string, f fields) Op {
	f["durable_name"] = name
	return sharedCall(api("CONSUMER.CREATE", timedStream, name), fields{"stream_name": timedStream, "config": f}.json())
}

func sharedPull(kind Kind, name string, batch int, f fields) Op {
	f["batch"] = batch
	op := sharedCall(api("CONSUMER.MSG.NEXT", timedStream, name), f.json())
	op.Kind, op.Batch = kind, batch
	return op
}

func (g *generator) sharedPublish() Op { return sharedCall(pick(g, "timed.a", "timed.b"), "x") }

// priorityGroup has several workers wait under one policy while messages arrive.
func (g *generator) priorityGroup() Script {
	policy := pick(g, "overflow", "prioritized", "pinned_client")
	ops := Script{
		sharedStream("STREAM.CREATE", "limits"),
		sharedConsumer("p", fields{
			"ack_policy": "explicit", "priority_policy": policy, "priority_groups": []string{"g", "h"},
		}),
	}
	for range 12 {
		switch n := g.IntN(10); {
		case n < 4:
			ops = append(ops, sharedPull(Open, "p", 1+g.IntN(3), g.groupFields(policy)))
		case n < 9:
			ops = append(ops, g.sharedPublish())
		default:
			body := pick(g, `{"group":"g"}`, `{"group":"g"}`, `{"group":"x"}`, `{"group":"a b"}`, `{}`, "")
			ops = append(ops, sharedCall(api("CONSUMER.UNPIN", timedStream, "p"), body))
		}
	}
	return ops
}

// groupFields chooses the priority fields of a pull, mostly valid ones.
func (g *generator) groupFields(policy string) fields {
	f := fields{"group": pick(g, "g", "g", "g", "g", "g", "h", "h", "x", "")}
	if g.chance(10) {
		policy = pick(g, "overflow", "prioritized", "pinned_client")
	}
	switch {
	case policy == "overflow":
		f[pick(g, "min_pending", "min_ack_pending")] = g.IntN(4)
	case policy == "prioritized":
		f["priority"] = g.IntN(3)
	case g.chance(20):
		f["id"] = "stale"
	}
	return f
}

// interest has two consumers take and ack messages, then removes the interest in the rest.
func (g *generator) interest() Script {
	ops := Script{sharedStream("STREAM.CREATE", pick(g, "interest", "interest", "limits")), g.sharedPublish()}
	ops = append(ops,
		sharedConsumer("a", fields{"ack_policy": "explicit", "filter_subject": "timed.a"}),
		sharedConsumer("b", fields{"ack_policy": pick(g, "explicit", "all"), "filter_subject": "timed.*"}),
		sharedCall("timed.a", "x"), sharedCall("timed.a", "x"), g.sharedPublish(), g.sharedPublish(),
		sharedStream("STREAM.UPDATE", "interest"),
	)
	for _, name := range []string{"a", "b"} {
		ack := sharedCall("", "+ACK")
		ack.Ack = &AckRef{Stream: timedStream, Consumer: name}
		ack.Ack.N = g.w.deliveries[*ack.Ack] + g.IntN(2)
		ops = append(ops, sharedPull(Pull, name, 2, fields{}), ack)
	}
	for _, name := range pick(g, []string{"a", "b"}, []string{"b", "a"}) {
		ops = append(ops, sharedCall(api("CONSUMER.DELETE", timedStream, name), ""), g.sharedPublish())
	}
	return ops
}

// resetConsumer resets any consumer, in whatever state it is.
func (g *generator) resetConsumer() Script {
	s, c := g.consumer()
	if s == "" {
		return nil
	}
	body := pick(g, "", `{"seq":`+strconv.FormatUint(g.Uint64N(min(g.w.streams[s].info.State.LastSeq, 1<<60)+2), 10)+`}`)
	return one(Op{Kind: Call, Subject: api("CONSUMER.RESET", s, c), Body: body, Streams: []string{s}})
}

// reset moves a consumer that has deliveries outstanding.
func (g *generator) reset() Script {
	f := fields{"ack_policy": pick(g, "explicit", "all", "none")}
	switch policy := pick(g, "all", "all", "by_start_sequence", "last_per_subject"); policy {
	case "by_start_sequence":
		f["deliver_policy"], f["opt_start_seq"] = policy, 2
	case "last_per_subject":
		f["deliver_policy"], f["filter_subject"] = policy, "timed.*"
	default:
	}
	ops := Script{sharedStream("STREAM.CREATE", "limits")}
	for range 4 {
		ops = append(ops, g.sharedPublish())
	}
	ops = append(ops, sharedConsumer("r", f))
	for range 3 {
		seq := `{"seq":` + strconv.Itoa(g.IntN(7)) + `}`
		body := pick(g, "", "{}", seq, seq, `{"seq":"x"}`)
		ops = append(ops,
			sharedPull(Pull, "r", 2, fields{"no_wait": true}),
			sharedCall(api("CONSUMER.RESET", timedStream, "r"), body))
	}
	return ops
}
