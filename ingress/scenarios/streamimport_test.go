package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func importConsumer(name string, next uint64) m {
	return m{"consumer": m{"next_seq": next, "config": m{"name": name, "durable_name": name, "ack_policy": "explicit"}}}
}

func TestImportKeepsSequencesAcrossGapsAndLeaderChanges(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const first, far, last = 1 << 40, 1 << 50, 1 << 60
		n.CreateStream(m{"retention": "workqueue"})
		one := importBatch(0, oldMessage(first, time.Hour, "K", "v"), oldMessage(first+60000, 2*time.Hour))
		n.MustImport(one, one)
		n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeBadRequest, "being imported")
		n.WantError(n.Send("$JS.API.CONSUMER.CREATE.S.C", "", `{"stream_name":"S","config":{"ack_policy":"explicit"}}`),
			jsapi.CodeBadRequest, "being imported")
		n.setRetention("workqueue")
		n.FailOver()
		n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeBadRequest, "being imported")
		n.WantError(n.SendImport(importBatch(far-1, oldMessage(far, 0))), jsapi.CodeStreamWrongLastSequence, "")
		n.WantError(n.SendImport(importBatch(0, oldMessage(first+1, 0))), jsapi.CodeStreamWrongLastSequence, "")
		n.WantError(n.SendImport(m{"source": "other"}), jsapi.CodeBadRequest, "another source")

		var early, info string
		two := importBatch(first+60000, oldMessage(far, time.Minute), oldMessage(far+2, time.Minute))
		n.Replan(func() {
			n.SendImport(two)
			early = n.SendImport(importConsumer("C", 1))
			info = n.Send("$JS.API.STREAM.MSG.GET.S", "", fmt.Sprintf(`{"seq":%d,"next_by_subj":">"}`, first+60001))
		})
		n.WantError(early, jsapi.CodeStreamTooManyRequests, "")
		n.WantError(info, jsapi.CodeNoMessageFound, "")
		n.MustImport(two, m{"after": far + 2, "last_seq": last}, importConsumer("C", 1), importConsumer("C", 1))
		n.WantError(n.SendImport(importBatch(last, oldMessage(last+1, 0))), jsapi.CodeBadRequest, "has consumers")
		n.MustImport(m{"done": true}, m{"done": true})
		if s := n.StreamState(); s.Msgs != 4 || s.FirstSeq != first || s.LastSeq != last || time.Since(s.FirstTime) != time.Hour {
			t.Fatalf("state %+v", s)
		}

		n.WantAck(n.Publish("s.a", "", "new"), fmt.Sprintf(`{"stream":"S","seq":%d}`, last+1))
		n.FailOver()
		n.WantError(n.SendImport(importBatch(last+1, oldMessage(last+2, 0))), jsapi.CodeBadRequest, "is done")
		n.WantError(n.SendImport(importConsumer("D", 1)), jsapi.CodeBadRequest, "no open import")
		got := n.Deliveries(n.Pull("C", `{"batch":9,"no_wait":true}`))
		if want := []uint64{first, first + 60000, far, far + 2, last + 1}; !slices.Equal(n.Seqs(got), want) ||
			got[0].Header != header("K", "v") {
			t.Fatalf("delivered %+v, want %v", got, want)
		}
		at := fmt.Sprint(time.Now().Add(-time.Hour).UnixNano())
		n.Ack(strings.Replace(got[0].Reply, at, "1", 1), "+ACK")
		n.WantMessages(5, "after the ack of another stream's message")
		for _, d := range got {
			n.Ack(d.Reply, "+ACK")
		}
		n.WantMessages(0, "after all acks")
	})
}

