package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const directS = "$JS.API.DIRECT.GET.S"

// directReplies lists what came to an inbox: the sequence of each message, and each status.
func (n *node) directReplies(inbox string) string {
	var out []string
	for _, s := range n.Hub.Leaf.To(inbox) {
		seq, _ := jsapi.HeaderGet([]byte(s.Header), jsapi.HdrSequence)
		out = append(out, jsapi.HeaderStatus([]byte(s.Header))+string(seq))
	}
	return strings.Join(out, ", ")
}

func (n *node) wantDirect(inbox, want string) {
	n.T.Helper()
	if got := n.directReplies(inbox); got != want {
		n.T.Errorf("replies %q, want %q", got, want)
	}
}

func TestDirectGetForms(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_direct": true})
		for _, subject := range []string{"s.a", "s.b", "s.a", "s.c", "s.b"} {
			n.Publish(subject, "", "x")
			pass(time.Second)
		}
		n.Call("STREAM.MSG.DELETE.S", `{"seq":4}`)
		third := `"` + time.Now().Add(-3500*time.Millisecond).Format(time.RFC3339Nano) + `"`
		for body, want := range map[string]string{
			`{"seq":2}`:                          "2",
			`{"seq":4}`:                          "404 Message Not Found",
			`{"last_by_subj":"s.*"}`:             "5",
			`{"next_by_subj":"s.a","seq":2}`:     "3",
			`{"start_time":` + third + `}`:       "3",
			`{"seq":3,"batch":9}`:                "3, 5, 204 EOB",
			`{"seq":1,"batch":9,"max_bytes":5}`:  "1, 2, 204 EOB",
			`{"seq":6,"batch":9}`:                "404 Message Not Found",
			`{"multi_last":["s.>","s.a"]}`:       "3, 5, 204 EOB",
			`{"multi_last":[">"],"up_to_seq":3}`: "2, 3, 204 EOB",
			`{"multi_last":["s.c"]}`:             "404 No Results",
			`{}`:                                 "408 Empty Request",
			`x`:                                  "408 Malformed Request",
			`{"seq":1,"last_by_subj":"s.a"}`:     "408 Bad Request",
			`{"seq":1,"max_data":1}`:             "408 Bad Request",

			`{"multi_last":[">"],"up_to_time":` + third + `}`: "1, 2, 204 EOB",
		} {
			n.wantDirect(n.Send(directS, "", body), want)
		}
		n.wantDirect(n.Send(directS+".s.a", "", ""), "3")
		n.wantDirect(n.Send(directS+".s.a", header(jsapi.HdrRequiredLevel, "99"), ""), "412 Required Api Level")
		n.Publish("s.odd", "FOO\r\nX: y", "x")
		if h := n.Reply(n.Send(directS+".s.odd", "", "")).Header; !strings.HasPrefix(h, "NATS/1.0\r\nX: y\r\nNats-Stream") {
			n.T.Errorf("header %q, want a block that clients can parse", h)
		}
		n.wantDirect(n.Send("$JS.API.DIRECT.GET.none.s.a", "", ""), "503")
		n.Call("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"]}`)
		n.wantDirect(n.Send(directS+".s.a", "", ""), "503")
		n.Call("STREAM.DELETE.S", "")
		n.wantDirect(n.Send(directS+".s.a", "", ""), "503")
		n.CreateStream(m{"allow_direct": true})
		n.wantDirect(n.Send(directS+".s.a", "", ""), "404 Message Not Found")
	})
}

func TestMessageGetTruncatesThePayloadOnRequest(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Publish("s.a", "", "abcd")
		for limit, want := range map[int]string{0: "abcd 0", 3: "abc 4", 4: "abcd 0", 5: "abcd 0"} {
			got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": 1, "max_data": limit}).Message
			if text := fmt.Sprintf("%s %d", got.Data, got.Size); text != want {
				t.Errorf("max_data %d: data and size %q, want %q", limit, text, want)
			}
		}
	})
}

func TestDirectGetIsAnsweredByTheNextLeader(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n1 *node) {
		n1.CreateStream(m{"allow_direct": true})
		n1.Publish("s.a", "", "x")
		n2 := n1.addNode("n2", Config{})
		answered := n2.Send(directS+".s.a", "", "")
		pass(time.Second)
		n1.Crash()
		deposed, held := n1.Send(directS+".s.a", "", ""), n2.Send(directS+".s.a", "", "")
		pass(2 * time.Second)
		n1.WantNoReply(deposed, "its lease is over")
		n2.WantNoReply(held, "it does not lead")
		n2.TakeOver(n1.Node)
		pass(time.Second)
		n2.wantDirect(held, "1")
		n2.WantNoReply(answered, "the first leader received it")
	})
}

func TestDirectBatchWaitsForItsReceiver(t *testing.T) {
	t.Parallel()
	var slow atomic.Pointer[[]string]
	slow.Store(new([]string))
	backlog := func(context.Context) (int, map[string][]string) {
		return 1 << 10, map[string][]string{"A": *slow.Load()}
	}
	inWorld(t, Config{Backlog: backlog}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_direct": true})
		for i := range 6 {
			n.Publish(fmt.Sprint("s.", i), "", strings.Repeat("x", 100<<10))
		}
		get := func(inbox, body string) {
			slow.Store(&[]string{inbox})
			n.Hub.Client.Inject(Msg{Subject: directS, Reply: inbox, Data: []byte(body)})
			pass(time.Second)
		}
		get("first", `{"seq":1,"batch":9}`)
		if got := n.directReplies("first"); got == "" || strings.Contains(got, "6") {
			t.Fatalf("replies %q, want a part of the batch", got)
		}
		other := n.Send(directS+".s.0", "", "")
		pass(time.Second)
		n.wantDirect(other, "1")
		get("stalled", `{"multi_last":[">"]}`)
		n.wantDirect("first", "1, 2, 3, 4, 5, 6, 204 EOB")
		pass(time.Minute)
		if got := n.directReplies("stalled"); !strings.HasSuffix(got, jsapi.StatusRequestTimeout) {
			t.Errorf("replies %q, want a timeout at the end", got)
		}
		get("interrupted", `{"seq":1,"batch":9}`)
		n.EndTerm()
		if got := n.directReplies("interrupted"); !strings.HasSuffix(got, jsapi.StatusLeadershipChange) {
			t.Errorf("replies %q, want a leadership change at the end", got)
		}
	})
}

func TestDirectGetReadsABacklogInBoundedSteps(t *testing.T) {
	t.Parallel()
	withBacklog(t, backlogSize, uniqueSubject, func(_ *testing.T, b *backlog) {
		b.Call("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"allow_direct":true}`)
		b.add("s.x.rare")
		wait()
		want := fmt.Sprint(backlogSize+1, ", 204 EOB")
		b.wantDirect(b.Send(directS, "", `{"next_by_subj":"s.*.rare","batch":9}`), want)
		b.wantDirect(b.Send(directS, "", `{"multi_last":["s.*.rare"]}`), want)
		b.wantDirect(b.Send(directS, "", `{"multi_last":[">"]}`), "413 Too Many Results")
	})
}

