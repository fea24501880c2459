package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const createS = `{"name":"S","subjects":["s.>"],"retention":"limits","storage":"file","num_replicas":1,` +
	`"max_msgs":-1,"max_bytes":-1,"max_msgs_per_subject":-1,"max_msg_size":-1,"max_consumers":-1}`

func phase(n *node) record.StreamPhase {
	row, _ := n.Directory().Row("A", "S")
	return row.Phase
}

func TestCreateIsAnsweredWhenItIsLive(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.Term.Hold()
		inbox := n.Send("$JS.API.STREAM.CREATE.S", "", createS)
		n.WantNoReply(inbox, "it is not stored")
		if got := phase(n); got != record.StreamCreating {
			t.Fatalf("phase %q, want creating", got)
		}
		if got := n.Hub.Client.Subjects(); len(got) != 0 {
			t.Fatalf("subscribed %v before it is stored", got)
		}
		other := n.Send("$JS.API.STREAM.INFO.S", "", "")
		n.WantError(other, jsapi.CodeStreamNotFound, "")
		flushed := n.Hub.Client.Flushed()
		n.Term.Release()
		wait()
		if body := n.Reply(inbox).Body; !strings.Contains(body, `"did_create":true`) {
			t.Fatalf("answer %s", body)
		}
		if n.Hub.Client.Flushed() != flushed+1 || !slices.Equal(n.Hub.Client.Subjects(), []string{"s.>"}) {
			t.Fatalf("%d flushes, subscribed %v", n.Hub.Client.Flushed()-flushed, n.Hub.Client.Subjects())
		}
		if got := phase(n); got != record.StreamLive {
			t.Fatalf("phase %q, want live", got)
		}
	})
}

// TestCreateGoesOnUnderTheNextLeader stops the first leader at every step.
func TestCreateGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(n *node){
		"reserved": func(n *node) { n.Term.Hold() },
		"stored, not subscribed": func(n *node) {
			n.Hub.Client.FailFlush(errors.New("down"))
		},
		"subscribed, not live": func(n *node) {
			n.Meta.Set(func() {
				n.Meta.Fail = func(w []record.MetaWrite) error {
					for i := range w {
						if strings.Contains(string(w[i].Value), `"live"`) {
							return errors.New("no leader")
						}
					}
					return nil
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				stop(n)
				inbox := n.Send("$JS.API.STREAM.CREATE.S", "", createS)
				n.WantNoReply(inbox, "it can not be finished")
				if got := phase(n); got != record.StreamCreating {
					t.Fatalf("phase %q, want creating", got)
				}
				n.EndTerm()
				n.WantNoReply(inbox, "the next leader finishes it")
				n.Meta.Set(func() { n.Meta.Fail = nil })
				b := n.addNode("n2", Config{})
				b.Lead()
				if body := b.Reply(inbox).Body; !strings.Contains(body, `"did_create":true`) {
					t.Fatalf("answer %s", body)
				}
				n.WantNoReply(inbox, "another node answered")
				b.WantAck(b.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
			})
		})
	}
}

// TestCreateStepIsTriedAgain: by the same leader, after a while.
func TestCreateStepIsTriedAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.Hub.Client.FailFlush(errors.New("down"))
		inbox := n.Send("$JS.API.STREAM.CREATE.S", "", createS)
		pass(3 * retryStep)
		n.WantNoReply(inbox, "the subscriptions are not at the server")
		n.Hub.Client.FailFlush(nil)
		pass(2 * retryStep)
		n.Reply(inbox)
		pass(time.Minute)
		n.Reply(inbox)
	})
}

func TestCreateAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.Term.Hold()
		first := n.Send("$JS.API.STREAM.CREATE.S", "", createS)
		same := n.Send("$JS.API.STREAM.CREATE.S", "", createS)
		differs := n.Send("$JS.API.STREAM.CREATE.S", "", strings.Replace(createS, `"max_msgs":-1`, `"max_msgs":7`, 1))
		pass(time.Second)
		n.WantNoReply(same, "the outcome of the first is not known")
		n.WantNoReply(differs, "the outcome of the first is not known")
		n.Term.Release()
		pass(time.Second)
		for _, inbox := range []string{first, same} {
			if body := n.Reply(inbox).Body; !strings.Contains(body, `"did_create":true`) {
				t.Fatalf("answer %s", body)
			}
		}
		n.WantError(differs, jsapi.CodeStreamNameExist, "")
		n.WantError(n.Send("$JS.API.STREAM.CREATE.T", "", strings.ReplaceAll(createS, `"S"`, `"T"`)),
			jsapi.CodeStreamSubjectOverlap, "existing stream: S")
	})
}

