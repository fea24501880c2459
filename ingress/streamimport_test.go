package ingress

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func oldMessage(seq uint64, age time.Duration, kv ...string) *jsapi.StoredMsg {
	msg := &jsapi.StoredMsg{Subject: "s.a", Sequence: seq, Time: time.Now().Add(-age).UTC(), Data: []byte(hundredBytes)}
	if len(kv) > 0 {
		msg.Header = []byte(header(kv...))
	}
	return msg
}

func importBatch(after uint64, messages ...*jsapi.StoredMsg) m {
	return m{"after": after, "messages": messages}
}

// sendImport sends a request of the import from "old", and returns its inbox.
func (n *node) sendImport(req m) string {
	n.w.t.Helper()
	if req["source"] == nil {
		req["source"] = "old"
	}
	body, err := json.Marshal(req)
	if err != nil {
		n.w.t.Fatal(err)
	}
	return n.send("$JS.API.STREAM.IMPORT.S", "", string(body))
}

func (n *node) mustImport(requests ...m) {
	n.w.t.Helper()
	for _, req := range requests {
		if got := n.answer(n.sendImport(req)).body; strings.Contains(got, `"error"`) {
			n.w.t.Fatalf("import: %s", got)
		}
	}
}

func importConsumer(name string, next uint64) m {
	return m{"consumer": m{"next_seq": next, "config": m{"name": name, "durable_name": name, "ack_policy": "explicit"}}}
}

func TestImportKeepsSequencesAcrossGapsAndLeaderChanges(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const first, far, last = 1 << 40, 1 << 50, 1 << 60
		n.stream(m{"retention": "workqueue"})
		one := importBatch(0, oldMessage(first, time.Hour, "K", "v"), oldMessage(first+60000, 2*time.Hour))
		n.mustImport(one, one)
		n.wantError(n.publish("s.a", "", "x"), jsapi.CodeBadRequest, "being imported")
		n.wantError(n.send("$JS.API.CONSUMER.CREATE.S.C", "", `{"stream_name":"S","config":{"ack_policy":"explicit"}}`),
			jsapi.CodeBadRequest, "being imported")
		n.setRetention("workqueue")
		n.failOver()
		n.wantError(n.publish("s.a", "", "x"), jsapi.CodeBadRequest, "being imported")
		n.wantError(n.sendImport(importBatch(far-1, oldMessage(far, 0))), jsapi.CodeStreamWrongLastSequence, "")
		n.wantError(n.sendImport(importBatch(0, oldMessage(first+1, 0))), jsapi.CodeStreamWrongLastSequence, "")
		n.wantError(n.sendImport(m{"source": "other"}), jsapi.CodeBadRequest, "another source")

		var early, info string
		two := importBatch(first+60000, oldMessage(far, time.Minute), oldMessage(far+2, time.Minute))
		n.rebuild(func() {
			n.sendImport(two)
			early = n.sendImport(importConsumer("C", 1))
			info = n.send("$JS.API.STREAM.MSG.GET.S", "", fmt.Sprintf(`{"seq":%d,"next_by_subj":">"}`, first+60001))
		})
		n.wantError(early, jsapi.CodeStreamTooManyRequests, "")
		n.wantError(info, jsapi.CodeNoMessageFound, "")
		n.mustImport(two, m{"after": far + 2, "last_seq": last}, importConsumer("C", 1), importConsumer("C", 1))
		n.wantError(n.sendImport(importBatch(last, oldMessage(last+1, 0))), jsapi.CodeBadRequest, "has consumers")
		n.mustImport(m{"done": true}, m{"done": true})
		if s := n.state(); s.Msgs != 4 || s.FirstSeq != first || s.LastSeq != last || time.Since(s.FirstTime) != time.Hour {
			t.Fatalf("state %+v", s)
		}

		n.wantAck(n.publish("s.a", "", "new"), fmt.Sprintf(`{"stream":"S","seq":%d}`, last+1))
		n.failOver()
		n.wantError(n.sendImport(importBatch(last+1, oldMessage(last+2, 0))), jsapi.CodeBadRequest, "is done")
		n.wantError(n.sendImport(importConsumer("D", 1)), jsapi.CodeBadRequest, "no open import")
		got := n.deliveries(n.pull("C", `{"batch":9,"no_wait":true}`))
		if want := []uint64{first, first + 60000, far, far + 2, last + 1}; !slices.Equal(n.seqs(got), want) ||
			got[0].header != header("K", "v") {
			t.Fatalf("delivered %+v, want %v", got, want)
		}
		at := fmt.Sprint(time.Now().Add(-time.Hour).UnixNano())
		n.ack(strings.Replace(got[0].reply, at, "1", 1), "+ACK")
		n.wantMessages(5, "after the ack of another stream's message")
		for _, d := range got {
			n.ack(d.reply, "+ACK")
		}
		n.wantMessages(0, "after all acks")
	})
}

