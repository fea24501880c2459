package differential

import "strconv"

// storing makes scripts about the settings that change what a stream stores, or for how long.
func (g *generator) storing() Script {
	switch g.IntN(6) {
	case 0:
		return g.markers()
	case 1, 2:
		return g.ttlHeaders()
	default:
		return g.transformed()
	}
}

func timedCall(subject, header, body string) Op {
	return Op{Kind: Call, Subject: subject, Header: header, Body: body, Streams: []string{timedStream}}
}

func timedGet(seq int) Op {
	return timedCall(api("STREAM.MSG.GET", timedStream), "", `{"seq":`+strconv.Itoa(seq)+`}`)
}

// ttlHeaders stores TTLs that do not pass during the script, some of which are raised to that of markers.
func (g *generator) ttlHeaders() Script {
	stream := pick(g,
		fields{"allow_msg_ttl": true},
		fields{"subject_delete_marker_ttl": hour},
		fields{"subject_delete_marker_ttl": hour, "max_msgs_per_subject": 1})
	ops := g.timedSetUp(stream, fields{"ack_policy": "explicit"}, 0)
	for i := range 4 {
		ttl := pick(g, "600", "10m", "2h", "never", "Never", "0", "0s", "999ms", "-1", "x", "10m0.5s", "")
		ops = append(ops, timedCall(pick(g, "timed.a", "timed.b"), block("Nats-TTL: "+ttl, "Other: 1"), "m"), timedGet(i+1))
	}
	return append(ops, timedEnd())
}

// markers lets the last message of a subject expire behind one that never does. Its marker outlasts the script.
func (g *generator) markers() Script {
	stream := fields{"subject_delete_marker_ttl": hour, "max_msgs_per_subject": 1}
	header := block("Nats-TTL: 1")
	if g.chance(30) {
		header = block("Nats-TTL: 1", "KV-Operation: DEL")
	}
	return append(g.timedSetUp(stream, fields{"ack_policy": "explicit"}, 0),
		timedCall("timed.kept", block("Nats-TTL: never"), "kept"),
		timedCall("timed.gone", header, "gone"),
		Op{Kind: Await, Subject: api("STREAM.INFO", timedStream), Until: `"last_seq":3,`, Streams: []string{timedStream}},
		timedGet(2), timedGet(3), timedPull(2, ""), timedEnd())
}

// transformed publishes to a stream that rewrites subjects, and may republish.
func (g *generator) transformed() Script {
	stream := fields{"subject_transform": pick(g,
		fields{"src": "timed.*.*", "dest": "moved.$2.{{wildcard(1)}}"},
		fields{"src": "timed.>", "dest": "moved.>"},
		fields{"dest": "moved.>"},
		fields{"src": "timed.*", "dest": "moved.{{partition(3,1)}}.{{splitFromLeft(1,1)}}"},
		fields{"src": "timed.*", "dest": "moved.{{split(1,-)}}"},
		fields{"src": "timed.a", "dest": ""})}
	g.sometimes(stream, fields{"max_msgs_per_subject": 1}, fields{"republish": fields{"src": "moved.>", "dest": "copied.>"}})
	ops := g.timedSetUp(stream, fields{"ack_policy": "explicit"}, 0)
	for i := range 4 {
		header := pick(g, "", "", block("Nats-Expected-Last-Subject-Sequence: 0"))
		subject := pick(g, "timed.a", "timed.a.b", "timed.ab-cd", "timed.a.b.c")
		ops = append(ops, timedCall(subject, header, "m"), timedGet(i+1))
	}
	return append(ops, timedPull(4, `,"no_wait":true`), timedEnd())
}
