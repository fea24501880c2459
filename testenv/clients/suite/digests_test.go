package suite

import (
	"maps"
	"strings"
)

// alert returns the options of an enqueue with a message for the digest ada.
func alert(value any, options object) object {
	all := object{"unique": "ada", "message": object{"topic": "chat", "value": value}}
	maps.Copy(all, options)
	return all
}

// digestCases are the parityCases about messages that enqueues carry.
var digestCases = []parityCase{
	{"a digest gets each message once, and restarts for late ones", func(c *trial) {
		first := alert(object{"text": "é\u2028 \"x\"\n"}, object{"id": "event-1"})
		j := c.add(first)
		c.start(asWorkflow)
		c.runOf(j, 1).send("receive_all", fromChat("events"))
		c.becomes(j, "delayed")
		c.send("enqueue", object{"task": "remote", "options": alert(list{2}, nil)}).is(object{"seq": j.Seq, "duplicate": false})
		c.add(alert(nil, nil))
		c.becomes(j, "delayed")
		j.send("end_wait", object{"name": "events"}).ok()
		r := c.runOf(j, 1)
		r.send("receive_all", fromChat("events")).is(list{object{"text": "é\u2028 \"x\"\n"}, list{2}, nil})
		r.send("receive_all", object{"name": "none", "topic": "chat", "ms": 0}).is(list{})
		large := strings.Repeat("x", 1<<20-2)
		c.add(alert(large, nil))
		r.finish("first")

		r = c.runOf(j, 1)
		r.send("receive_all", fromChat("events")).is(list{large}) // a full list ends the wait
		r.finish("second")
		c.becomes(j, "done")
		j.result().is("second")
		c.send("enqueue", object{"task": "remote", "options": first}).is(object{"seq": j.Seq, "duplicate": true})

		for text, options := range map[string]object{
			"needs Holdfast-Unique": {"message": object{"topic": "chat", "value": 1}},
			"TTL":                   alert(1, object{"ttl_ms": hourMS}),
			"Holdfast-Replace":      {"message": object{"topic": "chat", "value": 1}, "debounce": debounced(1)["debounce"]},
			"Holdfast-Message":      alert(large+"x", nil),
		} {
			c.send("enqueue", object{"task": "remote", "options": options}).fails("rejected", text)
		}
		plain := c.send("enqueue", object{"task": "echo", "args": object{"value": 1}, "options": alert(1, nil)}).ok()
		seq := object{"seq": decode[struct{ Seq uint64 }](c.t, plain).Seq}
		c.until(func() error { return expect(decode[jobInfo](c.t, c.send("info", seq).ok()).State, "dead") })
		c.send("result", seq).fails("dead", "unread messages", "not a workflow")
	}},
	{"a message needs the labels of its digest", func(c *trial) {
		labelled := func(labels object) object {
			return object{"task": "remote", "options": alert(1, object{"labels": labels})}
		}
		j := c.add(alert(1, object{"labels": object{"order": "17"}}))
		c.send("enqueue", labelled(object{"order": "18"})).fails("rejected", "has other labels")
		c.send("enqueue", object{"task": "remote", "options": alert(1, nil)}).fails("rejected", "has other labels")
		c.send("enqueue", labelled(object{"order": "17", "site": "a"})).is(object{"seq": j.Seq, "duplicate": false})
	}},
}
