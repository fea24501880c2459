package scenarios_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// fakeOrigin plays the stream O, from which a node's stream S copies. Message i has the time i + shift.
type fakeOrigin struct {
	n        *node
	identity string
	shift    int64

	accepted  int // requests
	config    jsapi.ConsumerConfig
	delivered int
}

func (o *fakeOrigin) requests() (all []Msg) {
	return slices.DeleteFunc(o.n.Hub.Client.Forwarded(), func(m Msg) bool {
		return !strings.HasPrefix(m.Subject, "$JS.API.CONSUMER.CREATE.O")
	})
}

// accept replies to a new request for a consumer, which starts behind the given sequence. It returns the start that the
// request asked for.
func (o *fakeOrigin) accept(before uint64) string {
	t := o.n.T
	t.Helper()
	for waited := 0; len(o.requests()) == o.accepted; waited++ {
		if pass(10 * time.Millisecond); waited == 1000 {
			t.Fatal("no consumer is requested")
		}
	}
	all := o.requests()
	last, req := all[len(all)-1], jsapi.CreateConsumerRequest{}
	if err := json.Unmarshal(last.Data, &req); err != nil {
		t.Fatal(err)
	}
	o.accepted, o.config, o.delivered = len(all), req.Config, 0
	info := &jsapi.ConsumerInfo{Name: "c", Config: &req.Config}
	info.Delivered.Stream = before
	body, _ := json.Marshal(jsapi.ConsumerResponse{ConsumerInfo: info})
	o.n.Hub.Client.Inject(Msg{Subject: last.Reply, Header: []byte(header(jsapi.HdrStreamIdentity, o.identity)), Data: body})
	wait()
	if at := req.Config.OptStartTime; at != nil {
		return fmt.Sprint("time ", at.UnixNano())
	}
	return fmt.Sprint("sequence ", req.Config.OptStartSeq)
}

func (o *fakeOrigin) wantRequest(before uint64, start string) {
	o.n.T.Helper()
	if got := o.accept(before); got != start {
		o.n.T.Fatalf("the consumer starts at %s, want %s", got, start)
	}
}

func (o *fakeOrigin) send(m *Msg) {
	if receive := o.n.Hub.Client.Handler(o.config.DeliverSubject); receive != nil {
		receive(m)
	}
	wait()
}

func (o *fakeOrigin) deliver(seqs ...uint64) {
	for _, seq := range seqs {
		o.deliverData(seq, fmt.Sprint(seq))
	}
}

func (o *fakeOrigin) deliverData(seq uint64, data string) { o.deliverMessage(seq, "", data) }

func (o *fakeOrigin) deliverMessage(seq uint64, hdr, data string) {
	o.delivered++
	reply := fmt.Sprintf("$JS.ACK.O.c.1.%d.%d.%d.0", seq, o.delivered, int64(seq)+o.shift)
	o.send(&Msg{Subject: "o.a", Reply: reply, Header: []byte(hdr), Data: []byte(data)})
}

func (n *node) wantPayloads(want string) {
	n.T.Helper()
	var got []string
	for seq, state := uint64(1), n.StreamState(); len(got) < int(state.Msgs); seq++ {
		reply := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": seq, "next_by_subj": ">"})
		got, seq = append(got, string(reply.Message.Data)), reply.Message.Sequence
	}
	if strings.Join(got, " ") != want {
		n.T.Fatalf("the stream holds %q, want %s", got, want)
	}
}

func (n *node) originInfo() jsapi.StreamSourceInfo {
	n.T.Helper()
	info := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil)
	if info.Mirror != nil {
		return *info.Mirror
	}
	return info.Sources[0]
}

func copySettings(kind string) m {
	if kind == "mirror" {
		return m{"subjects": nil, "mirror": m{"name": "O"}}
	}
	return m{"sources": []m{{"name": "O"}}}
}

func TestCopiesAreStoredOnce(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mirror", "source"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(copySettings(kind))
				o := &fakeOrigin{n: n, identity: "first"}
				o.wantRequest(0, "sequence 0")
				o.deliver(1, 2)

				o.delivered++ // a delivery is lost
				o.deliver(4)
				o.wantRequest(1, "sequence 2")
				o.deliver(2, 3)

				n.Term.Hold() // an envelope is rejected
				o.deliver(4, 7)
				n.Term.Reject(record.ErrRefused)
				n.Term.Release()
				n.wantPayloads("1 2 3 4 7")

				n.Term.Hold() // the leader changes with one envelope committed and one not
				o.deliver(8, 9)
				n.Term.CommitOne()
				n.EndTerm()
				next := n.addNode("n2", Config{})
				next.Lead()
				o = &fakeOrigin{n: next, identity: "first"}
				o.wantRequest(7, "sequence 8")
				o.deliver(8, 9)
				next.wantPayloads("1 2 3 4 7 8 9")

				pass(time.Minute) // the origin is silent
				if info := next.originInfo(); info.Error == nil || info.Active < time.Minute {
					t.Errorf("after a minute of silence: %+v", info)
				}
			})
		})
	}
}

func TestFlowControlReplyFollowsTheCommit(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(copySettings("source"))
		o := &fakeOrigin{n: n}
		o.accept(0)
		n.Term.Hold()
		o.deliver(5, 6)
		o.send(&Msg{Reply: "$JS.FC.O.c.x", Header: jsapi.AppendStatus(nil, jsapi.StatusFlowControl)})
		o.deliver(7)
		if sent, info := n.Hub.Client.Forwarded(), n.originInfo(); len(sent) != 1 || info.Lag != 3 || info.Seq != 0 {
			t.Fatalf("before the commit: sent %v, info %+v", sent, info)
		}
		n.Term.Release()
		sent, want := n.Hub.Client.Forwarded(), header(jsapi.HdrLastConsumer, "2", jsapi.HdrLastStream, "6")
		if info := n.originInfo(); len(sent) != 2 || string(sent[1].Header) != want || info.Lag != 0 || info.Seq != 7 {
			t.Fatalf("after the commit: sent %v, info %+v", sent, info)
		}
	})
}