// TestCreateAgainOnAnotherNode: the leader of group 0 waits for a name that another
// node brings to life, and answers from its replica: that node was never asked.
func TestCreateAgainOnAnotherNode(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.EndTerm()
		b := n.addNode("n2", Config{})
		b.Lead()
		b.Term.Hold()
		both := func(body string) string {
			inbox := n.NewInbox()
			for _, x := range []*node{n, b} {
				x.Hub.Client.Inject(Msg{Subject: "$JS.API.STREAM.CREATE.S", Reply: inbox, Data: []byte(body)})
			}
			wait()
			return inbox
		}
		first := both(createS)
		same := both(createS)
		differs := both(strings.Replace(createS, `"max_msgs":-1`, `"max_msgs":7`, 1))
		b.Term.Release()
		pass(time.Second)
		b.Reply(first)
		n.WantNoReply(first, "the group's leader answers")
		n.Reply(same)
		b.WantNoReply(same, "the leader of group 0 answers")
		n.WantError(differs, jsapi.CodeStreamNameExist, "")
		b.WantNoReply(differs, "the leader of group 0 answers")
	})
}

func TestUpdateOfSubjects(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		up := n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, `"s.>"`, `"s.a","new"`, 1))
		n.WantNoReply(up, "it is in flight")
		if got := n.StreamState(); got.Msgs != 0 {
			t.Fatal("unreachable")
		}
		cfg := must[jsapi.StreamInfoResponse](n, "STREAM.INFO.S", nil).Config
		if !slices.Equal(cfg.Subjects, []string{"s.>"}) {
			t.Fatalf("shows %v before it is applied", cfg.Subjects)
		}
		meanwhile := n.Publish("s.a", "", "meanwhile") // reaches one subscription
		row, _ := n.Directory().Row("A", "S")
		if diff := cmp.Diff([]string{"s.>", "s.a", "new"}, row.Subjects); diff != "" || row.Request == nil {
			t.Fatalf("the row must hold old and new subjects meanwhile (-want +got):\n%s", diff)
		}
		n.WantError(n.Send("$JS.API.STREAM.CREATE.T", "",
			strings.ReplaceAll(strings.ReplaceAll(createS, `"S"`, `"T"`), "s.>", "new")), jsapi.CodeStreamSubjectOverlap, "existing stream: S")
		n.Term.Release()
		wait()
		n.Reply(up)
		n.WantAck(meanwhile, `{"stream":"S","seq":1}`)
		row, _ = n.Directory().Row("A", "S")
		if diff := cmp.Diff([]string{"s.a", "new"}, row.Subjects); diff != "" || row.Request != nil {
			t.Fatalf("row (-want +got):\n%s", diff)
		}
		if diff := cmp.Diff([]string{"new", "s.a"}, n.Hub.Client.Subjects()); diff != "" {
			t.Fatalf("subscribed (-want +got):\n%s", diff)
		}
		n.WantAck(n.Publish("new", "", "x"), `{"stream":"S","seq":2}`)
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":3}`)
		n.WantError(n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, `"num_replicas":1`, `"num_replicas":3`, 1)),
			jsapi.CodeStreamReplicasNotSupported, "")
	})
}

