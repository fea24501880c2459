package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/digest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const forAll = `{"name":"w","topics":["chat"],"all":true,"timeout":60000}`

// carrying returns the headers of a publish with a message for the digest ada.
func carrying(value string, kv ...string) []string {
	return append(kv, jsapi.HdrJobUnique, "ada", jsapi.HdrJobMessage, "chat "+value)
}

func (n *node) wantCarried(seq uint64, duplicate bool, kv []string) {
	n.T.Helper()
	if ack := n.PublishJob("s.digest", kv...); ack.Seq != seq || ack.Duplicate != duplicate {
		n.T.Fatalf("%.100q got %+v, want job %d and duplicate %v", kv, ack, seq, duplicate)
	}
}

// receiveAll takes the messages that are waiting, with the entry at an index, and returns their values.
func (n *node) receiveAll(job sent, at int) (values []string) {
	n.T.Helper()
	var answer struct {
		Events []struct {
			Seq    int
			Values [][]byte
		}
	}
	text := n.wantAnswer(job, awaiting(`{"name":"w","topics":["chat"],"all":true,"until":1}`), "+EVENTS ")
	if err := json.Unmarshal([]byte(text), &answer); err != nil {
		n.T.Fatal(err)
	}
	var takes []string
	for i, value := range answer.Events[0].Values {
		values = append(values, string(value))
		takes = append(takes, fmt.Sprintf(`{"topic":"chat","seq":%d}`, answer.Events[0].Seq+i))
	}
	n.wantAnswer(job, appending(at, `,"take":[`+strings.Join(takes, ",")+"]", "list"), "+SAVED ")
	return values
}

func (n *node) wantAll(job sent, at int, want ...string) {
	n.T.Helper()
	if got := n.receiveAll(job, at); !slices.Equal(got, want) {
		n.T.Fatalf("received %.20q, want %.20q", got, want)
	}
}

func TestADigestGetsEachMessageOnce(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		one, two := carrying("1", jsapi.HdrMsgID, "one"), carrying("base64:Mg==", jsapi.HdrJobID, "two")
		n.wantCarried(1, false, one)
		first := n.wantWorkflows(1)[0]
		if strings.Contains(first.Header, jsapi.HdrJobMessage) || strings.Contains(first.Header, jsapi.HdrMsgID) {
			t.Errorf("the job has the headers %q", first.Header)
		}
		n.confirm(first, awaiting(forAll), "")
		n.wantCarried(1, false, two)
		disturb()
		n.wantCarried(1, true, one)
		n.wantCarried(1, true, two)
		n.wantWorkflows() // no message wakes it
		pass(time.Minute)

		second := n.wantWorkflows(1)[0]
		n.wantAll(second, 0, "1", "2")
		n.wantCarried(1, false, carrying("3"))
		n.confirm(second, "+DONE {}", unreadAnswer("restarted", 1))
		disturb()
		third := n.wantWorkflows(1)[0]
		n.wantAll(third, 1, "3")
		n.confirm(second, "+DONE {}", jsapi.ReplyErrLeaseLost) // a repeat must not end the next round
		n.confirm(third, "+DONE {}", "")

		pass(24*time.Hour - 2*time.Minute)
		disturb()
		n.wantCarried(1, true, one)
		n.wantCarried(1, true, two)
		other := n.PublishJob("s.digest", jsapi.HdrJobUnique, "bob", jsapi.HdrJobMessage, "chat 1", jsapi.HdrMsgID, "one")
		if other.Seq != 2 || other.Duplicate {
			t.Errorf("another digest got %+v for the same ID", other)
		}
		pass(25 * time.Hour)
		n.wantCarried(3, false, one)
	})
}

func TestErasingATenantFreesTheIDsOfItsMessages(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		event := func(tenant, id string) []string { return carrying("1", jsapi.HdrJobTenant, tenant, jsapi.HdrJobID, id) }
		n.wantCarried(1, false, event("acme", "yesterday"))
		pass(24 * time.Hour)
		n.wantCarried(1, false, event("acme", "today"))
		n.wantCarried(2, false, event("neighbour", "today"))
		n.eraseTenant("acme")
		disturb()
		n.wantCarried(2, true, event("neighbour", "today"))
		for _, duplicate := range []bool{false, true} {
			n.wantCarried(3, duplicate, event("acme", "yesterday"))
			n.wantCarried(3, duplicate, event("acme", "today"))
		}
	})
}

