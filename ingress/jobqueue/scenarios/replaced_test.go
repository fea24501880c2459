package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	sleepAMinute = `+AWAIT {"suspend":true,"waits":[{"name":"nap","timeout":60000}]}`
	waitForEver  = `+AWAIT {"suspend":true,"waits":[{"name":"go","signals":["go"]}]}`
)

// markedEntry returns an entry as the libraries write it for a job with a unique name.
func markedEntry(kind, state string) string {
	return `{"kind":"` + kind + `","name":"a","state":"` + state + `","auto_finish":true}`
}

func markedStep() string { return markedEntry("step", "done") }

// debounceTrip enqueues a job that replaces the earlier ones.
func (n *node) debounceTrip(delay string) {
	n.PublishJob("s.trip", replacing(jsapi.HdrJobDelay, delay)...)
}

func TestOnlyAWorkflowThatHasBegunItsWorkOutlastsItsReplacement(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		entry    string
		finishes bool
	}{
		{markedStep(), true},
		{markedEntry("step", "failed"), true},
		{markedEntry("map", "starting"), true},
		{markedEntry("step", "retrying"), false},
		{markedEntry("sleep", "done"), false},
		{markedEntry("receive", "waiting"), false},
		{savedStep + "\t" + markedStep(), false},
	} {
		for _, whileRunning := range []bool{false, true} {
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.declareUndo(nil)
				n.debounceTrip("0s")
				job := n.wantWorkflows(1)[0]
				if whileRunning {
					n.debounceTrip("1h")
				}
				n.confirm(job, appending(0, "", c.entry)+sleepAMinute, "")
				n.FailOver()
				if !whileRunning {
					n.debounceTrip("1h")
				}
				pass(61 * time.Second)
				if c.finishes {
					n.confirm(n.wantWorkflows(1)[0], "+DONE {}\nok", "")
					n.wantRecords("1 done ok")
				} else {
					n.wantWorkflows()
					n.wantRecords("1 cancelled")
				}
			})
		}
	}
}

func TestAReplacedWorkflowIsCancelledAndUndoneWhereItCouldContinueForEver(t *testing.T) {
	t.Parallel()
	for name, play := range map[string]func(n *node, job sent, disturb func()){
		"restart": func(n *node, job sent, _ func()) {
			n.debounceTrip("1h")
			n.confirm(job, "+RESTART {}\ny", "")
			n.confirm(job, "+RESTART {}\ny", jsapi.ReplyErrLeaseLost)
		},
		"new wait": func(n *node, job sent, disturb func()) {
			n.confirm(job, sleepAMinute, "")
			n.debounceTrip("1h")
			disturb()
			pass(61 * time.Second)
			n.confirm(n.wantWorkflows(1)[0], waitForEver, "")
		},
		"open wait": func(n *node, job sent, disturb func()) {
			n.confirm(job, waitForEver, "")
			n.wantWorkflows()
			n.debounceTrip("1h")
			disturb()
			n.confirm(n.wantWorkflows(1)[0], waitForEver, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(t *testing.T, n *node, disturb func()) {
				n.declareUndo(nil)
				n.debounceTrip("0s")
				job := n.wantWorkflows(1)[0]
				n.wantAnswer(job, appending(0, "", markedStep()), "+SAVED")
				play(n, job, disturb)
				undo := n.wantWorkflows(3)[0]
				n.wantRead(undo, " failure", markedStep())
				if r := failureOf(undo); r.State != jsapi.JobCancelled || r.Reason != jsapi.JobReasonReplaced {
					t.Errorf("the failure is %+v", r)
				}
				if got := n.wantRecords("1 cancelled")[0]; got.Reason != jsapi.JobReasonReplaced {
					t.Errorf("the reason is %q", got.Reason)
				}
			})
		})
	}
}

func TestAReplacedWorkflowPassesWaitsThatEnd(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.debounceTrip("0s")
		job := n.wantWorkflows(1)[0]
		n.wantAnswer(job, appending(0, "", markedStep()), "+SAVED")
		n.debounceTrip("1h")
		n.confirm(job, awaiting(`{"name":"stop","signals":["stop"]},{"name":"nap","timeout":1000}`), "")
		n.jobCall("SIGNAL", m{"seq": 1, "name": "go"})
		pass(2 * time.Second)
		job = n.wantWorkflows(1)[0]
		n.wantEvents(job, waitForEver, "go signal")
		n.Reply(n.sendMessage(1, "chat", "", "late"))
		n.confirm(job, appending(1, "", chatWaiting)+doneOrRestart, letterAnswer(1, 3))
		n.wantRecords("1 done result", "3 dead")
	})
}

func TestANewRoundIsReplacedUntilItsFirstStep(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.debounceTrip("0s")
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", markedStep())+"+RESTART {}\n", "")
		n.confirm(n.wantWorkflows(1)[0], sleepAMinute, "")
		n.debounceTrip("1h")
		n.wantRecords("1 cancelled")
		n.wantWorkflows()
	})
}

func TestTheOptionFinishOutlastsRestartsAndEndlessWaits(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.debounceTrip("0s")
		job := n.wantWorkflows(1)[0]
		n.wantAnswer(job, appending(0, "", markedStep()), "+SAVED")
		n.debounceTrip("1h")
		n.confirm(job, appending(1, finishing, savedStep)+"+RESTART {}\n", "")
		n.confirm(n.wantWorkflows(1)[0], waitForEver, "")
		n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldBySignal)
	})
}

func TestAWorkflowThatIsRedrivenBesideItsReplacementOnlyFinishesItsRound(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.debounceTrip("0s")
		n.confirm(n.wantWorkflows(1)[0], appending(0, "", markedStep())+"+TERM", "")
		n.debounceTrip("1h")
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.confirm(n.wantWorkflows(3)[0], "+RESTART {}\n", "")
		n.wantRecords("1 dead", "3 cancelled")
	})
}

func TestAReplacedRunThatReturnsIsDoneDespiteALateMessage(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		job := n.beginChat(replacing(), "late")
		n.debounceTrip("1h")
		n.confirm(job, appending(0, "", chatWaiting, chatTimeout)+doneWithBye, letterAnswer(1, 3))
		n.wantRecords("1 done bye", "3 dead")
	})
}

func TestInfoHasTheWholePayloadOnRequest(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		payload, arguments := strings.Repeat("p", 100<<10), strings.Repeat("a", 100<<10)
		want := func(seq uint64, data string) {
			t.Helper()
			if got := n.jobCall("INFO", m{"seq": seq, "data": true}).Data; string(got) != data {
				t.Errorf("job %d has %d bytes of %.1s, want %d of %.1s", seq, len(got), got, len(data), data)
			}
		}
		n.Reply(n.Publish("s.a", "", payload))
		want(1, payload)
		n.confirm(n.wantWorkflows(1)[0], "+RESTART {}\n"+arguments, "")
		want(1, arguments)
		n.confirm(n.wantWorkflows(1)[0], "+TERM", "")
		n.FailOver()
		want(1, arguments)
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.confirm(n.wantWorkflows(2)[0], "+ACK", "")
		want(2, arguments[:jsapi.MaxJobData])
		n.Reply(n.Publish("s.a", "", strings.Repeat("p", 900<<10))) // its base64 exceeds max_payload
		want(3, payload[:jsapi.MaxJobData])
	})
}
