package scenarios_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) setRetention(retention string) {
	n.T.Helper()
	must[jsapi.StreamUpdateResponse](n, "STREAM.UPDATE.S", m{"name": "S", "subjects": []string{"s.>"}, "retention": retention})
}

func TestPublishWithoutInterestTakesOnlyASequence(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "interest", "max_msgs": 1, "discard": "new"})
		n.CreateConsumer("C", m{"filter_subject": "s.a"})
		n.fill(1)
		id := header("Nats-Msg-Id", "x")
		n.WantAck(n.Publish("s.b", id, "x"), `{"stream":"S","seq":2}`)
		n.FailOver()
		if got := n.Reply(n.Publish("s.b", id, "x")).Body; got != `{"stream":"S","seq":2,"duplicate": true}` {
			t.Fatalf("the repeat got %s", got)
		}
		if st := n.StreamState(); st.Msgs != 1 || st.FirstSeq != 1 || st.LastSeq != 2 {
			t.Fatalf("state %+v, want message 1 alone and last sequence 2", st)
		}
	})
}

func TestInterestFollowsEveryAckPolicyAndTheRetention(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("ALL", m{"ack_policy": "all"})
		n.CreateConsumer("NONE", m{"ack_policy": "none", "mem_storage": true})
		n.fill(5)
		all := wantSeqs(t, n, n.Pull("ALL", pullMany(5)), 1, 2, 3, 4, 5)
		n.Pull("NONE", pullMany(2))
		n.Ack(all[0].Reply, "+ACK")
		n.setRetention("interest")
		n.WantMessages(4, "after the update")
		n.Ack(all[3].Reply, "+ACK")
		n.WantMessages(3, "after the ack of all up to 4")
		n.Pull("NONE", pullMany(3))
		n.WantMessages(1, "after the deliveries without ack")
		n.setRetention("limits")
		n.Ack(all[4].Reply, "+ACK")
		n.WantMessages(1, "under limits")
	})
}

func TestExpiredConsumerReleasesItsMessages(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "interest"})
		n.CreateConsumer("C", m{"inactive_threshold": time.Second, "max_deliver": 1, "ack_wait": time.Millisecond})
		n.fill(2)
		n.Pull("C", pullOne)
		pass(100 * time.Millisecond)
		n.WantMessages(2, "with one exhausted")
		pass(2 * time.Second)
		n.WantMessages(0, "after the consumer expired")
	})
}