func TestAMessageIsConfirmedAfterItsCommitAndStoredOnce(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		lines := func(value string, kv ...string) string { return headerLines(carrying(value, kv...)...) }
		entries := []string{lines("4"), lines("2", jsapi.HdrJobID, "a"), lines("2", jsapi.HdrJobID, "a"), lines("{")}
		n.wantCarried(1, false, carrying("1"))
		n.Term.Hold()
		plain := n.Publish("s.digest", header(carrying("3")...), "x")
		n.WantNoReply(plain, "the message is not committed")
		n.Term.Release()
		n.Reply(plain)
		for range 2 { // a message without an ID of its own relies on that of its coalesced message
			r := n.wantEnqueued(n.Enqueue("s.digest", "m", entries...), 1, 1, 1, 0)
			if !slices.Equal(r.Duplicates, []int{2}) || len(r.Errors) != 1 {
				t.Fatalf("%+v", r)
			}
			n.FailOver()
		}
		n.wantAll(n.wantWorkflows(1)[0], 0, "1", "3", "4", "2")
	})
}

func TestAFullListWakesADigestAndAFullMailboxRejects(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		fill := func(count int) {
			for range count {
				n.wantCarried(1, false, carrying("1"))
			}
		}
		fill(1)
		n.confirm(n.wantWorkflows(1)[0], awaiting(forAll), "")
		fill(mailbox.MaxListed - 2)
		n.wantWorkflows()
		fill(1)
		job := n.wantWorkflows(1)[0]
		fill(mailbox.MaxUnread - mailbox.MaxListed)
		late := carrying("2", jsapi.HdrJobID, "late")
		n.WantError(n.Publish("s.digest", header(late...), "x"), jsapi.CodeStreamStoreFailed, "1000 unread messages")
		n.wantAnswer(job, awaiting(forAll), "+EVENTS ")
		for at := range 2 {
			if got := n.receiveAll(job, at); len(got) != mailbox.MaxListed {
				t.Fatalf("received %d messages", len(got))
			}
		}
		n.wantCarried(1, false, late)

		n.confirm(job, awaiting(forAll), "")
		large := `"` + strings.Repeat("x", digest.MaxValue-2) + `"`
		n.WantError(n.Publish("s.digest", header(carrying(" "+large)...), "x"), jsapi.CodeBadRequest, "at most 1048576")
		n.wantCarried(1, false, carrying(large))
		job = n.wantWorkflows(1)[0]
		n.wantAll(job, 2, "2")
		n.wantAll(job, 3, large)
		n.wantEvents(job, awaiting(`{"name":"w","topics":["chat"],"all":true,"timeout":0}`), "w timeout")
	})
}

func TestAListThatTheHandlerNeverGotReturnsToTheMailbox(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.wantCarried(1, false, carrying("1"))
		n.wantCarried(1, false, carrying("[2]"))
		job := n.wantWorkflows(1)[0]
		n.wantAll(job, 0, "1", "[2]")
		n.wantCarried(1, false, carrying("3"))
		n.wantAnswer(job, appending(1, "", `{"kind":"forget","name":"w","topic":"chat","all":true}`+"\t[1,[2]]"), "+SAVED ")
		n.wantAll(job, 2, "1", "[2]", "3")
	})
}

