package routine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func sec(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// script builds a history with an ack_wait of 10 s. A job's sequence is its ID.
type script struct{ History }

func (s *script) publish(id int, at float64) {
	s.Jobs = append(s.Jobs, Job{ID: id, Sequence: uint64(id), Length: time.Second, Sent: sec(at), Acked: sec(at)})
}

func (s *script) step(at float64, worker, job, attempt int, actions ...Action) {
	for _, a := range actions {
		s.Steps = append(s.Steps, Step{At: sec(at), Action: a, Worker: worker, Job: job, Attempt: attempt})
	}
}

// run is a delivery that a worker completes within a second.
func (s *script) run(at float64, worker, job, attempt int) {
	s.step(at, worker, job, attempt, Received, Started)
	s.step(at+1, worker, job, attempt, Finished, Confirmed)
}

// other is a job that a worker of its own runs at once.
func (s *script) other(id int, at float64) {
	s.publish(id, at)
	s.run(at, 100+id, id, 1)
}

func (s *script) event(kind EventKind, begin, serving float64, newLeader bool) {
	s.Events = append(s.Events, Event{
		Kind: kind, Detail: "n1", Begin: sec(begin), Serving: sec(serving), End: sec(serving + 1), NewLeader: newLeader,
	})
}

// strandedByKill loses the first delivery of job 1 in a kill. With the retry delay and the slack, it is due at 16 s.
func (s *script) strandedByKill(returns float64) {
	s.event(Kill, 1, 4, true)
	s.other(2, 4)
	s.run(returns, 1, 1, 2)
}

// expireInBuffer makes job 1 wait in worker 1 until worker 2 runs it too.
func (s *script) expireInBuffer() {
	s.step(0.5, 1, 9, 1, Started)
	s.step(1, 1, 1, 1, Received)
	s.run(18, 2, 1, 2)
	s.step(18.5, 1, 9, 1, Finished, Confirmed)
	s.step(18.5, 1, 1, 1, Started, Finished, Confirmed)
}

// record runs write on a history that has job 1, published at 1 s.
func record(write func(*script)) *History {
	s := &script{History{AckWait: 10 * time.Second}}
	s.publish(1, 1)
	write(s)
	slices.SortStableFunc(s.Steps, func(a, b Step) int { return cmp.Compare(a.At, b.At) })
	return &s.History
}

func kindsOf(findings []Finding) string {
	var out []string
	for _, f := range findings {
		out = append(out, strings.TrimSuffix(fmt.Sprintf("%s/%s", f.Kind, f.Cause), "/"))
	}
	return strings.Join(out, " ")
}

func TestCheck(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name                 string
		write                func(*script)
		findings, violations string
	}{
		{"a job runs once", func(s *script) { s.run(1, 1, 1, 1) }, "", ""},
		{"a job waits for a free worker", func(s *script) { s.run(60, 1, 1, 1) }, "", ""},
		{"a job is never delivered", func(*script) {}, "lost", "lost"},
		{"a job never finishes", func(s *script) { s.step(1, 1, 1, 1, Started) }, "lost", "lost"},
		{"an acked job stays stored", func(s *script) { s.run(1, 1, 1, 1); s.Remaining = 1 }, "stuck", "stuck"},
		{"a second start during progress reports", func(s *script) {
			s.step(1, 1, 1, 1, Started)
			s.step(9, 1, 1, 1, Reported)
			s.run(12, 2, 1, 2)
			s.step(14, 1, 1, 1, Finished, Confirmed)
		}, "overlapping", "overlapping"},
		{"a second start during ack retries", func(s *script) {
			s.step(1, 1, 1, 1, Started)
			s.step(10, 1, 1, 1, Finished)
			s.run(12, 2, 1, 2)
			s.step(14, 1, 1, 1, Confirmed)
		}, "overlapping", "overlapping"},
		{
			"a second start after the worker fell silent", func(s *script) { s.step(1, 1, 1, 1, Started); s.run(12, 2, 1, 2) },
			"repeated", "",
		},
		{"a second start after the ack", func(s *script) { s.run(1, 1, 1, 1); s.run(3, 2, 1, 2) }, "repeated", ""},
		{"a busy worker receives a job", func(s *script) {
			s.publish(2, 1)
			s.run(1, 1, 1, 1)
			s.step(1.5, 1, 2, 1, Received)
			s.step(2, 1, 2, 1, Started, Finished, Confirmed)
		}, "prefetched", ""},
		{"a prefetched job outlasts its lease", func(s *script) { s.expireInBuffer() }, "prefetched overlapping", "overlapping"},
		{
			"the same after a reconnect", func(s *script) { s.step(0, 1, 0, 0, Disconnected); s.expireInBuffer() },
			"pulled again overlapping", "overlapping",
		},
		{"an attempt is skipped", func(s *script) { s.other(2, 1); s.run(12, 1, 1, 2) }, "stranded/deploy", "stranded/deploy"},
		{"an attempt is skipped at once", func(s *script) { s.other(2, 1); s.run(1.1, 1, 1, 2) }, "", ""},
		{
			"an attempt is skipped between two runs", func(s *script) { s.step(1, 1, 1, 1, Started); s.run(24, 2, 1, 3) },
			"repeated stranded/deploy", "stranded/deploy",
		},
		{
			"two attempts are skipped", func(s *script) { s.other(2, 1); s.run(24, 1, 1, 3) },
			"stranded/deploy stranded/deploy", "stranded/deploy stranded/deploy",
		},
		{
			"a job is received but not started", func(s *script) { s.step(1, 2, 1, 1, Received); s.other(2, 1); s.run(12, 1, 1, 2) },
			"stranded/deploy", "stranded/deploy",
		},
		{
			"a delivery is taken back late", func(s *script) { s.other(2, 1); s.run(11, 1, 1, 1) },
			"stranded/deploy", "stranded/deploy",
		},
		{"a delivery is taken back at once", func(s *script) { s.other(2, 1); s.run(1.1, 1, 1, 1) }, "", ""},
		{"a kill after the stranding is not its cause", func(s *script) {
			s.other(2, 1.1)
			s.event(Kill, 2, 4, true)
			s.run(15, 1, 1, 2)
		}, "stranded/deploy", "stranded/deploy"},
		{"a kill loses a delivery that a later one has overtaken", func(s *script) {
			s.other(2, 1.001)
			s.event(Kill, 1.002, 4, true)
			s.run(15, 1, 1, 2)
		}, "stranded/kill", ""},
		{"a restart strands a job", func(s *script) { s.event(Restart, 1, 2, true); s.other(2, 2); s.run(12, 1, 1, 2) }, "stranded/restart", ""},
		{"a kill strands a job for one ack_wait", func(s *script) { s.strandedByKill(15); s.other(3, 17) }, "stranded/kill", ""},
		{
			"a kill strands a job for longer", func(s *script) { s.strandedByKill(18); s.other(3, 17) },
			"stranded/kill overdue", "overdue",
		},
		{"a delivery after the new leader's start has a full lease", func(s *script) {
			s.event(Kill, 1, 4, true)
			s.other(2, 8)
			s.other(3, 17)
			s.run(19, 1, 1, 2)
		}, "stranded/kill", ""},
		{"busy workers delay the return", func(s *script) {
			s.strandedByKill(18)
			s.publish(3, 17)
			s.run(19, 3, 3, 1)
		}, "stranded/kill", ""},
		{"a stall moves the deadline", func(s *script) {
			s.strandedByKill(18)
			s.event(Stall, 8, 9.5, false)
			s.other(3, 17)
		}, "stranded/kill", ""},
		{"a stall moves it by its length only", func(s *script) {
			s.strandedByKill(19)
			s.event(Stall, 8, 9.5, false)
			s.other(3, 18)
		}, "stranded/kill overdue", "overdue"},
		{"another leader restarts the deadline", func(s *script) {
			s.strandedByKill(20)
			s.event(Restart, 8, 9, true)
			s.other(3, 19)
		}, "stranded/kill", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := Check(record(tc.write))
			if got := kindsOf(r.Findings); got != tc.findings {
				t.Errorf("findings %q, want %q", got, tc.findings)
			}
			if got := kindsOf(r.Violations(0)); got != tc.violations {
				t.Errorf("violations %q, want %q", got, tc.violations)
			}
		})
	}
}