func TestImportIsRejectedAfterAPublish(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		n.Publish("s.a", "", "x")
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		n.FailOver()
		n.WantError(n.SendImport(importBatch(1, oldMessage(2, 0))), jsapi.CodeBadRequest, "has had a publish")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.WantError(n.SendImport(m{}), jsapi.CodeStreamNotFound, "")
		n.CreateStream(m{"metadata": m{jsapi.MetaDeadLetterFor: "Q"}})
		n.WantError(n.SendImport(m{}), jsapi.CodeBadRequest, "dead-letter stream")
	})
}

func TestImportedMessagesBecomeJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const far = 1 << 50
		n.CreateJobQueue(nil, nil)
		n.MustImport(importBatch(0,
			oldMessage(3, time.Hour, "Holdfast-Key", "k"), oldMessage(4, 2*time.Hour, "Holdfast-Key", "k"),
			oldMessage(9, time.Hour, "Holdfast-Delay", "61m"), oldMessage(10, time.Hour, "Holdfast-Delay", "59m")))
		n.FailOver()
		n.WantError(n.SendImport(importBatch(10, oldMessage(11, 0, "Holdfast-Delay", "soon"))),
			jsapi.CodeBadRequest, "message 11 cannot become a job: invalid Holdfast-Delay")
		n.WantError(n.Send("$JS.API.STREAM.REDRIVE.S", "", ""), jsapi.CodeBadRequest, "being imported")
		n.Replan(func() {
			n.SendImport(importBatch(10, oldMessage(far, time.Minute, "Holdfast-Unique", "u", "Holdfast-Priority", "9"),
				oldMessage(far+1, 0, "Holdfast-Unique", "u")))
		})
		n.MustImport(m{"after": far + 1, "last_seq": 2 * far}, importConsumer("C", 1), m{"done": true})
		n.FailOver()
		if ack := n.PublishJob("s.a", "Holdfast-Unique", "u"); !ack.Duplicate {
			t.Fatalf("a job with an imported unique name: %+v", ack)
		}
		run := func(want ...uint64) {
			t.Helper()
			got := n.Deliveries(n.Pull("C", `{"batch":9,"no_wait":true}`))
			if !slices.Equal(n.Seqs(got), want) {
				t.Fatalf("delivered %v, want %v", n.Seqs(got), want)
			}
			for _, d := range got {
				n.Ack(d.Reply, "+ACK")
			}
		}
		run(far, 3, 10, far+1)
		run(4)
		pass(time.Minute)
		run(9)
		n.PublishJob("s.a")
		run(2*far + 1)
		n.WantMessages(0, "after all acks")
	})
}

func TestBadImportRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		spaced := oldMessage(1, 0)
		spaced.Subject = "s.a b"
		var many []*jsapi.StoredMsg
		for seq := range uint64(jsapi.MaxImportBatch + 1) {
			many = append(many, oldMessage(seq+1, 0))
		}
		for text, req := range map[string]m{
			"must rise":       importBatch(0, oldMessage(2, 0), oldMessage(2, 0)),
			"above after":     importBatch(0, nil),
			"span at most":    importBatch(0, oldMessage(1, 0), oldMessage(1+jsapi.MaxImportSpan, 0)),
			"at most 512":     importBatch(0, many...),
			"in the future":   importBatch(0, oldMessage(1, -time.Hour)),
			"after 1970":      importBatch(0, &jsapi.StoredMsg{Sequence: 1, Subject: "s.a"}),
			"is truncated":    importBatch(0, &jsapi.StoredMsg{Sequence: 1, Subject: "s.a", Time: time.Now(), Size: 9}),
			"invalid subject": importBatch(0, spaced),
			"limit of 2^62":   {"last_seq": uint64(1 << 63)},
			"exclude":         {"last_seq": 1, "done": true},
			"source must":     {"source": "", "done": true},
			"needs a message": {"part_bytes": 1},
			"no open import":  {"part": m{"seq": 1, "data": "eA=="}},
			"deliver policy":  {"consumer": m{"config": m{"name": "C"}, "last_values_to": 1}},
		} {
			n.WantError(n.SendImport(req), jsapi.CodeBadRequest, text)
		}
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
	})
}

