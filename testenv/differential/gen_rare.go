package differential

// rare returns the script of meantSeed. It shows every explained difference that the scripts of other seeds may miss.
func rare() source {
	g := new(profile).newGenerator(meantSeed, 0)
	parts := []func() Script{meant, g.stale, g.ackedAhead, g.purgedBeyond, oddRequests, removedLast}
	return func(w *world) (Op, bool) {
		g.w = w
		if len(g.queue) == 0 && len(parts) > 0 {
			g.queue, parts = parts[0](), parts[1:]
		}
		return g.next(w)
	}
}

// nakOfLastDelivery naks while no pull request waits.
func nakOfLastDelivery() Script {
	nak := sharedCall("", "-NAK")
	nak.Ack = &AckRef{Stream: timedStream, Consumer: "once"}
	return Script{
		sharedStream("STREAM.CREATE", "limits"), sharedConsumer("once", fields{"ack_policy": "explicit", "max_deliver": 1}),
		sharedCall("timed.a", "x"), sharedPull(Pull, "once", 1, fields{}), nak, timedEnd(),
	}
}

// skipBeforePurge updates a consumer whose request waits: only Holdfast then looks at the messages of other subjects.
func skipBeforePurge() Script {
	consumer := func(text string) Op {
		return sharedConsumer("f", fields{"ack_policy": "explicit", "filter_subject": "timed.a.*", "description": text})
	}
	return Script{
		sharedStream("STREAM.CREATE", "limits"), consumer("old"), sharedPull(Open, "f", 1, fields{}),
		sharedCall("timed.b", "x"), consumer("new"), timedPurge(`{"filter":"timed.a.x"}`), timedEnd(),
	}
}

// overlappingFilters publishes a message that both filters of a consumer match.
func overlappingFilters() Script {
	return Script{
		sharedStream("STREAM.CREATE", "limits"),
		sharedConsumer("o", fields{"ack_policy": "explicit", "filter_subjects": []string{"timed.*.x", "timed.a.*"}}),
		sharedPull(Open, "o", 1, fields{}), sharedCall("timed.a.x", "x"), timedEnd(),
	}
}

func lastsConsumer() Op {
	return sharedConsumer("l",
		fields{"ack_policy": "explicit", "deliver_policy": "last_per_subject", "filter_subject": "timed.*"})
}

// resetOfLasts resets a last_per_subject consumer of an interest stream, which then passes over the first message.
func resetOfLasts() Script {
	return Script{
		sharedStream("STREAM.CREATE", "interest"),
		lastsConsumer(),
		sharedCall("timed.a", "x"), sharedCall("timed.a", "x"), sharedCall(api("CONSUMER.RESET", timedStream, "l"), ""),
		timedEnd(),
	}
}

// removedLast deletes the message that a last_per_subject consumer begins with.
func removedLast() Script {
	return Script{
		sharedStream("STREAM.CREATE", "limits"), sharedCall("timed.a", "x"),
		lastsConsumer(),
		sharedCall("timed.b", "x"), sharedCall(api("STREAM.MSG.DELETE", timedStream), `{"seq":1}`),
		sharedPull(Open, "l", 1, fields{}), timedEnd(),
	}
}

// unreadTTL publishes a malformed TTL to an interest stream without consumers.
func unreadTTL() Script {
	return Script{sharedStream("STREAM.CREATE", "interest"), timedCall("timed.a", block("Nats-TTL: x"), "x"), timedEnd()}
}

// oddRequests are requests whose differences leave both sides in the same state.
func oddRequests() Script {
	stream := fields{"name": timedStream, "subjects": []string{"timed.>"}, "storage": "memory", "allow_direct": true}
	return Script{
		sharedCall(api("STREAM.CREATE", timedStream), stream.json()),
		sharedConsumer("m", fields{"ack_policy": "explicit", "num_replicas": 2}),
		timedCall("timed.b", "FOO\r\nX: y\r\n\r\n", "x"), sharedCall(api("DIRECT.GET", timedStream), `{"seq":1}`),
		sharedConsumer("m", fields{"ack_policy": "explicit", "sample_freq": "-1"}),
		sharedConsumer("m", fields{"ack_policy": "explicit", "filter_subject": "timed.a"}),
		sharedPull(Pull, "m", 1, fields{"expires": shortExpiry}),
		sharedCall("$JS.ACK."+timedStream+".m.1.0.1.0.0", "+ACK"),
		{Kind: Maybe, Subject: api("CONSUMER.RESET", "NONE", "none")},
		timedEnd(),
	}
}