func TestUnsupportedCallsAreNamed(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		for _, verb := range []string{
			"NOPE", "STREAM.NOPE.S", "CONSUMER.NOPE.S.C", "META.LEADER.STEPDOWN", "SERVER.REMOVE", "ACCOUNT.STREAM.MOVE.A.S",
		} {
			n.WantError(n.Send("$JS.API."+verb, "", ""), jsapi.CodeBadRequest, verb)
		}
		n.WantNoReply(n.Send("$JS.API.$KV.b.k", "", ""), "it is the copy of an imported put")
		n.WantError(n.Send("$JS.API.STREAM.PEER.REMOVE.S", "", ""), jsapi.CodeClusterRequired, "STREAM.PEER.REMOVE")
	})
}

func TestClusterIsListedAndPlacementRejected(t *testing.T) {
	t.Parallel()
	cluster := &jsapi.ClusterInfo{Name: "c", Leader: "n1", Replicas: []jsapi.PeerInfo{{Name: "n2"}}}
	inWorld(t, Config{
		DescribeGroup:      func(uint32) *jsapi.ClusterInfo { return cluster },
		DescribeFromLeader: func(context.Context, uint32) *jsapi.ClusterInfo { return cluster },
	}, func(t *testing.T, n *node) {
		shown := []*jsapi.ClusterInfo{
			must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.S", m{"name": "S"}).Cluster,
			must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", m{"name": "S"}).Cluster,
			must[jsapi.StreamListResponse](n, "STREAM.LIST", nil).Streams[0].Cluster,
		}
		if i := slices.Index(shown, nil); i >= 0 {
			t.Errorf("reply %d shows no cluster", i)
		}
		for verb, name := range map[string]string{"CREATE": "T", "UPDATE": "S"} {
			inbox := n.Send("$JS.API.STREAM."+verb+"."+name, "", `{"name":"`+name+`","placement":{"tags":["ssd"]}}`)
			n.WantError(inbox, jsapi.ErrInvalidConfig("").ErrCode, "placement is not supported")
		}
	})
}

func TestASingleNodeReportsNoClusterOfAConsumer(t *testing.T) {
	t.Parallel()
	alone := func(uint32) *jsapi.ClusterInfo { return &jsapi.ClusterInfo{Leader: "n1"} }
	inWorld(t, Config{DescribeGroup: alone}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		if cluster := n.ConsumerInfo("C").Cluster; cluster != nil {
			t.Errorf("consumer info has the cluster %+v", cluster)
		}
	})
}

func TestAnUpdateNamesTheStreamThatItOverlaps(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T"})
		n.WantError(n.Send("$JS.API.STREAM.UPDATE.T", "", `{"name":"T","subjects":["s.a"]}`), jsapi.CodeStreamSubjectOverlap, "existing stream: S")
	})
}
