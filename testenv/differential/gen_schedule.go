package differential

// schedules makes scripts about message schedules.
func (g *generator) schedules() Script {
	if g.chance(25) {
		return g.firing()
	}
	return g.scheduleHeaders()
}

// scheduleHeaders stores, replaces and cancels schedules that do not fire during the script. Many are invalid.
func (g *generator) scheduleHeaders() Script {
	stream := fields{"allow_msg_schedules": g.chance(90)}
	g.sometimes(stream, fields{"allow_msg_ttl": true}, fields{"max_msg_size": 100})
	ops := g.timedSetUp(stream, fields{"ack_policy": "explicit"}, 1)
	for i := range 6 {
		lines := []string{
			"Nats-Schedule: " + pick(g,
				"@at 2200-01-01T00:00:00Z", "@every 100h", "@every 100h", "0 0 0 29 feb ?", "0 0 0 29 2 *",
				"@every 10ms", "@at soon", "* * * * *", "0 0 0 31 2 *", "0 0 0 * * 7", "TZ=UTC 0 0 0 29 2 *", ""),
			"Nats-Schedule-Target: " + pick(g,
				"timed.out", "timed.out", "timed.out", "timed.out", "timed.a", "timed.*", "other", ""),
			pick(g, "Other: 1", "Other: 1", "Other: 1", "Nats-Rollup: SUB", "Nats-Rollup: all", "Nats-Msg-Id: id",
				"Nats-Schedule-Time-Zone: "+pick(g, "Asia/Tokyo", "Nowhere", ""),
				"Nats-Schedule-TTL: "+pick(g, "1m", "never", "0"),
				"Nats-Schedule-Rollup: "+pick(g, "sub", "SUB", "all"),
				"Nats-Schedule-Source: "+pick(g, "timed.0", "timed.out", "timed.a", "timed.>", "other")),
		}
		if g.chance(25) {
			lines = []string{
				"Nats-Scheduler: " + pick(g, "timed.a", "timed.a", "timed.b", "timed.0", "timed.*", ""),
				"Nats-Schedule-Next: " + pick(g, "purge", "purge", "purge", "2200-01-01T00:00:00Z", ""),
			}
		}
		ops = append(ops, timedCall(pick(g, "timed.a", "timed.b"), block(lines...), "m"), timedGet(i+2))
	}
	return append(ops, timedCall(api("STREAM.INFO", timedStream), "", ""), timedEnd())
}

// firing waits for the message of a schedule whose time has passed.
func (g *generator) firing() Script {
	stream := fields{"allow_msg_schedules": true, "allow_msg_ttl": true}
	g.sometimes(stream, fields{"subject_transform": fields{"src": "timed.1", "dest": "timed.moved"}},
		fields{"subject_delete_marker_ttl": hour})
	header := block("Nats-Schedule: @at 2001-01-01T00:00:00Z", "Other: 1", "Nats-Schedule-Target: timed.1",
		pick(g, "Nats-Msg-Id: id", "Nats-TTL: 2h", "Nats-Expected-Stream: "+timedStream),
		pick(g, "Nats-Schedule-TTL: 10m", "Nats-Schedule-Rollup: sub", "Nats-Schedule-Source: timed.0",
			"Nats-Schedule-Source: timed.none"))
	return append(g.timedSetUp(stream, fields{"ack_policy": "explicit"}, 2),
		timedCall("timed.plan", header, "m"),
		Op{Kind: Await, Subject: api("STREAM.INFO", timedStream), Until: `"last_seq":4,`, Streams: []string{timedStream}},
		timedGet(2), timedGet(3), timedGet(4), timedPull(4, `,"no_wait":true`), timedEnd())
}