func TestImportIsRejectedAfterAPublishAndBelowItsLevel(t *testing.T) {
	t.Parallel()
	var level atomic.Int64
	level.Store(3)
	inWorld(t, Config{FeatureLevel: func() int { return int(level.Load()) }}, func(_ *testing.T, n *node) {
		n.stream(nil)
		n.wantError(n.sendImport(m{}), jsapi.CodeStreamInvalidConfig, "level 4, but the cluster is at level 3")
		level.Store(4)
		n.publish("s.a", "", "x")
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		n.failOver()
		n.wantError(n.sendImport(importBatch(1, oldMessage(2, 0))), jsapi.CodeBadRequest, "has had a publish")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.wantError(n.sendImport(m{}), jsapi.CodeStreamNotFound, "")
		n.jobQueue(nil, nil)
		n.wantError(n.sendImport(m{}), jsapi.CodeStreamInvalidConfig, "job queue needs cluster feature level 6")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.stream(m{"metadata": m{jsapi.MetaDeadLetterFor: "Q"}})
		n.wantError(n.sendImport(m{}), jsapi.CodeBadRequest, "dead-letter stream")
	})
}

func TestImportedMessagesBecomeJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const far = 1 << 50
		n.jobQueue(nil, nil)
		n.mustImport(importBatch(0,
			oldMessage(3, time.Hour, "Holdfast-Key", "k"), oldMessage(4, 2*time.Hour, "Holdfast-Key", "k"),
			oldMessage(9, time.Hour, "Holdfast-Delay", "61m"), oldMessage(10, time.Hour, "Holdfast-Delay", "59m")))
		n.failOver()
		n.wantError(n.sendImport(importBatch(10, oldMessage(11, 0, "Holdfast-Delay", "soon"))),
			jsapi.CodeBadRequest, "message 11 cannot become a job: invalid Holdfast-Delay")
		n.wantError(n.send("$JS.API.STREAM.REDRIVE.S", "", ""), jsapi.CodeBadRequest, "being imported")
		n.rebuild(func() {
			n.sendImport(importBatch(10, oldMessage(far, time.Minute, "Holdfast-Unique", "u", "Holdfast-Priority", "9"),
				oldMessage(far+1, 0, "Holdfast-Unique", "u")))
		})
		n.mustImport(m{"after": far + 1, "last_seq": 2 * far}, importConsumer("C", 1), m{"done": true})
		n.failOver()
		if ack := n.job("s.a", "Holdfast-Unique", "u"); !ack.Duplicate {
			t.Fatalf("a job with an imported unique name: %+v", ack)
		}
		run := func(want ...uint64) {
			t.Helper()
			got := n.deliveries(n.pull("C", `{"batch":9,"no_wait":true}`))
			if !slices.Equal(n.seqs(got), want) {
				t.Fatalf("delivered %v, want %v", n.seqs(got), want)
			}
			for _, d := range got {
				n.ack(d.reply, "+ACK")
			}
		}
		run(far, 3, 10, far+1)
		run(4)
		pass(time.Minute)
		run(9)
		n.job("s.a")
		run(2*far + 1)
		n.wantMessages(0, "after all acks")
	})
}

func TestBadImportRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(nil)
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
			"invalid subject": importBatch(0, spaced),
			"limit of 2^62":   {"last_seq": uint64(1 << 63)},
			"exclude":         {"last_seq": 1, "done": true},
			"source must":     {"source": "", "done": true},
			"needs a message": {"part_bytes": 1},
			"no open import":  {"part": m{"seq": 1, "data": "eA=="}},
			"deliver policy":  {"consumer": m{"config": m{"name": "C"}, "last_values_to": 1}},
		} {
			n.wantError(n.sendImport(req), jsapi.CodeBadRequest, text)
		}
		n.wantAck(n.publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
	})
}

func TestImportRejectsWhatALimitWouldDrop(t *testing.T) {
	t.Parallel()
	for text, settings := range map[string]m{
		"max_msgs of 2": {"max_msgs": 2}, "max_bytes of 250": {"max_bytes": 250},
		"max_msgs_per_subject of 2": {"max_msgs_per_subject": 2}, "resource limits exceeded": nil,
	} {
		inWorld(t, Config{Quotas: maxFile(250)}, func(t *testing.T, n *node) {
			n.stream(settings)
			got := n.answer(n.sendImport(importBatch(0, oldMessage(1, 0), oldMessage(2, 0), oldMessage(3, 0)))).body
			if !strings.Contains(got, text) || !strings.Contains(got, `"last_seq":2`) {
				t.Fatalf("answered %s, want %q", got, text)
			}
			n.wantStored(1, 2)
		})
	}
}

func TestImportedMessagesExpireByTheirOwnTimeOnceItIsDone(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"max_age": time.Hour, "allow_msg_ttl": true, "allow_rollup_hdrs": true})
		n.mustImport(importBatch(0,
			oldMessage(1, 2*time.Hour), oldMessage(2, 59*time.Minute, jsapi.HdrMsgID, "old"),
			oldMessage(3, time.Minute, jsapi.HdrTTL, "1s"), oldMessage(4, time.Minute, jsapi.HdrTTL, "3m"),
			oldMessage(5, 0, jsapi.HdrMsgID, "new", jsapi.HdrRollup, "all")))
		pass(10 * time.Second)
		n.wantStored(1, 2, 3, 4, 5)
		n.mustImport(m{"done": true})
		pass(2 * time.Second)
		n.wantStored(2, 4, 5)
		n.wantAck(n.publish("s.a", header(jsapi.HdrMsgID, "new"), "x"), `{"stream":"S","seq":5,"duplicate": true}`)
		n.wantAck(n.publish("s.a", header(jsapi.HdrMsgID, "old"), "x"), `{"stream":"S","seq":6}`)
		n.failOver()
		pass(2 * time.Minute)
		n.wantStored(5, 6)
	})
}

func TestImportKeepsMessagesOfAnInterestStreamUntilItsConsumersExist(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.stream(m{"retention": "interest"})
		n.mustImport(importBatch(0, oldMessage(1, time.Hour), oldMessage(2, time.Hour)), importConsumer("A", 1))
		must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.A", nil)
		n.mustImport(importConsumer("A", 2), importConsumer("B", 1), m{"done": true})
		for _, d := range n.deliveries(n.pull("B", `{"batch":2}`)) {
			n.ack(d.reply, "+ACK")
		}
		n.wantStored(2)
	})
}

func TestImportJoinsThePartsOfAPayload(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		part := func(offset int, data string) m {
			return m{"part": jsapi.ImportPart{Seq: 7, Offset: offset, Data: []byte(data)}}
		}
		last := importBatch(0, oldMessage(7, 0))
		last["part_bytes"] = 4
		n.mustImport(m{}, part(0, "ab"), part(2, "cd"))
		n.failOver()
		n.wantError(n.sendImport(last), jsapi.CodeClusterNotAvail, "send all again")
		n.mustImport(part(0, "ab"))
		n.wantError(n.sendImport(part(2, strings.Repeat("x", 1<<20))), jsapi.CodeStreamMessageExceedsMaximum, "max_payload")
		pass(keepParts + time.Second)
		n.wantError(n.sendImport(part(2, "cd")), jsapi.CodeClusterNotAvail, "send all again")
		n.mustImport(part(0, "ab"), part(2, "cd"), part(2, "cd"), last)
		if got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 7}).Message; string(got.Data) != "abcd"+hundredBytes {
			t.Fatalf("stored %q", got.Data)
		}
	})
}
