package integration

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// copyClient backs up and restores streams as the nats CLI does.
type copyClient struct {
	jetstream.JetStream
	t      *testing.T
	prefix string
}

type streamArchive struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
	data   []byte
}

// request returns the error in the reply, or decodes the reply into v.
func (c copyClient) request(subject string, body []byte, v any) error {
	c.t.Helper()
	m, err := c.Conn().RequestWithContext(bounded(c.t), subject, body)
	noError(c.t, err)
	if len(m.Data) == 0 {
		return nil
	}
	var reply jsapi.Response
	noError(c.t, json.Unmarshal(m.Data, &reply))
	if reply.Error != nil {
		return reply.Error
	}
	return json.Unmarshal(m.Data, v)
}

func (c copyClient) backup(name string) *streamArchive {
	c.t.Helper()
	a, inbox := new(streamArchive), nats.NewInbox()
	sub, err := c.Conn().SubscribeSync(inbox)
	noError(c.t, err)
	noError(c.t, c.request(c.prefix+".STREAM.SNAPSHOT."+name, fmt.Appendf(nil, `{"deliver_subject":%q,"chunk_size":4096}`, inbox), a))
	for {
		m, err := sub.NextMsgWithContext(bounded(c.t))
		noError(c.t, err)
		if status := m.Header.Get("Status"); status != "" && status != "204" {
			c.t.Fatalf("backup of %s: %v", name, m.Header)
		}
		if len(m.Data) == 0 {
			return a
		}
		a.data = append(a.data, m.Data...)
		if m.Reply != "" {
			noError(c.t, m.Respond(nil))
		}
	}
}

func (c copyClient) restore(name string, a *streamArchive) error {
	c.t.Helper()
	body, err := json.Marshal(a)
	noError(c.t, err)
	var begun jsapi.RestoreResponse
	if err := c.request(c.prefix+".STREAM.RESTORE."+name, body, &begun); err != nil {
		return err
	}
	for _, chunk := range append(slices.Collect(slices.Chunk(a.data, 8<<10)), nil) {
		if err := c.request(begun.DeliverSubject, chunk, new(jsapi.StreamCreateResponse)); err != nil {
			return err
		}
	}
	return nil
}

func (c copyClient) next(stream, name string) jetstream.Msg {
	c.t.Helper()
	cons, err := c.Consumer(bounded(c.t), stream, name)
	noError(c.t, err)
	m, err := cons.Next(jetstream.FetchContext(bounded(c.t)))
	noError(c.t, err)
	return m
}

// fill creates a stream S with gaps, headers and consumers in every state, a bucket B, and an emptied stream E.
func (c copyClient) fill() {
	t, ctx := c.t, bounded(c.t)
	t.Helper()
	s, err := c.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgTTL: true, Duplicates: time.Hour})
	noError(t, err)
	for i := 1; i <= 12; i++ {
		m := &nats.Msg{Subject: fmt.Sprint("s.", i%3), Data: make([]byte, i*300), Header: nats.Header{}}
		_, _ = rand.Read(m.Data)
		if i%2 == 0 {
			m.Header = nats.Header{"Nats-Msg-Id": {fmt.Sprint(i)}, "Nats-TTL": {"1h"}, "K": {"a", "b"}}
		}
		_, err := c.PublishMsg(ctx, m)
		noError(t, err)
	}
	for _, seq := range []uint64{1, 7, 12} {
		noError(t, s.DeleteMsg(ctx, seq))
	}
	for _, cfg := range []jetstream.ConsumerConfig{
		{Durable: "BUSY", AckWait: time.Hour},
		{Durable: "FILTERED", FilterSubject: "s.1"},
		{Name: "EPHEMERAL", DeliverPolicy: jetstream.DeliverNewPolicy, InactiveThreshold: time.Hour},
	} {
		_, err := s.CreateConsumer(ctx, cfg)
		noError(t, err)
	}
	noError(t, c.next("S", "BUSY").DoubleAck(ctx)) // 2
	for range 2 {                                  // 3 is delivered three times
		_, err := c.Conn().RequestWithContext(ctx, c.next("S", "BUSY").Reply(), []byte("-NAK"))
		noError(t, err)
	}
	c.next("S", "BUSY")
	c.next("S", "BUSY")                            // 4
	noError(t, c.next("S", "BUSY").DoubleAck(ctx)) // 5

	kv, err := c.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 2})
	noError(t, err)
	for i, key := range []string{"a", "b", "a", "a", "c"} {
		_, err := kv.PutString(ctx, key, fmt.Sprint(i))
		noError(t, err)
	}
	noError(t, kv.Delete(ctx, "c"))

	e, err := c.CreateStream(ctx, jetstream.StreamConfig{Name: "E", FirstSeq: 100})
	noError(t, err)
	_, err = c.Publish(ctx, "E", nil)
	noError(t, err)
	noError(t, e.Purge(ctx))
}

// describe lists what a client can see of a stream.
func (c copyClient) describe(name string) (lines []string) {
	t, ctx := c.t, bounded(c.t)
	t.Helper()
	s, err := c.Stream(ctx, name)
	noError(t, err)
	st := s.CachedInfo().State
	lines = append(lines, fmt.Sprintln("state", st.Msgs, st.Bytes, st.FirstSeq, st.LastSeq, st.NumSubjects, st.Consumers))
	for seq := st.FirstSeq; seq <= st.LastSeq; seq++ {
		if m, err := s.GetMsg(ctx, seq); !errors.Is(err, jetstream.ErrMsgNotFound) {
			noError(t, err)
			lines = append(lines, fmt.Sprintf("%d %s %d %v %x", seq, m.Subject, m.Time.UnixNano(), m.Header, m.Data))
		}
	}
	for in := range s.ListConsumers(ctx).Info() {
		lines = append(lines, fmt.Sprintln(in.Name, in.Config.Durable, in.Config.FilterSubject, in.Delivered.Consumer,
			in.AckFloor.Consumer, in.NumAckPending, in.NumRedelivered, in.NumPending))
	}
	slices.Sort(lines)
	return lines
}