func TestDeploysMayStrandAsManyAsTheReference(t *testing.T) {
	t.Parallel()
	r := Check(record(func(s *script) { s.other(2, 1); s.run(24, 1, 1, 3) }))
	if few, enough := r.Violations(1), r.Violations(2); len(few) != 2 || len(enough) != 0 {
		t.Errorf("violations with 1 allowed: %v; with 2 allowed: %v", few, enough)
	}
}

func TestTimelineShowsAJobBesideTheEvents(t *testing.T) {
	t.Parallel()
	h := record(func(s *script) {
		s.strandedByKill(15)
		s.step(2, 1, 0, 0, Reconnected)
		s.event(Deploy, 30, 30, false)
	})
	want := `     1.000  published (runs for 1s)
     1.000  PubAck, sequence 1
     1.000  == kill of n1, serving at 4.000 under a new leader, over at 5.000
     2.000  worker 1 reconnected
    15.000  worker 1, attempt 2: received
    15.000  worker 1, attempt 2: started
    16.000  worker 1, attempt 2: finished
    16.000  worker 1, attempt 2: ack confirmed
`
	if got := h.Timeline(1); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	if got := Check(h).LongestAfterKill; got != 11*time.Second {
		t.Errorf("stranded for %v after the kill, want 11s", got)
	}
}

func TestTapFindsDeliveriesInAnySplitOfTheInput(t *testing.T) {
	t.Parallel()
	const input = "PING\r\nMSG _INBOX.a 1 $JS.ACK.JOBS.workers.3.70.81.1700000000.0 11\r\n\"job 7 100\"\r\n" +
		"HMSG _INBOX.a 1 $JS.ACK._.hash.JOBS.workers.2.90.91.1700000000.4 28 39\r\nNATS/1.0\r\nNats-Msg-Id: 9\r\n\r\n\"job 9 250\"\r\n"
	for i := range input {
		var got []string
		tap := &tap{record: func(a Action, job, attempt int) { got = append(got, fmt.Sprint(a, " ", job, attempt)) }}
		tap.scan([]byte(input[:i]))
		tap.scan([]byte(input[i:]))
		if want := []string{"received 7 3", "received 9 2"}; !slices.Equal(got, want) {
			t.Fatalf("split at %d: got %q, want %q", i, got, want)
		}
	}
}

// The product's workers record only starts and finishes, and may repeat nothing.
func TestWorkersThatRunEachJobOnce(t *testing.T) {
	t.Parallel()
	for want, write := range map[string]func(*script){
		"":         func(s *script) { s.publish(2, 1); s.step(3, 1, 2, 1, Started, Finished) },
		"repeated": func(s *script) { s.step(9, 2, 1, 2, Started, Finished) },
		"exited":   func(s *script) { s.step(3, 1, 0, 0, Failed) },
	} {
		h := record(func(s *script) { s.RunsOnce = true; s.step(1, 1, 1, 1, Started, Finished); write(s) })
		if got := kindsOf(Check(h).Violations(0)); got != want {
			t.Errorf("violations %q, want %q", got, want)
		}
	}
}
