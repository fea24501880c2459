package scenarios_test

import (
	"bytes"
	"encoding/base64"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// secretOf returns a value that is planted in the jobs of a tenant. Its length is a multiple of 3, so that its base64 is
// the same wherever a value begins with it.
func secretOf(tenant string) string { return (tenant + "-secret-value")[:12] }

// plant leaves a tenant's secret in every place where a queue keeps data, and returns the job that is still running.
func (n *node) plant(tenant string) (running sent) {
	n.T.Helper()
	secret, of := secretOf(tenant), []string{jsapi.HdrJobTenant, tenant}
	add := func(subject string, kv ...string) { n.Reply(n.Publish(subject, header(append(kv, of...)...), secret)) }
	start := func(subject string, kv ...string) sent {
		add(subject, kv...)
		job := n.fetchSupported("W")[0]
		n.emit(job, 0, logLine(secret))
		return job
	}
	n.confirm(start("s.a", jsapi.HdrJobID, "order"), "+ACK "+secret, "")
	n.confirm(start("s.a", hdrBatch, "unjoined", hdrPosition, "0"), "+ACK "+secret, "")

	parent := start("s.a")
	n.saveEntry(parent, 0, secret)
	first := start("s.a", child(parent, "children", 0)...)
	n.confirm(parent, `+AWAIT {"suspend":true,"waits":[{"name":"w","batch":"children"}]}`, "")
	n.confirm(first, "+ACK "+secret, "")
	n.confirm(n.fetchSupported("W")[0], "+TERM "+secret, "")

	running = start("s.trip")
	n.replyWith(running, "+WPI", "", saving(secret)...)
	add("s.trip", jsapi.HdrJobDelay, "1h")
	n.changeSchedule(everyMinute(m{"name": tenant, "pattern": "@every 1h", "data": []byte(secret), "headers": m{of[0]: tenant}}))
	return running
}

// countStored counts the messages and rows of the queue, its dead letters and its history that have a text.
func (n *node) countStored(text string) (count int) {
	n.T.Helper()
	note := func(data []byte) {
		if bytes.Contains(data, []byte(text)) || bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString([]byte(text)))) {
			count++
		}
	}
	for _, stream := range []string{"S", "D", "H"} {
		for _, message := range (deadPair{n}).messages(stream) {
			note(slices.Concat(message.Header, message.Payload))
		}
		entry, _ := n.Directory().Row("A", stream)
		_, err := n.Group.Store.JobRows(entry.ID, nil, []byte{0xff}, math.MaxInt32, func(key, value []byte) bool {
			note(slices.Concat(key, value))
			return true
		})
		if err != nil {
			n.T.Fatal(err)
		}
	}
	return count
}

// eraseTenant takes one pass, and returns how much it has erased. It also names sequences of other tenants.
func (n *node) eraseTenant(tenant string) (erased uint64) {
	n.T.Helper()
	for _, selection := range []m{{"state": "schedule"}, {}, {"view": "ended", "state": "dead"}, {"view": "records"}} {
		selection["tenant"] = tenant
		request := m{"action": "cancel", "erase": true, "seqs": append(n.searchAll("S", selection), 1, 2, 3, 4, 5, 6, 7)}
		maps.Copy(request, selection)
		erased += must[jsapi.JobBulkResponse](n, "JOB.BULK.S", request).Changed
	}
	return erased
}

func TestErasingATenantLeavesNothingOfItAndAllOfItsNeighbour(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.declareUndo(nil)
		n.plant("neighbour")
		kept := n.countStored(secretOf("neighbour"))
		running := n.plant("acme")
		if got := n.countStored(secretOf("acme")); got < 12 {
			t.Fatalf("the secret is stored only %d times", got)
		}
		n.FailOver()
		if erased := n.eraseTenant("acme"); erased != 8 { // a schedule, two jobs, a letter and four records
			t.Errorf("erased %d entries", erased)
		}
		if info := n.tenantInfo("acme"); info.Running != 1 || info.Queued != 0 {
			t.Errorf("while the worker has not stopped, the info is %+v", info)
		}
		n.Reply(n.Send(running.Reply, header(emitting(1, "", logLine(secretOf("acme")))...), "+ACK "+secretOf("acme")))
		n.wantSupported() // no failure task runs
		if left, neighbour := n.countStored(secretOf("acme")), n.countStored(secretOf("neighbour")); left > 0 || neighbour != kept {
			t.Errorf("%d of the tenant's values are left, and %d of its neighbour's %d", left, neighbour, kept)
		}
		if n.eraseTenant("acme") != 0 || n.tenantInfo("acme").Running != 0 {
			t.Error("a second pass has found more")
		}
		if n.PublishJob("s.a", jsapi.HdrJobTenant, "acme", jsapi.HdrJobID, "order").Duplicate {
			t.Error("the ID of an erased job is still taken")
		}
		if problems := n.recount().problems; len(problems) > 0 {
			t.Error(problems)
		}
	})
}