// moveTo moves the streams of fill.
func (c copyClient) moveTo(to copyClient) {
	c.t.Helper()
	for _, name := range []string{"S", "KV_B", "E"} {
		want := c.describe(name)
		noError(c.t, to.restore(name, c.backup(name)))
		if diff := cmp.Diff(want, to.describe(name)); diff != "" {
			c.t.Fatalf("stream %s changed (-source +copy):\n%s", name, diff)
		}
		noError(c.t, c.DeleteStream(bounded(c.t), name))
	}
}

// useAndDelete checks that the streams of fill continue where they were.
func (c copyClient) useAndDelete() {
	t, ctx := c.t, bounded(c.t)
	t.Helper()
	if ack, err := c.Publish(ctx, "s.1", nil, jetstream.WithMsgID("10")); err != nil || !ack.Duplicate || ack.Sequence != 10 {
		t.Fatalf("a repeated message ID got %+v, %v", ack, err)
	}
	if ack, err := c.Publish(ctx, "s.1", nil); err != nil || ack.Sequence != 13 {
		t.Fatalf("a new message got %+v, %v", ack, err)
	}
	wantNext := func(name string, seq, deliveries uint64) {
		t.Helper()
		if meta, err := c.next("S", name).Metadata(); err != nil || meta.Sequence.Stream != seq || meta.NumDelivered != deliveries {
			t.Fatalf("%s delivered %+v, %v; want delivery %d of message %d", name, meta, err, deliveries, seq)
		}
	}
	wantNext("EPHEMERAL", 13, 1)
	wantNext("FILTERED", 4, 1)
	wantNext("BUSY", 6, 1)
	_, err := c.Conn().RequestWithContext(ctx, "$JS.ACK.S.BUSY.3.3.2.0.0", []byte("-NAK"))
	noError(t, err)
	wantNext("BUSY", 3, 4)
	kv, err := c.KeyValue(ctx, "B")
	noError(t, err)
	if history, err := kv.History(ctx, "a"); err != nil || len(history) != 2 || string(history[1].Value()) != "3" {
		t.Fatalf("history %v, %v", history, err)
	}
	for _, name := range []string{"S", "KV_B", "E"} {
		noError(t, c.DeleteStream(ctx, name))
	}
}

func TestStreamArchivesMoveBetweenHoldfastAndJetStream(t *testing.T) {
	t.Parallel()
	cluster := startWithFile(t, 3, `
		jetstream { domain: hf }
		accounts {
			A { jetstream: enabled, users: [{user: a, password: a}] }
			SMALL { jetstream { max_file: 10000 }, users: [{user: small, password: small}] }
		}`)
	theirs := copyClient{testcluster.Connect(t, startJetStream(t, "").ClientURL()), t, "$JS.API"}
	through := func(node int, user string) copyClient {
		return copyClient{testcluster.Connect(t, cluster.Nodes[node].URL(), nats.UserInfo(user, user)), t, "$JS.hf.API"}
	}

	theirs.fill()
	small := through(0, "small")
	if err := small.restore("S", theirs.backup("S")); err == nil || !strings.Contains(err.Error(), "quota") {
		t.Fatalf("a restore beyond the quota returned %v", err)
	}
	poll.For(t, "the account is empty", func() bool {
		info, err := small.AccountInfo(bounded(t))
		return err == nil && info.Streams == 0 && info.Store == 0
	})
	theirs.moveTo(through(0, "a"))
	through(1, "a").useAndDelete()

	through(0, "a").fill()
	through(1, "a").moveTo(theirs)
	theirs.moveTo(through(2, "a"))
	through(2, "a").moveTo(theirs)
	theirs.useAndDelete()
}

func TestRestoredMirrorsAndSourcesContinue(t *testing.T) {
	t.Parallel()
	ours := copyClient{testcluster.Connect(t, testenv.Start(t).URL()), t, "$JS.API"}
	theirs := copyClient{testcluster.Connect(t, startJetStream(t, "").ClientURL()), t, "$JS.API"}
	origin := &jetstream.StreamSource{Name: "ORIGIN"}
	configs := []jetstream.StreamConfig{
		{Name: "ORIGIN"}, {Name: "MIRROR", Mirror: origin}, {Name: "SOURCED", Sources: []*jetstream.StreamSource{origin}},
	}
	for _, cfg := range configs {
		_, err := theirs.CreateStream(bounded(t), cfg)
		noError(t, err)
	}
	for i, c := range []copyClient{theirs, ours, ours} {
		_, err := c.PublishMsg(bounded(t), &nats.Msg{Subject: "ORIGIN", Data: fmt.Append(nil, i)})
		noError(t, err)
		for _, cfg := range configs {
			s, err := c.Stream(bounded(t), cfg.Name)
			noError(t, err)
			var m *jetstream.RawStreamMsg
			poll.For(t, cfg.Name+" has the new message", func() bool {
				m, err = s.GetLastMsgForSubject(bounded(t), "ORIGIN")
				return err == nil && string(m.Data) == fmt.Sprint(i)
			})
			if m.Sequence != uint64(i+1) {
				t.Fatalf("%s stored message %d as %d", cfg.Name, i+1, m.Sequence)
			}
		}
		for _, cfg := range configs[min(i, 1):] { // the origin moves only once
			a := c.backup(cfg.Name)
			noError(t, c.DeleteStream(bounded(t), cfg.Name))
			noError(t, ours.restore(cfg.Name, a))
		}
	}
}