// TestUpdateGoesOnUnderTheNextLeader: the row and the stream agree in the end.
func TestUpdateGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	for _, stored := range []bool{false, true} {
		t.Run(fmt.Sprintf("stored=%v", stored), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.Term.Hold()
				up := n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, `"s.>"`, `"new"`, 1))
				if stored {
					n.Meta.Set(func() {
						n.Meta.Fail = func([]record.MetaWrite) error { return errors.New("no leader") }
					})
					n.Term.Release()
				}
				n.EndTerm()
				n.WantNoReply(up, "the next leader finishes it")
				n.Meta.Set(func() { n.Meta.Fail = nil })
				b := n.addNode("n2", Config{})
				b.Lead()
				b.Reply(up)
				row, _ := b.Directory().Row("A", "S")
				cfg := must[jsapi.StreamInfoResponse](b, "STREAM.INFO.S", nil).Config
				if !slices.Equal(row.Subjects, []string{"new"}) || !slices.Equal(cfg.Subjects, row.Subjects) || row.Request != nil {
					t.Fatalf("row %v, configuration %v, want new in both", row.Subjects, cfg.Subjects)
				}
				b.WantAck(b.Publish("new", "", "x"), `{"stream":"S","seq":1}`)
			})
		})
	}
}

func TestUpdateSurvivesARebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		up := n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, `"max_msgs":-1`, `"max_msgs":3`, 1))
		n.Term.Reject(record.ErrRefused)
		n.WantNoReply(up, "it was refused")
		n.Term.Release()
		wait()
		n.Reply(up)
		n.fill(5)
		for range 2 {
			if st := n.StreamState(); st.Msgs != 3 {
				t.Fatalf("%d messages, want max_msgs 3", st.Msgs)
			}
			n.EndTerm()
			n.Lead()
		}
	})
}

// TestLoweredLimitsInSteps: one step with the update, the rest behind it, and by
// the next leader if need be.
func TestLoweredLimitsInSteps(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]string{
		"max_msgs": `"max_msgs":10`, "max_bytes": `"max_bytes":350`, "per subject": `"max_msgs_per_subject":10`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				for range 3*maintenance.LimitStep + 10 {
					n.Hub.Client.Inject(Msg{Subject: "s.a", Data: []byte("x")})
				}
				wait()
				field, _, _ := strings.Cut(change, ":")
				n.Term.Hold()
				up := n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, field+":-1", change, 1))
				n.Term.Commit()
				wait()
				n.Reply(up)
				if st := n.StreamState(); st.Msgs != 2*maintenance.LimitStep+10 {
					t.Fatalf("%d messages after the first step, want %d", st.Msgs, 2*maintenance.LimitStep+10)
				}
				n.EndTerm()
				n.Lead()
				pass(time.Second)
				if st := n.StreamState(); st.Msgs < 9 || st.Msgs > 10 {
					t.Fatalf("%d messages under the next leader, want 10", st.Msgs)
				}
				left := 0
				if err := n.Group.Store.Sweeps(func(record.SweepRow) bool {
					left++
					return true
				}); err != nil || left != 0 {
					t.Fatalf("%d sweeps left, %v", left, err)
				}
			})
		})
	}
}

func TestDelete(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.fill(3)
		n.Pull("C", pullMany(3))
		pull := n.Pull("C", pullOne)
		n.Term.Hold()
		gone := n.Send("$JS.API.STREAM.DELETE.S", "", "")
		n.WantNoReply(gone, "it is in flight")
		if got := n.Hub.Client.Subjects(); len(got) != 0 {
			t.Fatalf("still subscribed %v", got)
		}
		if got := n.Reply(pull); !strings.HasPrefix(got.Header, "NATS/1.0 409 Consumer Deleted") {
			t.Fatalf("the waiting pull got %q", got.Header)
		}
		n.Term.Reject(record.ErrRefused)
		n.WantNoReply(gone, "it was refused")
		n.Term.Release()
		wait()
		if body := n.Reply(gone).Body; !strings.Contains(body, `"success":true`) {
			t.Fatalf("answer %s", body)
		}
		if _, v := n.Directory().Row("A", "S"); v != 0 {
			t.Fatal("the row is left")
		}
		n.CreateStream(nil)
		if st := n.StreamState(); st.Msgs != 0 || st.Consumers != 0 {
			t.Fatalf("a new stream of the name has %+v", st)
		}
	})
}

func TestDeleteGoesOnUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	for _, stored := range []bool{false, true} {
		t.Run(fmt.Sprintf("removed=%v", stored), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.fill(3)
				n.Term.Hold()
				gone := n.Send("$JS.API.STREAM.DELETE.S", "", "")
				if got := phase(n); got != record.StreamDeleting {
					t.Fatalf("phase %q, want deleting", got)
				}
				if stored {
					n.Meta.Set(func() {
						n.Meta.Fail = func([]record.MetaWrite) error { return errors.New("no leader") }
					})
					n.Term.Release()
				}
				n.EndTerm()
				n.WantNoReply(gone, "the next leader finishes it")
				n.Meta.Set(func() { n.Meta.Fail = nil })
				b := n.addNode("n2", Config{})
				b.Lead()
				if body := b.Reply(gone).Body; !strings.Contains(body, `"success":true`) {
					t.Fatalf("answer %s", body)
				}
				if _, err := n.Group.Store.Stream(1); !errors.Is(err, record.ErrNotFound) {
					t.Fatalf("the group still holds the stream: %v", err)
				}
				if _, v := b.Directory().Row("A", "S"); v != 0 {
					t.Fatal("the row is left")
				}
			})
		})
	}
}

// TestPublishToAStreamBeingDeleted gets an answer.
func TestPublishToAStreamBeingDeleted(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		inTransit := n.Hub.Client.Handler("s.>")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		inbox := n.NewInbox()
		inTransit(&Msg{Subject: "s.a", Reply: inbox})
		wait()
		n.WantError(inbox, jsapi.CodeStreamNotFound, "")
	})
}

// TestWhoAnswers: exactly one of two nodes, by the phase of the row and by who leads.
func TestWhoAnswers(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, call  string
		meta, group string // who leads
		phase       record.StreamPhase
		want        string // who answers
		code        jsapi.ErrCode
	}{
		{"absent", "STREAM.INFO.S", "n1", "n2", "", "n1", jsapi.CodeStreamNotFound},
		{"absent", "STREAM.INFO.S", "n2", "n1", "", "n2", jsapi.CodeStreamNotFound},
		{"creating", "STREAM.INFO.S", "n1", "n2", record.StreamCreating, "n1", jsapi.CodeStreamNotFound},
		{"deleting", "STREAM.PURGE.S", "n1", "n2", record.StreamDeleting, "n1", jsapi.CodeStreamNotFound},
		{"live", "STREAM.INFO.S", "n1", "n2", record.StreamLive, "n2", 0},
		{"live", "STREAM.INFO.S", "n2", "n1", record.StreamLive, "n1", 0},
		{"live", "CONSUMER.INFO.S.none", "n1", "n2", record.StreamLive, "n2", jsapi.CodeConsumerNotFound},
		{"of no stream", "STREAM.NAMES", "n1", "n2", record.StreamLive, "n1", 0},
		{"of no stream", "STREAM.LIST", "n2", "n1", record.StreamLive, "n2", 0},
		{"of no stream", "INFO", "n2", "n1", record.StreamLive, "n2", 0},
	} {
		t.Run(fmt.Sprintf("%s %s meta=%s group=%s", tc.name, tc.call, tc.meta, tc.group), func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				if tc.phase != "" {
					n.CreateStream(nil)
				}
				n.EndTerm()
				nodes := map[string]*node{"n1": n, "n2": n.addNode("n2", Config{})}
				n.Meta.Set(func() { n.Meta.Leader = tc.meta })
				leader := nodes[tc.group]
				leader.Lead()
				if tc.phase != "" && tc.phase != record.StreamLive {
					leader.Term.Hold() // so that the phase stays
					row, _ := n.Directory().Row("A", "S")
					err := n.Directory().Change(t.Context(), row, func(r *record.StreamRow) (*record.StreamRow, error) {
						r.Phase = tc.phase
						r.Request = &record.Request{Body: []byte("{}")}
						return r, nil
					})
					if err != nil {
						t.Fatal(err)
					}
					leader.Hub.Client.FailFlush(errors.New("down"))
				}
				inbox := n.NewInbox()
				for _, x := range nodes {
					x.Hub.Client.Inject(Msg{Subject: "$JS.API." + tc.call, Reply: inbox})
				}
				pass(5 * time.Second)
				for name, x := range nodes {
					switch {
					case name != tc.want:
						x.WantNoReply(inbox, tc.want+" has to")
					case tc.code != 0:
						x.WantError(inbox, tc.code, "")
					default:
						if body := x.Reply(inbox).Body; strings.Contains(body, `"error"`) {
							t.Fatalf("answer %s", body)
						}
					}
				}
			})
		})
	}
}