func TestErasingAJobReachesItsLetterAndItsEarlierRecords(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		secret := secretOf("acme")
		n.Reply(n.Publish("s.a", header(jsapi.HdrJobID, "order"), secret))
		for range 2 {
			n.confirm(n.Fetch(1)[0], "+TERM "+secret, "")
			n.Call("STREAM.REDRIVE.S", "{}")
		}
		n.confirm(n.Fetch(1)[0], "+TERM "+secret, "")

		inbox := n.sendJobCall("ERASE", `{"seq":1,"follow":true}`)
		if reply := n.Reply(inbox).Body; !strings.Contains(reply, `"state":"dead"`) || strings.Contains(reply, `"data"`) {
			t.Errorf("the reply is %s", reply)
		}
		if left := n.countStored(secret); left > 0 {
			t.Errorf("%d values are left", left)
		}
		n.WantError(n.sendJobCall("ERASE", `{"id":"order"}`), jsapi.CodeNoMessageFound, "")

		n.Reply(n.Publish("s.a", "", secret))
		n.confirm(n.Fetch(1)[0], "+TERM", "")
		n.Call("STREAM.PURGE.H", "")
		n.FailOver()
		n.jobCall("ERASE", m{"seq": 4})
		if n.countStored(secret) > 0 {
			t.Error("a dead letter that has outlived its record is left")
		}
	})
}

func TestErasingRespectsDenyDelete(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.publishFor("acme", "acme")
		n.confirm(n.Fetch(1)[0], "+ACK", "")
		n.setHistory("UPDATE", m{"deny_delete": true})
		for _, request := range [][2]string{
			{"ERASE", `{"seq":1}`},
			{"ERASE", `{"seq":2}`},
			{"BULK", `{"action":"cancel","erase":true,"tenant":"acme","seqs":[2]}`},
			{"BULK", `{"action":"cancel","erase":true,"tenant":"acme","view":"records","seqs":[1]}`},
		} {
			n.WantError(n.sendJobCall(request[0], request[1]), jsapi.CodeStreamMsgDeleteFailed, "deny_delete")
		}
		n.WantError(n.sendJobCall("BULK", `{"action":"cancel","erase":true,"seqs":[2]}`), jsapi.CodeBadRequest, `"tenant"`)
		n.WantError(n.sendJobCall("BULK", `{"action":"cancel","view":"records","seqs":[1]}`), jsapi.CodeBadRequest, `"erase"`)
		n.wantHeld(1, jsapi.JobDone, "")
		n.wantJobsOf("W", 2)
	})
}

func TestErasingAJobReachesTheLetterOfItsUnreadMessages(t *testing.T) {
	t.Parallel()
	for _, hasRecords := range []bool{true, false} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			secret := secretOf("acme")
			n.confirm(n.beginChat(nil, secret), appending(0, "", chatWaiting)+doneWithBye, letterAnswer(1, 2))
			n.wantRecords("1 done bye", "2 dead")
			if !hasRecords {
				n.Call("STREAM.PURGE.H", "")
			}
			if n.countStored(secret) == 0 {
				t.Fatal("the letter lacks the message")
			}
			n.jobCall("ERASE", m{"seq": 1})
			n.wantRecords()
			if letters, left := (deadPair{n}).messages("D"), n.countStored(secret); len(letters) > 0 || left > 0 {
				t.Errorf("%d letters and %d values are left", len(letters), left)
			}
		})
	}
}