func TestADeadDigestKeepsItsMessagesAndIsRedrivenBesideItsSuccessor(t *testing.T) {
	t.Parallel()
	for name, kill := range map[string]func(*node){
		"a plain ack": func(n *node) { n.confirm(n.wantWorkflows(1)[0], "+ACK", "") },
		"a round without a message": func(n *node) {
			n.confirm(n.wantWorkflows(1)[0], "+DONE {}", unreadAnswer("restarted", 1))
			n.confirm(n.wantWorkflows(1)[0], "+DONE {}", unreadAnswer("dead", 1))
		},
		"lost leases and a late ack": func(n *node) {
			var job sent
			for range 3 {
				job = n.wantWorkflows(1)[0]
				pass(time.Minute)
				n.confirm(job, "+ACK", jsapi.ReplyErrLeaseLost)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.wantCarried(1, false, carrying("1"))
				kill(n)
				n.wantRecords("1 dead")
				n.wantCarried(2, false, carrying("2"))
				n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
				n.wantCarried(2, false, carrying("3"))
				jobs := n.wantWorkflows(2, 3)
				n.wantAll(jobs[0], 0, "2", "3")
				n.confirm(jobs[1], "+DONE {}", unreadAnswer("restarted", 1))
				n.wantAll(n.wantWorkflows(3)[0], 1, "1")
			})
		})
	}
}

func TestAMessagePassesADigestThatWaitsForItsDeadLetter(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		deadPair{n}.setTarget("UPDATE", m{"max_bytes": 1, "discard": "new"})
		n.wantCarried(1, false, carrying("1"))
		n.confirm(n.wantWorkflows(1)[0], "+TERM", "")
		n.wantCarried(2, false, carrying("2"))
		n.WantStored(1, 2)
	})
}

func TestADebounceTakesOnlyTheNameOfADigest(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.wantCarried(1, false, carrying("1"))
		n.PublishJob("s.digest", jsapi.HdrJobUnique, "ada", jsapi.HdrJobReplace, "true")
		n.wantAll(n.wantWorkflows(1, 2)[0], 0, "1")
	})
}

func TestAMessageThatCouldBeDroppedIsRejected(t *testing.T) {
	t.Parallel()
	reject := func(n *node, text string, kv ...string) {
		n.T.Helper()
		n.WantError(n.Publish("s.digest", header(kv...), "x"), jsapi.CodeBadRequest, text)
	}
	settings := m{"allow_msg_ttl": true, "allow_atomic": true, "allow_msg_schedules": true}
	withHistory(t, Config{}, settings, func(_ *testing.T, n *node) {
		for text, kv := range map[string][]string{
			"needs Holdfast-Unique":        {jsapi.HdrJobMessage, "chat 1"},
			"Holdfast-Message is empty":    {jsapi.HdrJobMessage, ""},
			"Holdfast-Message is repeated": carrying("1", "holdfast-message", "chat 2"),
			"invalid topic":                {jsapi.HdrJobMessage, strings.Repeat("t", 256) + " 1"},
			`invalid value "one"`:          carrying("one"),
			`invalid value "base64:?"`:     carrying("base64:?"),
			"invalid Holdfast-Priority":    carrying("1", jsapi.HdrJobPriority, "x"),
			"a debounce":                   carrying("1", jsapi.HdrJobReplace, "true"),
			"with Holdfast-Batch":          carrying("1", jsapi.HdrJobBatch, "b"),
			"expire by its Nats-TTL":       carrying("1", jsapi.HdrTTL, "1h"),
			"an atomic or fast batch":      carrying("1", jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "1", jsapi.HdrBatchCommit, "1"),
			"part of a schedule":           carrying("1", jsapi.HdrSchedule, "@every 1h", jsapi.HdrScheduleTarget, "s.a"),
		} {
			reject(n, text, kv...)
		}
		n.WantStored()
		n.PublishJob("s.digest", jsapi.HdrJobUnique, "ada", jsapi.HdrTTL, "1h")
		reject(n, "job 1, which has the unique name, would expire", carrying("1")...)
		n.wantAnswer(n.wantWorkflows(1)[0], awaiting(`{"name":"w","topics":["a","b"],"all":true}`), "-ERR bad journal")
	})
	withHistory(t, Config{}, m{"max_age": time.Hour}, func(_ *testing.T, n *node) { reject(n, "max_age", carrying("1")...) })
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		reject(n, "a queue with history", carrying("1")...)
	})
	withHistory(t, Config{FeatureLevel: func() int { return 16 }}, nil, func(_ *testing.T, n *node) {
		reject(n, "feature level 17", carrying("1")...)
		n.PublishJob("s.digest")
		n.wantAnswer(n.wantWorkflows(1)[0], awaiting(forAll), "-ERR a digest needs cluster feature level 17")
	})
}
