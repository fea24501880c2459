package differential

import (
	"fmt"
	"strconv"
	"strings"
)

// batches makes scripts about batch publishes and counters. Their stream's deletion ends the batches left open.
func (g *generator) batches() Script {
	stream := fields{"allow_atomic": g.chance(95), "allow_batched": g.chance(95)}
	counter, stored := g.chance(30), 1
	if counter {
		stream["allow_msg_counter"], stored = true, 0
		g.sometimes(stream, fields{"max_msgs_per_subject": 1})
	} else {
		g.sometimes(stream, fields{"allow_rollup_hdrs": true}, fields{"allow_msg_ttl": true}, fields{"max_msgs": 3})
	}
	ops := g.timedSetUp(stream, fields{"ack_policy": "none"}, stored)
	message := g.batchMessage
	if counter {
		message = g.increment
		for range 4 {
			op, lines := message()
			op.Header = block(lines...)
			ops = append(ops, op)
		}
	}
	for i := range 3 {
		if id := "b" + strconv.Itoa(i); g.chance(60) {
			ops = append(ops, g.atomicBatch(id, message)...)
		} else {
			ops = append(ops, g.fastBatch(id, message)...)
		}
	}
	if g.chance(30) && !counter {
		stream["discard"], stream["max_msgs"] = "new", 5
		ops = append(ops, timedCall(api("STREAM.UPDATE", timedStream), "", stream.json()))
		ops = append(ops, g.atomicBatch("full", message)...)
	}
	return append(ops, timedPull(30, `,"no_wait":true`), timedEnd())
}

// batchMessage returns a publish and its header lines, which are mostly without effect.
func (g *generator) batchMessage() (op Op, lines []string) {
	op = timedCall(pick(g, "timed.0", "timed.a", "timed.b"), "", pick(g, "", "m"))
	if g.chance(65) {
		return op, []string{"Other: 1"}
	}
	return op, []string{pick(g,
		"Nats-Msg-Id: "+pick(g, "1", "2"), "Nats-Msg-Id: 1", "Nats-Expected-Stream: "+pick(g, timedStream, "Z"),
		"Nats-Expected-Last-Sequence: "+pick(g, "1", "2"), "Nats-Expected-Last-Subject-Sequence: "+pick(g, "0", "1"),
		"Nats-Rollup: "+pick(g, "sub", "all", "nope"), "Nats-TTL: 1h", "Nats-Incr: 1", "Nats-Stream-Source: x 1 > > y",
		"Nats-Required-Api-Level: "+pick(g, "1", "99"))}
}

// increment is batchMessage for a stream with counters.
func (g *generator) increment() (op Op, lines []string) {
	op = timedCall(pick(g, "timed.a", "timed.a", "timed.b"), "", "")
	lines = []string{"Nats-Incr: " + pick(g, "1", "+5", "-7", "0", "007", "123456789012345678901234567890")}
	switch g.IntN(25) {
	case 0:
		op.Body = "m"
	case 1:
		lines = []string{pick(g, "Other: 1", "Nats-Incr: 1.5", "Nats-Incr: ", "Nats-Incr: 1_0")}
	case 2:
		lines = append(lines, pick(g, "Nats-Rollup: sub", "Nats-Expected-Stream: "+timedStream))
	case 3, 4:
		lines = append(lines, "Nats-Msg-Id: 1")
	}
	return op, lines
}

func (g *generator) atomicBatch(id string, message func() (Op, []string)) (ops Script) {
	length := 1 + g.IntN(4)
	for i := 1; i <= length; i++ {
		op, lines := message()
		name, seq := id, strconv.Itoa(i)
		switch g.IntN(50) {
		case 0:
			name = strings.Repeat("b", 65)
		case 1, 2:
			seq = pick(g, "", "x", "0", "1", "9", "1001")
		case 3:
			lines = append(lines, "Nats-Expected-Last-Msg-Id: 1")
		}
		lines = append(lines, "Nats-Batch-Id: "+name, "Nats-Batch-Sequence: "+seq)
		if i == length {
			lines = append(lines, "Nats-Batch-Commit: "+pick(g, "1", "1", "1", "1", "1", "eob", "eob", "yes"))
		} else if g.chance(30) {
			op.Kind = Quiet
		}
		op.Header = block(lines...)
		ops = append(ops, op)
	}
	return ops
}

// The actions in the reply subject of a fast batch.
const (
	fastStart = iota
	fastAppend
	fastCommit
	fastCommitWithout
	fastPing
)

func (g *generator) fastBatch(id string, message func() (Op, []string)) (ops Script) {
	flow, gap := pick(g, "1", "1", "2", "0"), pick(g, "ok", "fail")
	length, seq := 1+g.IntN(5), 0
	for i := 1; i <= length; i++ {
		op, lines := message()
		action := fastAppend
		seq++
		switch {
		case i == length:
			action = pick(g, fastCommit, fastCommit, fastCommitWithout)
		case i == 1:
			action = fastStart
		case g.chance(15):
			action, seq = fastPing, seq-1
		}
		switch g.IntN(30) {
		case 0, 1, 2:
			seq += 2
		case 3:
			if gap == "fail" { // otherwise, after a rejected message, JetStream ends the batch without a PubAck
				seq--
			}
		case 4:
			action = fastPing + 1
		}
		op.Kind, op.Header = Maybe, block(lines...)
		op.ReplyEnd = fmt.Sprintf(".%s.%s.%s.%d.%d.$FI", id, flow, gap, seq, action)
		ops = append(ops, op)
	}
	return ops
}
