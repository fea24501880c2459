package scenarios_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TestLifetimesUnderFaults creates, changes and deletes two streams and their consumers at random
// while they are used, and while proposals are refused or lost, leaders and leases end, and the hub
// and group 0 fail now and then. Always:
//
//   - a message that is published reaches one stream at most, whoever has its subject at the time.
//
// When the faults are over:
//
//   - the engine goes on;
//   - what was acknowledged to its publisher is there, if nobody could remove it, and what was said
//     not to be stored has reached nobody;
//   - the next leader shows of streams and consumers what this one does: nothing is only remembered;
//   - each consumer delivers what it says that it has to deliver;
//   - a new stream of the same name works, and neither a row nor memory is left of those before it;
//   - nothing was answered twice.
func TestLifetimesUnderFaults(t *testing.T) {
	t.Parallel()
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			liveAndDie(t, seed)
		})
	}
}

func liveAndDie(t *testing.T, seed uint64) {
	t.Helper()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		l := &lifetimes{
			t: t, n: n, rng: rand.New(rand.NewPCG(seed, 11)),
			calls: map[string]string{}, how: map[string]string{}, settled: map[position]bool{},
		}
		l.begin()
		n.Term.Hold()
		for range 400 {
			l.step()
		}
		l.calm()
		l.judge()
		l.compare()
		l.drain()
		l.end()
	})
}

// lifetimes is the random life of the streams S and T, whose subjects may overlap.
type lifetimes struct {
	t     *testing.T
	n     *node
	rng   *rand.Rand
	calls map[string]string // what was asked, by reply inbox; of a publish its body
	// queue: the streams are work queues. keeps: only an ack removes a message.
	queue, keeps bool
	// how is the part of each consumer's configuration that stays as it is: most of it can not be
	// changed, and what else is in it would let two leaders give up a message at different times.
	how     map[string]string
	settled map[position]bool // acks that were sent
}

type position struct {
	stream string
	seq    uint64
}

func lifeStreams() []string { return []string{"S", "T"} }

func pick[T any](l *lifetimes, from ...T) T { return from[l.rng.IntN(len(from))] }

// some is a setting of one of the values now and then, mostly nothing.
func (l *lifetimes) some(key string, values ...any) string {
	if l.rng.IntN(4) > 0 {
		return ""
	}
	b, err := json.Marshal(pick(l, values...))
	if err != nil {
		l.t.Fatal(err)
	}
	return fmt.Sprintf(",%q:%s", key, b)
}

func (l *lifetimes) begin() {
	l.queue, l.keeps = l.rng.IntN(2) == 0, l.rng.IntN(3) == 0
	for _, name := range []string{"C", "D", "E"} {
		how := `"ack_policy":"explicit"`
		if !l.queue {
			how = pick(l, how, how, `"ack_policy":"all"`, `"ack_policy":"none"`, `"ack_policy":"none","mem_storage":true`) +
				pick(l, ``, ``, `,"deliver_policy":"last"`, `,"deliver_policy":"new"`,
					`,"deliver_policy":"by_start_sequence","opt_start_seq":7`,
					`,"deliver_policy":"last_per_subject","filter_subject":">"`)
		}
		l.how[name] = how + pick(l, ``, ``, `,"max_deliver":1,"ack_wait":2000000000`, `,"max_deliver":2`,
			`,"max_deliver":3,"backoff":[100000000,1000000000]`)
	}
	l.call("STREAM.CREATE.S", l.stream("S"))
	l.call("CONSUMER.DURABLE.CREATE.S.C", l.consumer("S", "C"))
}

func (l *lifetimes) call(verb, body string) {
	l.calls[l.n.Send(jsapi.DefaultPrefix+"."+verb, "", body)] = verb + " " + body
}

