package suite

import (
	"slices"
	"strings"
	"testing"
)

const maxValue = 4 << 20

// ofBytes returns a string whose JSON has this size.
func ofBytes(size int) string { return filler(size - len(`""`)) }

// largeValueCases hold on a server and on the test clients. lostResultCases has the steps and the
// results that are one byte larger.
var largeValueCases = []parityCase{
	{"the largest arguments, step and result", func(c *trial) {
		const wrapper = len(`{"value":}`)
		j := c.enqueue("remote", ofBytes(maxValue-wrapper), nil)
		c.tryEnqueue("remote", ofBytes(maxValue-wrapper+1), nil).fails(refused)
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.runStep("page", ofBytes(maxValue))
		r.send("sleep", forAnHour("review"))
		c.becomes(j, "delayed")
		j.send("run_now").ok()
		r = c.runOf(j, 1)
		equal(c.t, "the size of the arguments", len(r.Value)+wrapper, maxValue)
		r.savedStep("page", ofBytes(maxValue))
		r.finish(ofBytes(maxValue))
		c.becomes(j, "done")
		j.result().is(ofBytes(maxValue))
	}},
	{"the largest signal and message", func(c *trial) {
		j := c.add(nil)
		for _, do := range []string{"signal", "send"} {
			j.send(do, object{"name": "chat", "value": ofBytes(maxValue + 1)}).fails(refused)
			j.deliver(do, "chat", ofBytes(maxValue))
		}
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.send("wait_for", forAnHour("chat")).is(arrived(ofBytes(maxValue)))
		r.send("receive", fromChat("question")).is(arrived(ofBytes(maxValue)))
		r.finish(nil)
		c.becomes(j, "done")
	}},
}

// quarantinesLargeMessage needs a server, because no library sends a message that is not JSON.
var quarantinesLargeMessage = parityCase{"the largest bad message is quarantined", func(c *trial) {
	j := c.add(nil)
	message := object{"seq": j.Seq, "topic": "chat", "value": []byte(strings.Repeat("\x01", maxValue))}
	c.server.request("$JS.API.JOB.SIGNAL."+c.server.name, encode(c.t, message))
	j.deliver("send", "chat", "hello")
	c.start(asWorkflow)
	r := c.runOf(j, 1)
	r.send("receive", fromChat("question")).is(arrived("hello"))
	equal(c.t, "the entry after the wait's", c.server.journal(j.Seq)[1].Kind, "quarantined")
	r.finish(nil)
	c.becomes(j, "done")
}}

// The languages take turns, so that the shared node holds few of these values at once.
func TestLargeValues(t *testing.T) {
	t.Parallel()
	for _, l := range libraries() {
		t.Run(l.name, func(t *testing.T) {
			q := newQueue(t)
			playCases(q, q.start(l), false, append(slices.Clone(largeValueCases), quarantinesLargeMessage))
		})
	}
}