func TestNextLeaderContinuesInterestSweep(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "interest"})
		n.CreateConsumer("A", nil)
		n.CreateConsumer("B", m{"filter_subject": "s.b"})
		n.fill(2*consumer.SweepStep + 1)
		n.Publish("s.b", "", "")
		n.Term.Hold()
		deleted := n.Send(jsapi.DefaultPrefix+".CONSUMER.DELETE.S.A", "", "")
		n.Term.Commit()
		n.Reply(deleted)
		n.WantMessages(consumer.SweepStep+2, "after the first step")
		n.FailOver()
		n.WantMessages(1, "under the next leader")
		err := storeView{Store: n.Group.Store}.Sweeps(func(r record.SweepRow) bool {
			t.Errorf("sweep row %+v is left", r)
			return true
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

// interestModel knows which messages each consumer has yet to ack.
type interestModel struct {
	n         *node
	rnd       *rand.Rand
	subjects  map[uint64]string // of the stored messages
	last      uint64
	consumers map[string]*modelConsumer
}

type modelConsumer struct {
	filter string
	floor  uint64 // it needs nothing below
	acked  map[uint64]bool
}

// prune drops the messages that no consumer needs.
func (im *interestModel) prune() {
	for seq, subject := range im.subjects {
		needed := false
		for _, c := range im.consumers {
			wants := seq >= c.floor && !c.acked[seq] && jsapi.SubjectMatches(c.filter, subject)
			needed = needed || wants
		}
		if !needed {
			delete(im.subjects, seq)
		}
	}
}

// step sends one request and applies it to the model. It never widens a filter, whose effect depends on the cursor.
func (im *interestModel) step(acks map[string][]sent) {
	n, name := im.n, fmt.Sprint("C", im.rnd.IntN(3))
	call := func(verb, body string) { n.Send(jsapi.DefaultPrefix+".CONSUMER."+verb+".S."+name, "", body) }
	put := func(filter string) {
		call("CREATE", fmt.Sprintf(
			`{"stream_name":"S","config":{"durable_name":%q,"ack_policy":"explicit","filter_subject":%q}}`, name, filter))
	}
	switch c, dice := im.consumers[name], im.rnd.IntN(12); {
	case dice < 5:
		im.last++
		im.subjects[im.last] = []string{"s.a", "s.b"}[im.rnd.IntN(2)]
		n.Publish(im.subjects[im.last], "", "")
	case c == nil:
		c = &modelConsumer{filter: []string{"s.a", "s.b", "s.*", "s.>"}[im.rnd.IntN(4)], acked: map[uint64]bool{}}
		im.consumers[name] = c
		put(c.filter)
	case dice == 5:
		delete(im.consumers, name)
		delete(acks, name)
		call("DELETE", "")
	case dice == 6:
		c.floor, c.acked = 1+im.rnd.Uint64N(im.last+2), map[uint64]bool{}
		delete(acks, name)
		call("RESET", fmt.Sprintf(`{"seq":%d}`, c.floor))
	case dice == 7 && jsapi.HasWildcards(c.filter):
		c.filter = "s.a"
		put(c.filter)
	}
	im.prune()
}

// round acks some deliveries and sends requests while envelopes commit, fail or stay in flight.
func (im *interestModel) round() {
	n, acks := im.n, map[string][]sent{}
	names := []string{"C0", "C1", "C2"}
	for _, name := range names {
		acks[name] = n.Deliveries(n.Pull(name, `{"batch":3,"no_wait":true}`))
	}
	n.Term.Hold()
	for range 6 {
		im.step(acks)
		if name := names[im.rnd.IntN(3)]; len(acks[name]) > 0 {
			at := im.rnd.IntN(len(acks[name]))
			im.consumers[name].acked[n.Seqs(acks[name])[at]] = true
			n.Ack(acks[name][at].Reply, "+ACK")
			acks[name] = slices.Delete(acks[name], at, at+1)
			im.prune()
		}
		// An ack takes effect at once, so it would overtake requests that wait for room in the window.
		for n.Term.Pending() > 1 {
			n.Term.Commit()
		}
	}
	if n.Term.Pending() > 0 && im.rnd.IntN(2) == 0 {
		im.rebuild()
	}
	n.Term.Release()
	if im.rnd.IntN(4) == 0 {
		n.FailOver()
	}
}

// rebuild fails every envelope in flight.
func (im *interestModel) rebuild() {
	for range im.n.Term.Pending() {
		im.n.Term.Reject(record.ErrRefused)
	}
}

// check fails if a needed message is missing or an unneeded one is stored. An ack that is planned again may be
// recorded after a consumer's creation or reset that came later; the message then stays for that consumer.
func (im *interestModel) check(t *testing.T) {
	t.Helper()
	for seq := uint64(1); seq <= im.last; seq++ {
		got := ask[jsapi.MsgGetResponse](im.n, "STREAM.MSG.GET.S", m{"seq": seq})
		_, needed := im.subjects[seq]
		switch {
		case needed && got.Error != nil:
			t.Fatalf("message %d is needed, but: %v", seq, got.Error)
		case !needed && got.Error == nil:
			im.subjects[seq] = got.Message.Subject
			if im.prune(); im.subjects[seq] == "" {
				t.Fatalf("message %d is stored, but no consumer needs it", seq)
			}
		}
	}
}

func TestInterestStreamHoldsExactlyWhatIsNeeded(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			inWorld(t, pipelined(), func(t *testing.T, n *node) {
				n.CreateStream(m{"retention": "interest"})
				im := &interestModel{
					n: n, rnd: rand.New(rand.NewPCG(seed, 1)),
					subjects: map[uint64]string{}, consumers: map[string]*modelConsumer{},
				}
				for range 20 {
					im.round()
					im.check(t)
				}
			})
		})
	}
}