func (l *lifetimes) stream(name string) string {
	own := strings.ToLower(name)
	subjects := strings.ReplaceAll(pick(l, `"%.>"`, `"%.a","%.b"`, `"%.a"`, `"%.*","x.>"`, `"s.>","t.>"`), "%", own)
	retention, limits := "limits", ""
	if l.queue {
		retention = "workqueue"
	}
	if !l.keeps {
		limits = l.some("max_msgs", 3, 9) + l.some("max_msgs_per_subject", 1, 2, 4) + l.some("max_bytes", 300, 900) +
			l.some("max_age", 1e9, 3e9, forEver)
	}
	return fmt.Sprintf(`{"name":%q,"subjects":[%s],"retention":%q,"storage":"file","num_replicas":1,`+
		`"allow_rollup_hdrs":true%s%s%s%s}`, name, subjects, retention, limits,
		l.some("discard", "new"), l.some("max_consumers", 1, 2), l.some("duplicate_window", 5e8, 1e9))
}

func (l *lifetimes) consumer(stream, name string) string {
	how := l.how[name]
	if !strings.Contains(how, "filter") {
		if f := pick(l, ``, ``, `"%.a"`, `"%.a","%.b"`, `"%.*"`, `"%.b","t.a"`); f != "" {
			how += `,"filter_subjects":[` + strings.ReplaceAll(f, "%", strings.ToLower(stream)) + `]`
		}
	}
	if !strings.Contains(how, "max_deliver") {
		how += l.some("ack_wait", 1e9, 2e9, 30e9)
	}
	return fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,%s%s%s%s%s}}`, stream, name, how,
		l.some("max_ack_pending", 1, 3, 10), l.some("inactive_threshold", 3e9, 30e9),
		l.some("headers_only", true), l.some("sample_freq", "50"))
}

func (l *lifetimes) step() {
	if l.rng.IntN(6) == 0 {
		l.mend()
	}
	switch p := l.rng.IntN(100); {
	case p < 60:
		l.use()
	case p < 65: // in one turn of the engine, so in one envelope
		goOn := l.n.Stall()
		for range 2 + l.rng.IntN(5) {
			l.use()
		}
		goOn()
	default:
		l.fault()
	}
}

func (l *lifetimes) use() {
	stream, consumer := pick(l, "S", "S", "T"), pick(l, "C", "C", "D", "E")
	switch p := l.rng.IntN(70); {
	case p < 25:
		l.publish()
	case p < 35:
		l.streamCall(stream)
	case p < 44:
		l.consumerCall(stream, consumer)
	case p < 60:
		l.next(stream, consumer, fmt.Sprintf(`{"batch":%d,"expires":%d%s%s%s}`, 1+l.rng.IntN(5), l.rng.IntN(3)*2e9,
			l.some("no_wait", true), l.some("max_bytes", 100, 1000), l.some("idle_heartbeat", 5e8)))
	default:
		l.ack()
	}
}

func (l *lifetimes) next(stream, consumer, body string) {
	l.n.Send(jsapi.DefaultPrefix+".CONSUMER.MSG.NEXT."+stream+"."+consumer, "", body)
}

func (l *lifetimes) publish() {
	var h []string
	for _, kv := range [][2]string{
		{"Nats-Msg-Id", fmt.Sprint(l.rng.IntN(50))},
		{"Nats-Msg-Id", fmt.Sprint(l.rng.IntN(50))},
		{"Nats-Expected-Last-Subject-Sequence", fmt.Sprint(l.rng.IntN(4))},
		{"Nats-Expected-Last-Sequence", fmt.Sprint(l.rng.IntN(20))},
		{"Holdfast-Ack", pick(l, "leader", "none")},
		{"Nats-Rollup", pick(l, "sub", "all")},
	} {
		if l.rng.IntN(16) == 0 && (kv[0] != "Nats-Rollup" || !l.keeps) {
			h = append(h, kv[0], kv[1])
		}
	}
	msg := Msg{Subject: pick(l, "s.a", "s.a", "s.b", "s.c", "t.a", "t.b"), Reply: l.n.NewInbox()}
	msg.Data = []byte("for " + msg.Reply)
	if h != nil {
		msg.Header = []byte(header(h...))
	}
	l.calls[msg.Reply] = string(msg.Data)
	if got := l.n.Hub.Client.Inject(msg); got > 1 {
		l.t.Fatalf("%s reached %d subscriptions: it is stored twice", msg.Subject, got)
	}
	wait()
}

func (l *lifetimes) streamCall(name string) {
	p := l.rng.IntN(20)
	if l.keeps {
		p = 5 + l.rng.IntN(15)
	}
	switch {
	case p < 2:
		l.call("STREAM.DELETE."+name, "")
	case p < 4:
		l.call("STREAM.PURGE."+name, pick(l, ``, `{"filter":"s.a"}`, `{"keep":2}`, `{"filter":"*.a","keep":1}`, `{"seq":9}`))
	case p < 5:
		l.call("STREAM.MSG.DELETE."+name, fmt.Sprintf(`{"seq":%d}`, 1+l.rng.IntN(40)))
	case p < 13:
		l.call("STREAM.CREATE."+name, l.stream(name))
	case p < 18:
		l.call("STREAM.UPDATE."+name, l.stream(name))
	default:
		l.call("STREAM.INFO."+name, `{"deleted_details":true,"subjects_filter":">"}`)
	}
}

func (l *lifetimes) consumerCall(stream, name string) {
	of := stream + "." + name
	switch p := l.rng.IntN(20); {
	case p < 4:
		l.call("CONSUMER.DELETE."+of, "")
	case p < 13:
		l.call("CONSUMER.DURABLE.CREATE."+of, l.consumer(stream, name))
	case p < 15: // an ephemeral one
		l.call("CONSUMER.CREATE."+stream,
			strings.Replace(l.consumer(stream, name), fmt.Sprintf(`"durable_name":%q,`, name), "", 1))
	case p < 17:
		until := time.Now().Add(time.Duration(l.rng.IntN(5)-1) * time.Second).UTC().Format(time.RFC3339Nano)
		l.call("CONSUMER.PAUSE."+of, fmt.Sprintf(`{"pause_until":%q}`, until))
	case p < 18:
		l.call("CONSUMER.LIST."+stream, "")
	default:
		l.call("CONSUMER.INFO."+of, "")
	}
}

// delivered is all that was delivered so far, by any of the streams.
func (l *lifetimes) delivered() []sent {
	link := l.n.Hub.Leaf
	link.Mu.Lock()
	defer link.Mu.Unlock()
	var out []sent
	for i := range link.Messages {
		if link.Messages[i].Subject != "" {
			out = append(out, link.Messages[i])
		}
	}
	return out
}

// ack answers a delivery: mostly one of the last, or any of those before, whose stream or
// consumer may be gone.
func (l *lifetimes) ack() {
	all := l.delivered()
	if len(all) == 0 {
		return
	}
	if l.rng.IntN(3) > 0 {
		all = all[max(0, len(all)-5):]
	}
	reply, answer := pick(l, all...).Reply, pick(l, "+ACK", "+ACK", "+NXT 2", "+TERM", "-NAK", `-NAK {"delay":5e8}`, "+WPI")
	if tok, ok := jsapi.ParseAckReply(reply); ok && answer[0] == '+' && answer != "+WPI" {
		l.settled[position{tok.Stream, tok.StreamSeq}] = true
	}
	l.n.Send(reply, "", answer)
}

func (l *lifetimes) fault() {
	n, waits := l.n, l.n.Term.Pending()
	switch p := l.rng.IntN(35); {
	case p < 17:
		for range min(waits, 1+p%5) {
			n.Term.Commit()
		}
	case p < 19:
		if waits > 0 {
			n.Term.Reject(pick(l, record.ErrRefused, record.ErrStalePlan))
		}
	case p < 22:
		if waits > 0 {
			n.Term.Durable(l.rng.IntN(waits))
		}
	case p < 28:
		pass(time.Duration(l.rng.IntN(1500)) * time.Millisecond)
	case p < 29:
		n.Term.Set(func() { n.Term.Lease = false })
	case p < 30:
		n.Hub.Leaf.FailDeliveries(pick(l, link.ErrOverflow, link.ErrDown))
	case p < 31:
		n.Hub.Client.FailFlush(errors.New("the hub is gone"))
	case p < 32:
		n.Meta.Set(func() { n.Meta.Fail = func([]record.MetaWrite) error { return record.ErrUnknownOutcome } })
	case p < 33:
		l.hangUp()
	default:
		l.failover()
	}
}

// hangUp ends the client that got the last delivery.
func (l *lifetimes) hangUp() {
	all, link := l.delivered(), l.n.Hub.Leaf
	if len(all) == 0 {
		return
	}
	link.SetSubscribed(all[len(all)-1].To, false)
}

// mend ends the faults that last.
func (l *lifetimes) mend() {
	n := l.n
	n.Term.Set(func() { n.Term.Lease = true })
	n.Hub.Leaf.FailDeliveries(nil)
	n.Hub.Client.FailFlush(nil)
	n.Meta.Set(func() { n.Meta.Fail = nil })
}

// failover ends the term. Of what it had in flight the first ones are in the next leader's log.
func (l *lifetimes) failover() {
	n, old := l.n, l.n.Term
	if old.Pending() > 0 && l.rng.IntN(3) == 0 {
		old.Lose()
	}
	var flight []*record.Proposal
	for p := old.Take(); p != nil; p = old.Take() {
		flight = append(flight, p)
	}
	n.EndTerm()
	for _, p := range flight[:l.rng.IntN(len(flight)+1)] {
		if err := n.Group.Apply(p.Entry, old.Number()); err != nil && !errors.Is(err, record.ErrStalePlan) {
			l.t.Fatal(err)
		}
	}
	n.Lead().Hold()
}

// calm ends the faults, and waits for all that is under way.
func (l *lifetimes) calm() {
	l.t.Helper()
	l.mend()
	l.n.Term.Release()
	for _, name := range lifeStreams() {
		l.call("STREAM.INFO."+name, "") // a stream that nobody touches may not know yet what is due
	}
	pass(20 * time.Second)
	if e := l.n.Engine(); e == nil || e.Planner.Err() != nil {
		l.t.Fatalf("the engine has ended: %+v", e)
	}
}

// judge looks at what publishers were told.
func (l *lifetimes) judge() {
	l.t.Helper()
	reached := map[string]bool{}
	for _, d := range l.delivered() {
		reached[d.Body] = true
	}
	for inbox, body := range l.calls {
		got := l.n.Hub.Leaf.To(inbox)
		if !strings.HasPrefix(body, "for ") || len(got) == 0 {
			continue
		}
		var ack struct {
			Stream    string
			Seq       uint64
			Duplicate bool
			Error     *jsapi.Error
		}
		if err := json.Unmarshal([]byte(got[0].Body), &ack); err != nil {
			l.t.Fatal(err)
		}
		switch {
		case ack.Error != nil:
			if strings.Contains(ack.Error.Description, publish.TextNotStored) && reached[body] {
				l.t.Errorf("%q was said not to be stored, and was delivered", body)
			}
		case !l.keeps, ack.Duplicate, got[0].Header != "", l.queue && l.settled[position{ack.Stream, ack.Seq}]:
		default:
			m := ask[jsapi.MsgGetResponse](l.n, "STREAM.MSG.GET."+ack.Stream, fmt.Sprintf(`{"seq":%d}`, ack.Seq))
			if m.Error != nil || string(m.Message.Data) != body {
				l.t.Errorf("%q was stored as %d of %s, where now is %+v", body, ack.Seq, ack.Stream, m)
			}
		}
	}
}

// shown is what the leader says of a stream and its consumers, but for what only it can know.
func (l *lifetimes) shown(name string) map[string]any {
	l.t.Helper()
	info := ask[jsapi.StreamInfoResponse](l.n, "STREAM.INFO."+name, `{"deleted_details":true,"subjects_filter":">"}`)
	if info.Error != nil {
		return nil
	}
	out := map[string]any{"the stream": info.State}
	for _, c := range l.consumers(name) {
		if c.Config.MemoryStorage && c.Config.AckPolicy == jsapi.AckNone {
			continue // its cursor is in the leader's memory
		}
		c.TimeStamp, c.NumWaiting = time.Time{}, 0
		out[c.Name] = c
	}
	return out
}

func (l *lifetimes) consumers(stream string) []*jsapi.ConsumerInfo {
	l.t.Helper()
	return ask[jsapi.ConsumerListResponse](l.n, "CONSUMER.LIST."+stream, nil).Consumers
}

// compare asks this leader and the next one.
func (l *lifetimes) compare() {
	l.t.Helper()
	before := map[string]map[string]any{}
	for _, name := range lifeStreams() {
		before[name] = l.shown(name)
	}
	l.n.EndTerm()
	l.n.Lead()
	for _, name := range lifeStreams() {
		if diff := cmp.Diff(before[name], l.shown(name)); diff != "" {
			l.t.Errorf("stream %s under the next leader (-before +after):\n%s", name, diff)
		}
	}
}

// drain has each consumer deliver what it has.
func (l *lifetimes) drain() {
	l.t.Helper()
	for _, stream := range lifeStreams() {
		for _, c := range l.consumers(stream) {
			l.empty(stream, c.Name)
		}
	}
}

func (l *lifetimes) empty(stream, name string) {
	l.t.Helper()
	seen := len(l.delivered())
	for range 100 {
		in := ask[jsapi.ConsumerResponse](l.n, "CONSUMER.INFO."+stream+"."+name, nil)
		if in.Error != nil || (in.NumPending == 0 && in.NumAckPending == 0) {
			return // it is empty, or was not used for too long
		}
		l.next(stream, name, `{"batch":100,"expires":900000000}`)
		pass(time.Second)
		all := l.delivered()
		for _, d := range all[seen:] {
			l.n.Ack(d.Reply, "+ACK")
		}
		seen = len(all)
	}
	info, err := json.Marshal(l.shown(stream)[name])
	l.t.Errorf("consumer %s of %s does not deliver what it has: %s, %v", name, stream, info, err)
}

// end deletes all, and looks for what is left of it.
func (l *lifetimes) end() {
	l.t.Helper()
	n := l.n
	for _, name := range lifeStreams() {
		ask[jsapi.SuccessResponse](n, "STREAM.DELETE."+name, nil)
	}
	pass(3 * time.Second)
	for what, rows := range n.Group.Census(l.t) {
		if rows != 0 && what != "applied" && what != "due" {
			l.t.Errorf("%d rows of kind %q are left", rows, what)
		}
	}
	n.CreateStream(m{"retention": "workqueue"})
	n.CreateConsumer("C", nil)
	n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
	wantSeqs(l.t, n, n.Pull("C", `{"batch":1,"expires":3000000000}`), 1)
	pass(10 * time.Second)
	e := n.Engine()
	if held := e.Planner.Held(); held != 0 {
		l.t.Errorf("%d bytes are held for nothing", held)
	}
	streams, names := len(streamsOf(e, "streams")), len(streamsOf(e, "byName"))
	committed := ingresstest.Field[*consumer.Scheduler](e, "consumers").Committed()
	// The timers are those of the scan of due rows, of the consumer, and of the stream's.
	if streams != 1 || names != 1 || !committed || e.Timers.Len() > 3 {
		l.t.Errorf("%d streams, %d names and %d timers are kept; all committed: %v",
			streams, names, e.Timers.Len(), committed)
	}
	for inbox, what := range l.calls {
		if got := n.Hub.Leaf.To(inbox); len(got) > 1 {
			l.t.Errorf("%d answers to %q: %+v", len(got), what, got)
		}
	}
}
