package scenarios_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// backlog is a stream S whose messages are not in memory, and a model of it.
type backlog struct {
	*node
	*readProbe
	subjects []string // by sequence; "" if there is no such message
}

// backlogSize is more than a read on the engine's goroutine may pass.
const backlogSize = 6000

func withBacklog(t *testing.T, size int, subject func(i int) string, f func(t *testing.T, b *backlog)) {
	t.Helper()
	inWorld(t, Config{Plan: plan.Config{TailBytes: 4 << 10}}, func(t *testing.T, n *node) {
		b := &backlog{node: n, readProbe: new(readProbe), subjects: []string{""}}
		ingresstest.ReadProbes.Store(n.Group.Store, b.readProbe)
		defer ingresstest.ReadProbes.Delete(n.Group.Store)
		n.CreateStream(m{"allow_rollup_hdrs": true})
		for i := range size {
			b.add(subject(i))
		}
		wait()
		b.Snapshot.Store(0) // the publishes may have loaded a filter of the subjects
		f(t, b)
		if rows := b.Direct.Load(); rows > 0 {
			t.Errorf("the engine scanned %d rows without a limit", rows)
		}
	})
}

func (b *backlog) add(subject string) {
	b.Hub.Client.Inject(Msg{Subject: subject})
	b.subjects = append(b.subjects, subject)
}

func (b *backlog) matches(filters ...string) (seqs []uint64) {
	for seq, subject := range b.subjects {
		if subject != "" && slices.ContainsFunc(filters, func(f string) bool { return jsapi.SubjectMatches(f, subject) }) {
			seqs = append(seqs, uint64(seq))
		}
	}
	return seqs
}

// lasts returns those of the sequences that are the last of their subject.
func (b *backlog) lasts(seqs []uint64) []uint64 {
	last := make(map[string]uint64)
	for _, seq := range seqs {
		last[b.subjects[seq]] = seq
	}
	return slices.DeleteFunc(slices.Clone(seqs), func(seq uint64) bool { return last[b.subjects[seq]] != seq })
}

func (b *backlog) remove(seq uint64) {
	must[jsapi.SuccessResponse](b.node, "STREAM.MSG.DELETE.S", m{"seq": seq})
	b.subjects[seq] = ""
}

// purge sends the request and expects these sequences to go.
func (b *backlog) purge(req m, seqs []uint64) {
	b.T.Helper()
	if got := must[jsapi.PurgeResponse](b.node, "STREAM.PURGE.S", req).Purged; got != uint64(len(seqs)) {
		b.T.Fatalf("purge %v removed %d messages, want %d", req, got, len(seqs))
	}
	for _, seq := range seqs {
		b.subjects[seq] = ""
	}
	left := b.matches(">")
	if st := b.StreamState(); st.Msgs != uint64(len(left)) || st.NumSubjects != len(b.lasts(left)) || st.FirstSeq != left[0] {
		b.T.Fatalf("after purge %v: %+v, want %d messages from %d", req, st, len(left), left[0])
	}
}

// wantPending checks a consumer's count and its next deliveries, and returns what is left after them.
func (b *backlog) wantPending(name string, seqs []uint64) []uint64 {
	b.T.Helper()
	if got := b.ConsumerInfo(name).NumPending; got != uint64(len(seqs)) {
		b.T.Fatalf("%s: %d pending, want %d", name, got, len(seqs))
	}
	want := seqs[:min(len(seqs), 20)]
	if got := b.Seqs(b.Deliveries(b.Pull(name, `{"batch":20,"no_wait":true}`))); !slices.Equal(got, want) {
		b.T.Fatalf("%s: delivered %v, want %v", name, got, want)
	}
	return seqs[len(want):]
}

func (b *backlog) wantGet(req m, seq uint64) {
	b.T.Helper()
	if got := must[jsapi.MsgGetResponse](b.node, "STREAM.MSG.GET.S", req).Message.Sequence; got != seq {
		b.T.Fatalf("get %v returned %d, want %d", req, got, seq)
	}
}