func TestImportRejectsWhatALimitWouldDrop(t *testing.T) {
	t.Parallel()
	for text, settings := range map[string]m{
		"max_msgs of 2": {"max_msgs": 2}, "max_bytes of 250": {"max_bytes": 250},
		"max_msgs_per_subject of 2": {"max_msgs_per_subject": 2}, "resource limits exceeded": nil,
	} {
		inWorld(t, Config{Quotas: maxFile(250)}, func(t *testing.T, n *node) {
			n.CreateStream(settings)
			got := n.Reply(n.SendImport(importBatch(0, oldMessage(1, 0), oldMessage(2, 0), oldMessage(3, 0)))).Body
			if !strings.Contains(got, text) || !strings.Contains(got, `"last_seq":2`) {
				t.Fatalf("answered %s, want %q", got, text)
			}
			n.WantStored(1, 2)
		})
	}
}

func TestImportedMessagesExpireByTheirOwnTimeOnceItIsDone(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"max_age": time.Hour, "allow_msg_ttl": true, "allow_rollup_hdrs": true})
		n.MustImport(importBatch(0,
			oldMessage(1, 2*time.Hour), oldMessage(2, 59*time.Minute, jsapi.HdrMsgID, "old"),
			oldMessage(3, time.Minute, jsapi.HdrTTL, "1s"), oldMessage(4, time.Minute, jsapi.HdrTTL, "3m"),
			oldMessage(5, 0, jsapi.HdrMsgID, "new", jsapi.HdrRollup, "all")))
		pass(10 * time.Second)
		n.WantStored(1, 2, 3, 4, 5)
		n.MustImport(m{"done": true})
		pass(2 * time.Second)
		n.WantStored(2, 4, 5)
		n.WantAck(n.Publish("s.a", header(jsapi.HdrMsgID, "new"), "x"), `{"stream":"S","seq":5,"duplicate": true}`)
		n.WantAck(n.Publish("s.a", header(jsapi.HdrMsgID, "old"), "x"), `{"stream":"S","seq":6}`)
		n.FailOver()
		pass(2 * time.Minute)
		n.WantStored(5, 6)
	})
}

func TestImportKeepsMessagesOfAnInterestStreamUntilItsConsumersExist(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"retention": "interest"})
		n.MustImport(importBatch(0, oldMessage(1, time.Hour), oldMessage(2, time.Hour)), importConsumer("A", 1))
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.A", nil)
		n.MustImport(importConsumer("A", 2), importConsumer("B", 1), m{"done": true})
		for _, d := range n.Deliveries(n.Pull("B", `{"batch":2}`)) {
			n.Ack(d.Reply, "+ACK")
		}
		n.WantStored(2)
	})
}

func TestImportJoinsThePartsOfAPayload(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		part := func(offset int, data string) m {
			return m{"part": jsapi.ImportPart{Seq: 7, Offset: offset, Data: []byte(data)}}
		}
		last := importBatch(0, oldMessage(7, 0))
		last["part_bytes"] = 4
		n.MustImport(m{}, part(0, "ab"), part(2, "cd"))
		n.FailOver()
		n.WantError(n.SendImport(last), jsapi.CodeClusterNotAvail, "send all again")
		n.MustImport(part(0, "ab"))
		n.WantError(n.SendImport(part(2, strings.Repeat("x", 1<<20))), jsapi.CodeStreamMessageExceedsMaximum, "max_payload")
		pass(keepParts + time.Second)
		n.WantError(n.SendImport(part(2, "cd")), jsapi.CodeClusterNotAvail, "send all again")
		n.MustImport(part(0, "ab"), part(2, "cd"), part(2, "cd"), last)
		if got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 7}).Message; string(got.Data) != "abcd"+ingresstest.HundredBytes {
			t.Fatalf("stored %q", got.Data)
		}
	})
}
