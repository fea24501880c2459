package scenarios_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// jobRows returns the index of S without its statistics, in hexadecimal.
func (n *node) jobRows() (rows []string) {
	n.T.Helper()
	_, err := n.Group.Store.JobRows(1, nil, []byte{0xff}, math.MaxInt32, func(key, value []byte) bool {
		if !isStatsRow(key) {
			rows = append(rows, fmt.Sprintf("%x=%x", key, value))
		}
		return true
	})
	if err != nil {
		n.T.Fatal(err)
	}
	return rows
}

func TestReorderingFiltersLeavesTheIndexAsItIs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", m{"filter_subjects": []string{"s.a", "s.b"}})
		n.PublishJob("s.a")
		before := n.jobRows()
		n.CreateConsumer("W", m{"filter_subjects": []string{"s.b", "s.a"}})
		if diff := cmp.Diff(before, n.jobRows()); diff != "" {
			t.Errorf("rows (-before +after):\n%s", diff)
		}
		n.WantJobs(1)
	})
}

func TestADebouncedJobKeepsItsWaitUnderANewConsumer(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{"+SNOOZE 1h", "+SIGNAL go 1h"} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			for range 2 {
				n.PublishJob("s.a", jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true", jsapi.HdrJobDelay, "1m",
					jsapi.HdrJobMaxDelay, "70s")
				pass(40 * time.Second)
			}
			n.replyWith(n.WantJobs(2)[0], reply, "", saving("paid")...)
			n.recreateConsumer()
			pass(time.Hour - time.Second)
			n.WantJobs()
			pass(2 * time.Second)
			n.WantJobs(2)
		})
	}
}

func TestAScheduledJobIsRedrivenWithItsCheckpointToItsService(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.changeSchedule(everyMinute(nil))
		n.changeSchedule(scheduleAction(jsapi.ScheduleRun))
		n.replyWith(n.WantJobs(2)[0], "+TERM", "", saving("paid")...)
		n.declareService("V", "a")
		n.wantRedriven(1, 0)
		if got := checkpointOf(n.wantJobsOf("V", 3)[0]); got != "paid" {
			t.Errorf("redriven with the checkpoint %q", got)
		}
		if got := n.changeSchedule(scheduleAction(jsapi.ScheduleRun)); got.Changed || got.Seq != 3 {
			t.Errorf("a run overlaps the redriven job: %+v", got)
		}
	})
}

func TestDeletingAServiceEndsItsReplacedJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareService("V", "a")
		headers := []string{jsapi.HdrJobUnique, "u", jsapi.HdrJobReplace, "true", jsapi.HdrJobKey, "k"}
		n.PublishJob("s.a", headers...)
		n.replyWith(n.wantJobsOf("V", 1)[0], "+WPI", "", saving("paid")...)
		n.PublishJob("s.a", headers...)
		n.Call("CONSUMER.DELETE.S.V", "")
		n.finishJobs("+ACK", 2)
		n.wantRecords("1 cancelled", "2 done")
		n.wantJobRows(1)
	})
}

func TestAWaitPastTheLimitOfBatchesNamesIt(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		children := make([]string, batches.MaxHeld)
		for i := range children {
			children[i] = headerLines(child(parent, fmt.Sprint(i), 0)...)
		}
		n.Reply(n.Enqueue("s.a", "m", children...))
		n.PublishJob("s.a", hdrBatch, "other", hdrPosition, "0")
		n.confirm(parent, "+WAIT other", "-ERR bad batch: a job may hold 1000 batches of children or results")
		n.confirm(parent, "+WAIT 0", "")
	})
}

// A busy index writes the errors of dead jobs to its journal, whose records must still fit a row.
func TestManyLongErrorsFitTheJournal(t *testing.T) {
	inBusyQueue(t, func(t *testing.T, n *node, running []sent) {
		n.CreateConsumer("W", m{"max_ack_pending": busyJobs, "max_deliver": 1})
		var replies []string
		for _, job := range running {
			replies = append(replies, job.Reply, "", "-NAK "+strings.Repeat("e", jsapi.MaxJobErrorBytes))
		}
		n.Reply(n.SendReplies("W", replies...))
		n.FailOver()
		if got := n.ConsumerInfo("W").Holdfast.Dead; got != uint64(len(running)) {
			t.Errorf("%d dead jobs, want %d", got, len(running))
		}
	})
}

// startFanOut leaves the parent 1 with a checkpoint and a signal, waiting for its children in the service V. Child 2 is
// done, and child 3 waits for a signal.
func (n *node) startFanOut() {
	n.T.Helper()
	n.declareService("V", "child")
	common := []string{jsapi.HdrJobTenant, "t", jsapi.HdrTTL, "1h"}
	n.wantEnqueued(n.Enqueue("s.parent", "p", headerLines(append(common, jsapi.HdrJobKey, "k", jsapi.HdrJobID, "p")...)), 1)
	n.wantReplyState(n.sendSignal(1, "early", "v"), jsapi.JobReady)
	parent := n.WantJobs(1)[0]
	n.wantEnqueued(n.Enqueue("s.child", "c",
		headerLines(child(parent, "b", 0, common...)...), headerLines(child(parent, "b", 1, common...)...)), 2, 3)
	n.wantAnswers(n.SendReplies("W", parent.Reply, headerLines(saving("mapped")...), "+WAIT b"), "")
	children := n.wantJobsOf("V", 2, 3)
	n.wantAnswers(n.SendReplies("V",
		children[0].Reply, "", "+ACK zero", children[1].Reply, headerLines(saving("half")...), "+SIGNAL go forever"), "", "")
}

func TestAFanOutLeavesNoRowsHoweverItEnds(t *testing.T) {
	t.Parallel()
	bothDie := func(n *node) {
		n.sendSignal(3, "go", "")
		n.confirm(n.wantJobsOf("V", 3)[0], "+TERM", "")
		n.finishJobs("+TERM", 1)
	}
	for name, end := range map[string]func(*node){
		"cancel":         func(n *node) { n.jobCall("CANCEL", m{"id": "p", "tenant": "t", "children": true}) },
		"purge":          func(n *node) { n.Call("STREAM.PURGE.S", "") },
		"filtered purge": func(n *node) { n.Call("STREAM.PURGE.S", `{"filter":"s.*"}`) },
		"TTL":            func(*node) { pass(2 * time.Hour) },
		"death":          bothDie,
		"skip": func(n *node) {
			bothDie(n)
			n.jobCall("SKIP", m{"seq": 3})
			n.finishJobs("+ACK", 4)
		},
		"redrive": func(n *node) {
			bothDie(n)
			n.wantRedriven(2, 0)
			n.confirm(n.wantJobsOf("V", 4)[0], "+ACK", "")
			n.finishJobs("+ACK", 5)
		},
		"deleted service": func(n *node) {
			n.Call("CONSUMER.DELETE.S.V", "")
			n.WantJobs()
			n.sendSignal(3, "go", "")
			n.finishJobs("+ACK", 3)
			n.finishJobs("+ACK", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(_ *testing.T, n *node) {
				n.startFanOut()
				n.FailOver()
				end(n)
				pass(5 * time.Minute)
				n.WantMessages(0, "at the end")
				n.Call("CONSUMER.DELETE.S.V", "")
				n.wantBatchesForgotten()
				n.wantLetterRows(0)
			})
		})
	}
}