func uniqueSubject(i int) string { return fmt.Sprintf("s.%d.job", i) }

func TestWildcardsCostWhatTheyMatch(t *testing.T) {
	t.Parallel()
	for name, subject := range map[string]func(int) string{
		"few subjects":           func(i int) string { return fmt.Sprintf("s.%d.job", i%10) },
		"unique in a last token": func(i int) string { return fmt.Sprintf("s.%d.%d", i%2, i) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withBacklog(t, backlogSize, subject, func(t *testing.T, b *backlog) {
				for i := range 5 {
					b.add(fmt.Sprintf("s.%d.rare", i))
				}
				rare := b.matches("s.*.rare")
				for i, op := range []func(){
					func() { b.CreateConsumer("C", m{"filter_subject": "s.*.rare"}); b.wantPending("C", rare) },
					func() { b.wantGet(m{"next_by_subj": "s.*.rare"}, rare[0]) },
					func() { b.purge(m{"filter": "s.*.rare", "keep": 1}, rare[:4]) },
				} {
					b.Limited.Store(0)
					op()
					if rows := b.Limited.Load() + b.Snapshot.Load(); rows > backlogSize/3 {
						t.Errorf("operation %d read %d rows for 5 matches", i, rows)
					}
				}
			})
		})
	}
}

func TestRareMatchesAmongUniqueSubjectsAreSearchedOnce(t *testing.T) {
	t.Parallel()
	withBacklog(t, backlogSize, uniqueSubject, func(t *testing.T, b *backlog) {
		for i := range 6 {
			b.add(fmt.Sprintf("s.%d.rare", i))
			b.add("s.other.job")
			if i == 3 {
				b.remove(b.matches("s.*.rare")[1])
			}
			name := fmt.Sprint("C", i)
			b.CreateConsumer(name, m{"filter_subject": "s.*.rare"})
			b.wantPending(name, b.matches("s.*.rare"))
		}
		b.purge(m{"filter": "s.*.rare"}, b.matches("s.*.rare"))
		if rows := b.Snapshot.Load(); rows > 2*backlogSize {
			t.Errorf("%d rows of %d subjects were read", rows, backlogSize)
		}
	})
}

func TestQueriesOfALargeStreamMatchAModel(t *testing.T) {
	t.Parallel()
	for _, width := range []int{7, backlogSize * 2} {
		t.Run(fmt.Sprint(width, " subjects"), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(1, uint64(width)))
			subject := func(int) string {
				kind := []string{"a", "b", "b", "b"}[rng.IntN(4)]
				if rng.IntN(700) == 0 {
					kind = "rare"
				}
				return fmt.Sprintf("s.%d.%s", rng.IntN(width), kind)
			}
			withBacklog(t, backlogSize*3/2, subject, func(t *testing.T, b *backlog) {
				b.checkQueries(t)
				b.checkConsumers()
				if width > backlogSize && b.Snapshot.Load() == 0 {
					t.Error("no read used a snapshot")
				}
			})
		})
	}
}

func (b *backlog) checkQueries(t *testing.T) {
	t.Helper()
	rare, all := b.matches("s.*.rare"), b.lasts(b.matches(">"))
	b.wantGet(m{"last_by_subj": "s.*.rare"}, rare[len(rare)-1])
	for i, seq := range rare[1:] {
		b.wantGet(m{"next_by_subj": "s.*.rare", "seq": rare[i] + 1}, seq)
	}
	for _, offset := range []int{0, len(all) * 3 / 4} {
		got := must[jsapi.StreamInfoResponse](b.node, "STREAM.INFO.S", m{"subjects_filter": ">", "offset": offset})
		if got.Total != len(all) || len(got.State.Subjects) != len(all)-offset {
			t.Fatalf("%d of %d subjects from %d, want %d in all", len(got.State.Subjects), got.Total, offset, len(all))
		}
	}
}

