package scenarios_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Streams move away and back within one term of each group, and no request fails or is repeated.
func TestMoveIsInvisibleToClients(t *testing.T) {
	t.Parallel()
	for _, leaders := range []string{"two leaders", "one leader"} {
		t.Run(leaders, func(t *testing.T) {
			t.Parallel()
			inMoveWorld(t, nil, func(w *moveWorld) {
				if leaders == "one leader" {
					w.term(2).node.powerOff()
					w.term(1).node.lead(2)
				}
				load := startLoad(w)
				w.atPoint("", nil)
				for range 3 {
					if s := w.mustMove(moving[:5]...); len(s.Streams) != len(moving) || s.Paused > int64(time.Second) {
						w.t.Errorf("%+v", s)
					}
					pass(100 * time.Millisecond)
				}
				load.finish()
				if load.failures > 0 || load.longest > 200*time.Millisecond || w.row("NEIGHBOUR").Group != 1 {
					w.t.Errorf("%d requests have failed, and a publish waited for %v", load.failures, load.longest)
				}
				for key, n := range load.runs {
					if n != 1 {
						w.t.Errorf("%s ran %d times", key, n)
					}
				}
			})
		})
	}
}

// during calls f on a goroutine of its own when a move reaches a point, which waits for 20 ms and then ends with err.
func (w *moveWorld) during(point string, err error, f func()) {
	var done atomic.Bool
	w.onPoint.Store(new(func(p string) error {
		if p != point || done.Swap(true) {
			return nil
		}
		w.tasks.Go(f)
		<-time.After(20 * time.Millisecond)
		return err
	}))
}

// Requests of the pause are executed once and in order, whether the move commits or not.
func TestMoveKeepsParkedRequests(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		point string
		err   error
		owner uint32
	}{{"after sealed", nil, 2}, {"after commit", nil, 2}, {"after clean-up of group 2", nil, 2}, {"before commit", errPowerOff, 1}} {
		t.Run(tc.point, func(t *testing.T) {
			t.Parallel()
			inMoveWorld(t, nil, func(w *moveWorld) {
				w.create("S", m{"allow_atomic": true})
				w.create("P", nil)
				w.createConsumer("S", "PUSH", m{"deliver_subject": "_INBOX.push"})
				w.createConsumer("S", "PULL", m{})
				pushed := make(chan busMsg, 16)
				w.mu.Lock()
				w.inboxes["_INBOX.push"] = pushed
				w.mu.Unlock()
				inbox, replies := w.inbox(16)
				send := func(subject, hdr, body string) {
					reply, got := w.inbox(4)
					w.send(subject, Msg{Subject: subject, Reply: reply, Header: []byte(hdr), Data: []byte(body)})
					w.tasks.Go(func() {
						if <-time.After(3 * time.Second); len(got) != 1 {
							w.t.Errorf("%s %s has %d replies", subject, body, len(got))
						} else if reply := <-got; strings.Contains(string(reply.Data), "error") {
							w.t.Errorf("%s %s: %s", subject, body, reply.Data)
						}
					})
				}
				send("s.x", header(jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "1"), "1")
				pull := jsapi.DefaultPrefix + ".CONSUMER.MSG.NEXT.S.PULL"
				w.send(pull, Msg{Subject: pull, Reply: inbox, Data: []byte(`{"batch":5}`)})
				w.mustPublish("p.x", "", "purged")
				w.during(tc.point, tc.err, func() {
					send("s.x", header(jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "2", jsapi.HdrBatchCommit, "1"), "2")
					send("s.x", "", "3")
					send(jsapi.DefaultPrefix+".STREAM.INFO.S", "", "")
					send(jsapi.DefaultPrefix+".STREAM.PURGE.P", "", "")
					send("p.x", "", "kept")
				})
				w.await(w.startMove("S", "P"))
				pass(4 * time.Second)
				if s, p := w.payloads("S"), w.payloads("P"); !slices.Equal(s, []string{"1", "2", "3"}) ||
					!slices.Equal(p, []string{"kept"}) || w.row("S").Group != tc.owner || len(pushed) != 3 {
					w.t.Errorf("group %d has %q and %q, and has pushed %d", w.row("S").Group, s, p, len(pushed))
				}
				if len(replies) != 1 || !strings.Contains(string((<-replies).Header), "409 Leadership Change") {
					w.t.Error("the open pull has not been ended")
				}
				w.wantNoLeftovers("S", "P")
			})
		})
	}
}