// TestCallsWithoutALeader: held for keepFor and answered by the next leader;
// a request that destroys data gets an error and is not executed.
func TestCallsWithoutALeader(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.fill(1)
		n.EndTerm()
		held := map[string]string{}
		for _, verb := range []string{"STREAM.INFO.S", "CONSUMER.NAMES.S", "CONSUMER.LIST.S", "CONSUMER.INFO.S.C"} {
			held[verb] = n.Send("$JS.API."+verb, "", "")
		}
		held["create"] = n.Send("$JS.API.STREAM.CREATE.S", "", createS)
		never := map[string]string{}
		for verb, body := range map[string]string{
			"STREAM.PURGE.S": "", "STREAM.DELETE.S": "", "STREAM.MSG.DELETE.S": `{"seq":1}`, "CONSUMER.DELETE.S.C": "",
			"STREAM.UPDATE.S": createS,
		} {
			never[verb] = n.Send("$JS.API."+verb, "", body)
		}
		if got := n.Server.Stats().Held; got != len(held)+len(never) {
			t.Fatalf("%d held, want %d", got, len(held)+len(never))
		}
		pass(keepFor - time.Second)
		n.Lead()
		pass(time.Second)
		for verb, inbox := range held {
			if body := n.Reply(inbox).Body; strings.Contains(body, `"error"`) {
				t.Errorf("%s: %s", verb, body)
			}
		}
		for _, inbox := range never {
			n.WantError(inbox, jsapi.CodeClusterNotAvail, "may or may not have been executed")
		}
		if st := n.StreamState(); st.Msgs != 1 || st.Consumers != 1 {
			t.Fatalf("state %+v", st)
		}
		n.EndTerm()
		late := n.Send("$JS.API.STREAM.INFO.S", "", "")
		pass(keepFor + time.Second)
		n.Lead()
		pass(time.Second)
		n.WantError(late, jsapi.CodeClusterNotAvail, "no leader was reachable")
	})
}

func TestHoldMax(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{HoldMax: 2}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.EndTerm()
		var inboxes []string
		for range 3 {
			inboxes = append(inboxes, n.Send("$JS.API.STREAM.INFO.S", "", ""))
		}
		if got := n.Server.Stats().Held; got != 2 {
			t.Fatalf("%d held, want the edge 2", got)
		}
		n.Lead()
		pass(time.Second)
		n.Reply(inboxes[0])
		n.Reply(inboxes[1])
		n.WantNoReply(inboxes[2], "it is past the edge")
	})
}

func TestAccountWithoutJetStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.Accounts().Get("A").JetStream = false
		n.WantError(n.Send("$JS.API.INFO", "", ""), jsapi.CodeNotEnabledForAccount, "")
		n.Meta.Set(func() { n.Meta.Leader = "n2" })
		n.WantNoReply(n.Send("$JS.API.INFO", "", ""), "the leader of group 0 answers")
	})
}

func TestCreateBeforeTheClusterIsFounded(t *testing.T) {
	t.Parallel()
	var open atomic.Bool
	inWorld(t, Config{Open: open.Load}, func(t *testing.T, n *node) {
		n.WantError(n.Send("$JS.API.STREAM.CREATE.S", "", createS), jsapi.CodeClusterNotAvail, "")
		open.Store(true)
		n.CreateStream(nil)
	})
}

func TestListsWaitForTheReplica(t *testing.T) {
	t.Parallel()
	var fail atomic.Bool
	inWorld(t, Config{ReadIndex: func(_ context.Context, group uint32) error {
		if group != 1 {
			return fmt.Errorf("asked for group %d", group)
		}
		if fail.Load() {
			return errors.New("no leader")
		}
		return nil
	}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		if got := must[jsapi.StreamListResponse](n, "STREAM.LIST", nil).Streams; len(got) != 1 {
			t.Fatalf("%d streams", len(got))
		}
		fail.Store(true)
		n.WantError(n.Send("$JS.API.STREAM.LIST", "", ""), jsapi.CodeClusterNotAvail, "")
		n.WantError(n.Send("$JS.API.INFO", "", ""), jsapi.CodeClusterNotAvail, "")
	})
}