// checkConsumers follows consumers of every kind through deletions, purges and a change of leader.
func (b *backlog) checkConsumers() {
	rare, middle := b.matches("s.*.rare"), uint64(len(b.subjects)/2)
	pending := make(map[string][]uint64)
	create := func(name string, cfg m, seqs []uint64) {
		cfg["ack_policy"] = "none"
		b.CreateConsumer(name, cfg)
		pending[name] = seqs
	}
	create("all", m{}, b.matches(">"))
	create("rare", m{"filter_subject": "s.*.rare"}, rare)
	create("two", m{"filter_subjects": []string{"s.*.rare", "s.3.*"}}, b.matches("s.*.rare", "s.3.*"))
	create("last", m{"filter_subject": "s.*.rare", "deliver_policy": "last"}, rare[len(rare)-1:])
	create("lasts", m{"filter_subject": "s.>", "deliver_policy": "last_per_subject"}, b.lasts(b.matches(">")))
	create("middle", m{"filter_subject": "s.*.a", "deliver_policy": "by_start_sequence", "opt_start_seq": middle},
		slices.DeleteFunc(b.matches("s.*.a"), func(seq uint64) bool { return seq < middle }))
	check := func() {
		for name, seqs := range pending {
			pending[name] = b.wantPending(name, slices.DeleteFunc(slices.Clone(seqs), func(seq uint64) bool { return b.subjects[seq] == "" }))
		}
	}
	check()
	before := func(seqs []uint64, keep int) []uint64 { return seqs[:len(seqs)-keep] }
	b.purge(m{"filter": "s.*.rare", "keep": 2}, before(rare, 2))
	b.purge(m{"filter": "s.*.b"}, b.matches("s.*.b"))
	check()
	b.EndTerm()
	b.Lead()
	check()
	b.purge(m{"keep": 100}, before(b.matches(">"), 100))
	check()
}

func TestCountFollowsChangesDuringALongRead(t *testing.T) {
	t.Parallel()
	withBacklog(t, backlogSize, uniqueSubject, func(t *testing.T, b *backlog) {
		gate := make(chan struct{})
		b.Gate.Store(&gate)
		create := func(name string) string {
			return b.Send("$JS.API.CONSUMER.CREATE.S."+name, "",
				`{"stream_name":"S","config":{"durable_name":"`+name+`","ack_policy":"none","filter_subject":"s.*.job"}}`)
		}
		created := create("C")
		pull, info := b.Pull("C", `{"batch":1}`), b.Send("$JS.API.CONSUMER.INFO.S.C", "", "")
		b.add("s.new.job")
		b.remove(1)
		b.remove(2)
		for _, inbox := range []string{created, pull, info} {
			b.WantNoReply(inbox, "the count has not ended")
		}
		close(gate)
		wait()
		if body := b.Reply(info).Body; !strings.Contains(body, fmt.Sprintf(`"num_pending":%d`, backlogSize-1)) {
			t.Fatal(body)
		}
		if r, _ := jsapi.ParseAckReply(b.Reply(pull).Reply); r.StreamSeq != 3 || r.Pending != backlogSize-2 {
			t.Fatalf("delivered %+v", r)
		}

		// Reads past the limit are rejected, and those that wait outlast the term.
		never := make(chan struct{})
		b.Gate.Store(&never)
		waiting := []string{
			b.Send("$JS.API.STREAM.PURGE.S", "", `{"filter":"s.*.none"}`),
			b.Send("$JS.API.STREAM.INFO.S", "", `{"subjects_filter":">"}`),
		}
		create("D")
		for range plan.MaxQueuedReads {
			waiting = append(waiting, b.Send("$JS.API.CONSUMER.INFO.S.D", "", ""))
		}
		b.WantError(b.Send("$JS.API.STREAM.MSG.GET.S", "", `{"last_by_subj":"s.*.none"}`),
			jsapi.CodeStreamTooManyRequests, "long reads")
		b.EndTerm()
		b.WantError(waiting[0], jsapi.CodeClusterNotAvail, "")
		b.Gate.Store(nil)
		b.Lead()
		pass(time.Second)
		for _, inbox := range waiting {
			b.Reply(inbox)
		}
	})
}

