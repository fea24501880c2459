package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const pastLease = 30*time.Second + time.Millisecond

// pullAs sends a pull of one process of the worker "mailer", and returns its inbox.
func (n *node) pullAs(process, fields string) string {
	inbox := strings.Replace(n.NewInbox(), ".", "."+process+".", 1)
	n.Hub.Client.Inject(Msg{
		Subject: "$JS.API.CONSUMER.MSG.NEXT.S.W", Reply: inbox, Data: []byte(`{"holdfast_worker":"mailer",` + fields + "}"),
	})
	wait()
	return inbox
}

func (n *node) wantJobsAs(process string, want ...uint64) []sent {
	n.T.Helper()
	got := n.Deliveries(n.pullAs(process, `"batch":10,"no_wait":true`))
	if seqs := slices.Sorted(slices.Values(n.Seqs(got))); !slices.Equal(seqs, want) {
		n.T.Fatalf("%s got the jobs %v, want %v", process, seqs, want)
	}
	return got
}

func TestSuspectsRunAloneAndTheLetterNamesTheLostWorker(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.crash")
		n.PublishJob("s.a")
		n.wantJobsAs("first", 1, 2)
		n.FailOver()
		n.WantJobs()
		pass(pastLease)
		n.PublishJob("s.a")
		n.wantJobsAs("second", 1, 2, 3)
		pass(pastLease)
		if got := n.jobCall("INFO", m{"seq": 3}); got.Attempts != 0 || !strings.Contains(got.Errors[0].Text, "no attempt was used") {
			t.Fatalf("the fresh job: %+v", got)
		}
		n.wantJobsAs("third", 1)
		inbox := n.pullAs("fourth", `"batch":10,"expires":1000000000`)
		for i := range 2 {
			got := n.Deliveries(inbox)
			if len(got) != i+1 {
				t.Fatalf("got %v after %d acks", n.Seqs(got), i)
			}
			n.confirm(got[i], "", "")
		}
		n.FailOver()
		n.WantJobs()
		pass(pastLease)
		const text = "worker mailer was lost while it ran only this job"
		got := n.wantRecords("2 done", "3 done", "1 dead")[2]
		letter := string((deadPair{n}).messages("D")[0].Header)
		if got.Reason != "ack_wait" || got.Attempts != 3 || !strings.HasPrefix(got.Errors[2].Text, text) ||
			!strings.Contains(letter, jsapi.HdrDeadDetail+": "+text) {
			t.Errorf("record %+v, letter %q", got, letter)
		}
	})
}

func TestAPullThatCannotTakeASuspectDoesNotPassItToABusyWorker(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.wantJobsAs("first", 1)
		pass(pastLease)
		n.wantJobsAs("second", 1)
		pass(20 * time.Second)
		n.PublishJob("s.a")
		busy := n.pullAs("busy", `"batch":10`)
		n.pullAs("small", `"batch":10,"max_bytes":5`)
		pass(11 * time.Second)
		if got := n.Seqs(n.Deliveries(busy)); !slices.Equal(got, []uint64{2}) {
			t.Fatalf("the busy worker got %v", got)
		}
		n.wantJobsAs("idle", 1)
	})
}

func TestADeliveryThatAnElectionLostUsesNoAttempt(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		process             string // that pulls from the new leader
		busy, answersProbe  bool
		renewed, wantsRetry bool
	}{
		"busy worker":      {process: "same", busy: true, wantsRetry: true},
		"idle worker":      {process: "same", answersProbe: true, wantsRetry: true},
		"frozen worker":    {process: "same"},
		"restarted worker": {process: "other", busy: true},
		"job has started":  {process: "same", busy: true, renewed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
				if job := n.wantJobsAs("same", 1)[0]; tc.renewed {
					n.confirm(job, "+WPI", "")
				}
				n.withoutLeader(2 * time.Second)
				inbox := n.pullAs(tc.process, `"batch":1`)
				if pass(20 * time.Second); tc.busy {
					n.wantJobsAs(tc.process)
				}
				if pass(11 * time.Second); tc.answersProbe {
					if status := n.Reply(inbox).Header; !strings.Contains(status, jsapi.StatusRequestTimeout) {
						t.Fatalf("the pull has ended with %q", status)
					}
					inbox = n.pullAs(tc.process, `"batch":1`)
				}
				if pass(3 * time.Second); !tc.wantsRetry {
					n.wantRecords("1 dead")
					return
				}
				n.confirm(n.Reply(inbox), "", "")
				if got := n.wantRecords("1 done")[0]; got.Attempts != 1 || got.Errors != nil {
					t.Errorf("record %+v", got)
				}
			})
		})
	}
}

func TestOnlyTheJobThatBlockedItsWorkerTimesOut(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for range 2 {
			n.PublishJob("s.a", jsapi.HdrJobTimeout, "2s", jsapi.HdrJobMaxAttempts, "1")
		}
		running := n.wantJobsAs("hung", 1, 2)
		pass(17 * time.Second)
		n.confirm(running[0], "+WPI", jsapi.ReplyErrLeaseLost)
		n.replyWith(running[1], "+SNOOZE 0s", "", "X-Holdfast-Blocked", "true")
		n.confirm(n.wantJobsAs("next", 2)[0], "", "")
		pass(pastLease)
		got := n.wantRecords("2 done", "1 dead")[1]
		if fmt.Sprint(errorsOf(&got)) != "[timeout the job timed out, and worker mailer did not stop it]" {
			t.Errorf("record %+v", got)
		}
	})
}