func TestManyMetaCallsAreRefused(t *testing.T) {
	t.Parallel()
	var release chan struct{} // made in the bubble
	cfg := Config{PeerAPIStats: func(context.Context, string) jsapi.APIStats {
		<-release
		return jsapi.APIStats{}
	}}
	inWorld(t, cfg, func(t *testing.T, n *node) {
		release = make(chan struct{})
		defer close(release)
		for range maxMetaCalls - 1 {
			n.Hub.Client.Inject(Msg{Subject: "$JS.API.INFO", Reply: "blocked"})
		}
		n.WantError(n.Send("$JS.API.STREAM.INFO.S", "", ""), jsapi.CodeStreamNotFound, "")
		n.Send("$JS.API.INFO", "", "")
		n.WantError(n.Send("$JS.API.STREAM.INFO.S", "", ""), jsapi.CodeStreamTooManyRequests, "")
	})
}

// TestGiveUp: a term that can not go on answers what waits, takes nothing more, and asks again and again to be given
// away. If nobody takes it, it serves again once nothing is in flight any more.
func TestGiveUp(t *testing.T) {
	t.Parallel()
	var resigned atomic.Int32
	inWorld(t, Config{Resign: func(uint32) { resigned.Add(1) }}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		waits := n.Publish("s.a", "", "x")
		n.Term.Set(func() { n.Term.BarrierResults = []error{record.ErrUnknownOutcome, record.ErrUnknownOutcome} })
		n.Term.Reject(record.ErrUnknownOutcome)
		pass(0)
		if got := n.Reply(waits); !strings.Contains(got.Body, "outcome unknown, retry with the same Nats-Msg-Id") {
			t.Fatalf("answered %+v, want that the outcome is unknown", got)
		}
		if got := n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: n.NewInbox()}); got != 0 {
			t.Fatalf("a publish reaches %d subscriptions, want none", got)
		}
		pass(3*resignEvery - time.Second)
		if got := resigned.Load(); got != 3 {
			t.Fatalf("asked %d times to be given away, want 3", got)
		}
		n.Term.Release()
		pass(time.Second)
		n.WantAck(n.Publish("s.a", "", "y"), `{"stream":"S","seq":1}`)
		n.Reply(waits)
		if got := resigned.Load(); got != 3 {
			t.Fatalf("asked %d times to be given away, and it goes on", got)
		}
	})
}

// TestGivenAway: a term that can not go on is over when another node takes the group.
func TestGivenAway(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Resign: func(uint32) {}}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		waits := n.Publish("s.a", "", "x")
		n.Term.Reject(record.ErrUnknownOutcome)
		pass(time.Second)
		n.EndTerm()
		n.Reply(waits)
		n.Lead()
		n.WantAck(n.Publish("s.a", "", "y"), `{"stream":"S","seq":1}`)
	})
}

// A write that is in flight when the term ends may still commit. The next leader then finds no request to reply to.
func TestLastDirectoryChangeOutlastsTheTerm(t *testing.T) {
	t.Parallel()
	for verb, body := range map[string]string{
		"CREATE": createS, "UPDATE": strings.Replace(createS, `"s.>"`, `"new"`, 1), "DELETE": "",
	} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				if verb != "CREATE" {
					n.CreateStream(nil)
				}
				n.Term.Hold()
				inbox := n.Send("$JS.API.STREAM."+verb+".S", "", body)
				gate := make(chan struct{})
				n.Meta.Set(func() { n.Meta.Gate = gate })
				n.Term.Release()
				n.WantNoReply(inbox, "the directory has not changed")
				n.EndTerm()
				close(gate)
				wait()
				if reply := n.Reply(inbox).Body; strings.Contains(reply, `"error"`) {
					t.Fatalf("reply %s", reply)
				}
				if row, _ := n.Directory().Row("A", "S"); row.Request != nil {
					t.Fatalf("the row still holds %+v", row.Request)
				}
			})
		})
	}
}
