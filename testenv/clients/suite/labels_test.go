package suite

import (
	"maps"
	"slices"
	"testing"
)

var order17 = object{"order": "17"}

// ofOrder returns the options, or the filter, of a tenant's jobs for order 17.
func ofOrder(tenant string, more ...object) object {
	fields := object{"tenant": tenant, "labels": order17}
	for _, other := range more {
		maps.Copy(fields, other)
	}
	return fields
}

var labelCases = []parityCase{
	{"a child inherits labels and may override them, and so does a failure job", func(c *trial) {
		labels := object{"order": "17", "note": ` "<é>\ `}
		parent := c.add(object{"labels": labels})
		c.start(asWorkflow, object{"on_failure": true})
		children := object{"name": "m", "task": "remote", "items": list{object{"value": 1}}}
		c.runOf(parent, 1).send("map", children, object{"options": object{"labels": object{"order": "18", "site": "a"}}})
		child := c.next()
		child.send("labels").is(object{"order": "18", "site": "a", "note": labels["note"]})
		child.finish(nil)
		c.runOf(parent, 1).send("permanent", object{"text": "no stock"}).ok()
		c.next().send("labels").is(labels)
		equal(c.t, "the labels", encode(c.t, decode[object](c.t, parent.send("info").ok())["labels"]), encode(c.t, labels))
	}},
	{"labels select stored jobs, dead letters and records", func(c *trial) {
		dead, done := c.add(ofOrder("acme")), c.add(ofOrder("acme"))
		c.start()
		c.kill(dead)
		c.finishInOrder(done)
		c.manage("pause", nil).ok()
		c.enqueue("remote", "own", ofOrder("acme", object{"labels": object{"order": "17", "site": "a"}}))
		c.add(ofOrder("acme", object{"labels": object{"order": "170"}}))
		c.add(ofOrder("other"))
		c.manage("jobs", ofOrder("acme")).is(list{listedJob("remote", "ready", "own")})
		c.until(func() error {
			return expect(len(decode[list](c.t, c.manage("jobs", ofOrder("acme", object{"state": "done"})).ok())), 1)
		})
		counts := object{"blocked": 0, "waiting": 0, "delayed": 0, "ready": 2, "running": 0, "dead": 1, "paused": true}
		c.manage("counts", object{"labels": order17}).is(counts)
		c.manage("redrive", object{"labels": order17}).fails("invalid", "enant")
		c.manage("redrive", ofOrder("acme")).is(object{"redriven": 1, "skipped": 0})
		c.manage("purge", ofOrder("acme")).is(2)
		c.manage("cancel", object{"labels": order17}).fails("invalid", "enant")
		c.manage("cancel", object{"labels": order17, "all_tenants": true}).is(1)
		c.counts(object{"ready": 1, "paused": true})
	}},
	{"a cancel by label spares its caller, and leaves the label usable", func(c *trial) {
		caller, other := c.add(ofOrder("acme")), c.add(ofOrder("acme", object{"delay_ms": hourMS}))
		c.start()
		r := c.runOf(caller, 1)
		r.send("manage", object{"call": "cancel", "with": ofOrder("acme")}).is(1)
		r.finish(nil)
		c.becomes(caller, "done")
		c.becomes(other, "cancelled")
		c.finishInOrder(c.add(ofOrder("acme")))
	}},
}

// The test clients run no handler beside a caller.
var runningLabelCases = []parityCase{
	{"a cancel by label catches what a running job enqueues before it stops", func(c *trial) {
		running := c.add(ofOrder("acme"))
		c.start()
		r := c.runOf(running, 1)
		cancel := c.manage("cancel", ofOrder("acme"))
		c.becomes(running, "cancelled")
		late := c.add(ofOrder("acme", object{"delay_ms": hourMS}))
		r.finish(nil)
		cancel.is(2)
		c.becomes(late, "cancelled")
	}},
}

func TestLabels(t *testing.T) {
	t.Parallel()
	playEverywhere(t, labelCases, runningLabelCases)
}

// playEverywhere plays cases in each language on the server and on the test client, and further ones only on the server.
func playEverywhere(t *testing.T, cases, ofServer []parityCase) {
	var backends []backend
	for _, l := range languages {
		backends = append(backends, backend{l, false})
	}
	for _, l := range libraries() {
		backends = append(backends, backend{l, true})
	}
	together(t, backends, func(t *testing.T, b backend) {
		q := newQueue(t)
		if b.inMemory {
			playCases(q, q.start(b.library, "TEST_CLIENT=1", "NATS_URL=not a URL"), true, cases)
		} else {
			playCases(q, q.start(b.library, patientCalls), false, slices.Concat(cases, ofServer))
		}
	})
}