func TestSourceQueueIsBounded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{QueueBytes: 1 << 20}, func(t *testing.T, n *node) {
		n.CreateStream(copySettings("source"))
		o := &fakeOrigin{n: n}
		o.accept(0)
		n.Term.Hold()
		for seq := range uint64(20) {
			o.deliverData(seq+1, strings.Repeat("x", 256<<10))
		}
		if pass(time.Second); len(o.requests()) != 1 || n.originInfo().Lag != 4 {
			t.Fatalf("%d requests while the queue is full: %+v", len(o.requests()), n.originInfo())
		}
		n.Term.Release()
		o.wantRequest(3, "sequence 4")
	})
}

func TestRejectedCopyWaitsForRoom(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"sources": []m{{"name": "O"}}, "max_msgs": 2, "discard": "new"})
		o := &fakeOrigin{n: n}
		o.accept(0)
		o.deliver(1, 2, 3, 4)
		if info := n.originInfo(); info.Lag != 2 || info.Error == nil || !strings.Contains(info.Error.Description, "message 3 ") {
			t.Fatalf("%+v", info)
		}
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", nil)
		n.wantPayloads("3 4")
		if info := n.originInfo(); info.Lag != 0 || info.Error != nil {
			t.Fatalf("%+v", info)
		}
	})
}

func TestCopiesExpireOnlyByTheirOwnSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, kind        string
		settings          m
		expired, replaced string // what is left after the TTL, and after the origin's marker
	}{
		{"plain mirror", "mirror", nil, "1 2", "1 2 marker"},
		{"plain source", "source", nil, "1 2", "1 2 marker"},
		{"mirror with TTLs", "mirror", m{"allow_msg_ttl": true}, "1", "1 marker"},
		{"source with TTLs", "source", m{"allow_msg_ttl": true}, "1", "1 marker"},
		{"longer markers raise the TTL", "source", m{"subject_delete_marker_ttl": time.Hour}, "1 2", "marker"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				settings := copySettings(c.kind)
				maps.Copy(settings, c.settings)
				n.CreateStream(settings)
				o := &fakeOrigin{n: n, shift: time.Now().UnixNano()}
				o.accept(0)
				o.deliver(1)
				o.deliverMessage(2, header(jsapi.HdrTTL, "1s"), "2")
				pass(1500 * time.Millisecond)
				n.wantPayloads(c.expired)
				o.deliverMessage(3, header(jsapi.HdrMarkerReason, "MaxAge", jsapi.HdrTTL, "1m", jsapi.HdrRollup, "sub"), "marker")
				n.wantPayloads(c.replaced)
			})
		})
	}
}

func TestSourceFollowsAChangedOrigin(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(copySettings("source"))
		o := &fakeOrigin{n: n, identity: "first"}
		o.accept(0)
		o.deliver(1, 2, 3)

		n.EndTerm() // the origin is restored to sequence 1, and gets new messages
		n.Lead()
		o.shift = 100
		o.wantRequest(2, "sequence 3")
		o.deliver(3)
		o.wantRequest(1, "time 4")
		o.deliver(2, 3)

		n.EndTerm() // the origin is recreated
		n.Lead()
		o.identity = "second"
		o.wantRequest(2, "sequence 3")
		o.wantRequest(0, "sequence 0")
		o.deliver(1)
		n.wantPayloads("1 2 3 2 3 1")

		for _, sources := range [][]m{nil, {{"name": "O"}}} { // a source that comes back continues
			must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", m{"name": "S", "subjects": []string{"s.>"}, "sources": sources})
		}
		o.wantRequest(0, "sequence 1")
	})
}

func TestMirrorStopsAtAChangedOrigin(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(copySettings("mirror"))
		o := &fakeOrigin{n: n}
		o.accept(0)
		o.deliver(1, 2, 3)
		n.EndTerm()
		n.Lead()
		o.shift = 100
		for _, before := range []uint64{0, 2} { // it is shorter, then as long
			o.wantRequest(before, "sequence 3")
			o.deliver(3, 4)
			if err := n.originInfo().Error; err == nil || !strings.Contains(err.Description, "recreated or restored") {
				t.Fatalf("error %v", err)
			}
		}
		n.wantPayloads("1 2 3")
	})
}

func TestConsumerOfAMirrorWithGaps(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(copySettings("mirror"))
		n.CreateConsumer("C", nil)
		o := &fakeOrigin{n: n}
		o.accept(1 << 30)
		want := []uint64{1<<30 + 1, 1<<30 + 5, 1 << 40, 1 << 50}
		n.Term.Hold()
		o.deliver(want...)
		n.Term.Release()
		got := n.Deliveries(n.Pull("C", `{"batch":10,"no_wait":true}`))
		if !slices.Equal(n.Seqs(got), want) {
			t.Fatalf("delivered %v", n.Seqs(got))
		}
		for _, d := range got { // the messages are older than their stream
			n.Ack(d.Reply, "+ACK")
		}
		if info := n.ConsumerInfo("C"); info.NumAckPending != 0 || info.NumPending != 0 {
			t.Errorf("%+v", info)
		}
	})
}