func TestMoveIsAborted(t *testing.T) {
	t.Parallel()
	request := func(w *moveWorld, verb string, body any) {
		b, _ := json.Marshal(body)
		w.request(jsapi.DefaultPrefix+"."+verb, "", strings.TrimPrefix(string(b), "null"), time.Second)
	}
	for _, tc := range []struct {
		reason, point string
		cause         func(w *moveWorld)
	}{
		{"has been deleted", "before rows", func(w *moveWorld) { request(w, "STREAM.DELETE.GONE", nil) }},
		{`"D" was created meanwhile`, "before complete", func(w *moveWorld) {
			request(w, "STREAM.CREATE.D", m{"name": "D", "discard": "new", "metadata": m{jsapi.MetaDeadLetterFor: "Q"}})
		}},
		{"takes no streams", "before complete", func(w *moveWorld) { w.open(1) }},
		{"clocks of groups 1 and 2 differ", "before rows", func(w *moveWorld) { w.skew.Store(int64(2 * time.Second)) }},
		{"took more than 2s", "before rows", func(w *moveWorld) { // the streams are paused, but never frozen
			w.term(1).stalled.Store(true)
			w.send("q.job", Msg{Subject: "q.job", Data: []byte("stuck")})
			<-time.After(3 * time.Second)
			w.term(1).stalled.Store(false)
		}},
	} {
		t.Run(tc.reason, func(t *testing.T) {
			t.Parallel()
			inMoveWorld(t, nil, func(w *moveWorld) {
				w.create("Q", m{"retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}})
				w.create("GONE", nil)
				w.createConsumer("Q", "W", m{})
				w.mustPublish("q.job", "", "job")
				w.during(tc.point, nil, func() { tc.cause(w) })
				if s := w.await(w.startMove("Q", "GONE")); s.Phase != record.MoveAborted || !strings.Contains(s.Reason, tc.reason) {
					w.t.Errorf("%+v", s)
				}
				pass(2 * time.Second)
				w.wantNoLeftovers("Q")
				if job, ok := w.next("Q.W"); !ok || string(job.Data) != "job" || w.row("Q").Group != 1 {
					w.t.Errorf("group %d delivers %+v", w.row("Q").Group, job)
				}
			})
		})
	}
}

func TestMoveIsRejected(t *testing.T) {
	t.Parallel()
	var full, untrusted atomic.Int64
	inMoveWorld(t, func(c *Config) {
		c.GroupFull = func(group uint32) bool { return int64(group) == full.Load() }
		c.AgesTrusted = func(group uint32) bool { return int64(group) != untrusted.Load() }
	}, func(w *moveWorld) {
		w.create("S", nil)
		w.create("IMPORT", nil)
		w.call("STREAM.IMPORT.IMPORT", m{"source": "old"}, nil)
		want := func(text string, streams ...string) {
			t.Helper()
			if _, err := w.startMove(streams...); err == nil || !strings.Contains(err.Error(), text) {
				w.t.Errorf("got %v, want %q", err, text)
			}
		}
		want("finish the import first", "IMPORT")
		want(`no stream "X"`, "S", "X")
		full.Store(2)
		want("group 2 is low on disk space", "S")
		full.Store(0)
		untrusted.Store(2)
		want("accept-clock", "S")
		untrusted.Store(0)
		w.groups[2].Clock.Rewind()
		want("the same offset", "S")
		w.groups[1].Clock.Rewind()
		row, err := w.startMove("S")
		want("is in another move", "S")
		w.await(row, err)
		pass(time.Second)
		w.wantNoLeftovers("S", "IMPORT")
	})
}

func TestMoveKeepsToItsRate(t *testing.T) {
	t.Parallel()
	inMoveWorld(t, func(c *Config) { c.MoveRate = 10 << 10 }, func(w *moveWorld) {
		w.create("S", nil)
		for i := range 50 {
			w.mustPublish("s.x", "", fmt.Sprintf("%10000d", i))
		}
		began := time.Now()
		row, err := w.startMove("S")
		pass(25 * time.Second)
		mover, _ := w.term(1).node.srv.Mover(1)
		if s := mover.Status(row.ID); s.Phase != record.MoveCopying || s.Percent < 45 || s.Percent > 55 {
			w.t.Errorf("halfway: %+v", s)
		}
		if s := w.await(row, err); s.Phase != record.MoveDone || time.Since(began).Round(10*time.Second) != 50*time.Second {
			w.t.Errorf("after %v: %+v", time.Since(began), s)
		}
	})
}

// A message that is older than its stream could not be acknowledged.
func TestMoveWaitsForTheTargetsClock(t *testing.T) {
	t.Parallel()
	inMoveWorld(t, nil, func(w *moveWorld) {
		w.skew.Store(-int64(500 * time.Millisecond))
		w.create("S", nil)
		created := time.Now().Add(-10 * time.Millisecond)
		w.mustMove("S")
		w.mustPublish("s.x", "", "")
		if at := time.Unix(0, w.stored("S")[0].Time); at.Before(created) {
			w.t.Errorf("the message is %v older than its stream", created.Sub(at))
		}
	})
}