func TestOlderMessageReplacesADeletedLastOne(t *testing.T) {
	t.Parallel()
	withBacklog(t, 3000, func(i int) string { return fmt.Sprintf("s.%d", min(i, 30)) }, func(_ *testing.T, b *backlog) {
		b.add("s.late")
		b.CreateConsumer("C", m{"filter_subject": "s.>", "deliver_policy": "last_per_subject"})
		b.wantPending("C", b.lasts(b.matches(">")))
		b.Deliveries(b.Pull("C", `{"batch":10}`))
		b.Pull("C", `{"batch":1,"max_bytes":1}`) // finds the next message and cannot take it
		b.remove(3000)
		b.wantPending("C", []uint64{2999, 3001})
	})
}

func TestLargeRollupGoesInStepsAndIsAcknowledgedAfterThem(t *testing.T) {
	t.Parallel()
	const rollup = "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n"
	withBacklog(t, backlogSize, func(i int) string { return fmt.Sprint("s.", i%2) }, func(t *testing.T, b *backlog) {
		b.Term.Hold()
		inbox := b.Publish("s.1", rollup, "")
		b.Term.Reject(record.ErrStalePlan)
		b.Term.Commit()
		b.WantNoReply(inbox, "messages of the subject are left")
		b.Term.Release()
		b.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, backlogSize+1))
		if got := b.StreamState().Msgs; got != backlogSize/2+1 {
			t.Fatalf("%d messages", got)
		}

		// The next leader finishes one that was interrupted.
		b.Term.Hold()
		inbox = b.Publish("s.0", rollup, "")
		b.Term.Commit()
		b.EndTerm()
		b.WantAck(inbox, fmt.Sprintf(`{"stream":"S","seq":%d}`, backlogSize+2))
		b.Lead()
		if got := b.StreamState().Msgs; got != 2 {
			t.Fatalf("%d messages", got)
		}
	})
}

func TestPublishDoesNotApplyLoweredLimitsAtOnce(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{`"max_msgs":10`, `"max_bytes":330`, `"max_msgs_per_subject":10`} {
		withBacklog(t, 3000, func(int) string { return "s.a" }, func(t *testing.T, b *backlog) {
			b.Term.Hold()
			b.Send("$JS.API.STREAM.UPDATE.S", "", `{"name":"S","subjects":["s.>"],"allow_rollup_hdrs":true,`+limit+`}`)
			b.Publish("s.a", "", "")
			b.Term.Commit()
			b.Term.Commit()
			if got := b.StreamState().Msgs; got < 1900 {
				t.Errorf("%s: %d messages after one step and a publish", limit, got)
			}
			b.Term.Release()
			if got := b.StreamState().Msgs; got != 10 {
				t.Errorf("%s: %d messages in the end", limit, got)
			}
		})
	}
}

func TestSubjectLimitDoesNotPassDeletedRowsAgain(t *testing.T) {
	t.Parallel()
	const size, subjects = 3000, 3
	withBacklog(t, size, func(i int) string { return fmt.Sprint("s.", i%subjects) }, func(t *testing.T, b *backlog) {
		must[jsapi.StreamUpdateResponse](b.node, "STREAM.UPDATE.S",
			m{"name": "S", "subjects": []string{"s.>"}, "allow_rollup_hdrs": true, "max_msgs_per_subject": 100})
		for range 200 {
			b.add("s.2")
		}
		wait()
		if got, passed := b.StreamState().Msgs, b.Passed.Load(); got != subjects*100 || passed > 2*subjects*size {
			t.Errorf("%d messages are left, %d sequences were passed", got, passed)
		}
	})
}
