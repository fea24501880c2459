package scenarios_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// saving returns the header of a reply with a checkpoint.
func saving(checkpoint string) []string {
	return []string{jsapi.HdrJobCheckpoint, base64.StdEncoding.EncodeToString([]byte(checkpoint))}
}

func checkpointOf(job sent) string {
	value, _ := jsapi.HeaderGet([]byte(job.Header), jsapi.HdrJobCheckpoint)
	checkpoint, _ := base64.StdEncoding.DecodeString(string(value))
	return string(checkpoint)
}

func (n *node) sendSignal(seq uint64, name, value string) string {
	body, _ := json.Marshal(jsapi.JobSignalRequest{JobRef: jsapi.JobRef{Seq: seq, Follow: true}, Name: name, Value: []byte(value)})
	return n.sendJobCall("SIGNAL", string(body))
}

// wantLetterRows checks the number of rows of the dead-letter stream.
func (n *node) wantLetterRows(want int) {
	n.T.Helper()
	row, _ := n.Directory().Row("A", "D")
	got := 0
	_, err := n.Group.Store.JobRows(row.ID, nil, []byte{0xff}, 1<<20, func(_, _ []byte) bool { got++; return true })
	if err != nil || got != want {
		n.T.Fatalf("%d rows of the dead-letter stream, want %d (%v)", got, want, err)
	}
}

func TestABadCheckpointOrSignalHasNoEffect(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.WantError(n.Publish("s.a", header(saving("forged")...), "x"), jsapi.CodeBadRequest, "unknown header")
		n.Publish("s.a", "", strings.Repeat("p", 800<<10))
		n.PublishJob("s.a")
		both := n.WantJobs(1, 2)
		most := strings.Repeat("c", jsapi.MaxJobCheckpoint)
		n.replyWith(both[0], "+SNOOZE 0s",
			"-ERR too large: the job and its checkpoint in base64 must fit max_payload of 1048576 bytes", saving(most)...)
		n.replyWith(both[1], "+ACK", "-ERR too large: a checkpoint may have 262144 bytes", saving(most+"c")...)
		n.replyWith(both[1], "-NAK", jsapi.ReplyErrBadCheckpoint, jsapi.HdrJobCheckpoint, "{}")
		n.replyWith(both[1], "+WAIT unknown", jsapi.ReplyErrBadBatch, saving("lost")...)
		n.replyWith(both[1], "-NAK", jsapi.ReplyErrBadDuration, jsapi.HdrJobRetryAfter, "soon")
		for _, bad := range []string{"", " a", " a -1s", " a 367d", " a b 1s", " a\x01 1s", " " + strings.Repeat("n", 256) + " 1s"} {
			n.replyWith(both[1], "+SIGNAL"+bad, jsapi.ReplyErrBadSignal, saving("lost")...)
		}
		n.WantError(n.sendSignal(2, "a b", ""), jsapi.CodeBadRequest, `invalid "name"`)
		n.WantError(n.sendSignal(2, "a", strings.Repeat("v", jsapi.MaxJobValue+1)), jsapi.CodeBadRequest, "at most 4194304")
		n.WantCounts(jsapi.JobCounts{Running: 2})
		n.wantJobRows(3) // state and leases

		n.wantReplyState(n.sendSignal(1, "a", ""), jsapi.JobRunning)
		for i := range steps.MaxSignalBytes / len(most) {
			n.wantReplyState(n.sendSignal(2, fmt.Sprint(i), most), jsapi.JobRunning)
		}
		n.WantError(n.sendSignal(2, "more", "x"), jsapi.CodeBadRequest, "the limit is 4456448")
		n.replyWith(both[1], "+TERM", "", saving(most)...)
		deadPair{n}.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		job := n.WantJobs(3)[0]
		n.replyWith(job, "+SIGNAL 15 0s", "+VALUE "+most)
		if checkpointOf(job) != most {
			t.Error("the largest checkpoint did not survive a redrive")
		}
		if listed := must[jsapi.JobListResponse](n, "JOB.LIST.S", nil).Jobs[1]; listed.Checkpoint != nil || listed.Signals != nil {
			t.Error("a list has checkpoints or signals")
		}
		n.Call("STREAM.PURGE.S", "")
		n.wantJobRows(3)
	})
}

func TestStepsNeedHistory(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0]
		n.replyWith(job, "+WPI", jsapi.ReplyErrNoHistory, saving("a")...)
		n.replyWith(job, "+SIGNAL go forever", "")
		n.wantReplyState(n.sendSignal(1, "go", "v"), jsapi.JobReady)
	})
}

func TestARunThatShouldStopWritesNoCheckpoint(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobTimeout, "1s")
		job := n.WantJobs(1)[0]
		n.replyWith(job, "+WPI", "", saving("first")...)
		pass(2 * time.Second)
		for _, reply := range []string{"+WPI", "+SIGNAL a 1h", "+SNOOZE 1h"} {
			n.replyWith(job, reply, jsapi.ReplyErrLeaseLost, saving("late")...)
		}
		job = n.WantJobs(1)[0]
		n.jobCall("CANCEL", m{"seq": 1})
		for _, reply := range []string{"+WPI", "+SIGNAL a 1h", "+SNOOZE 1h"} {
			n.replyWith(job, reply, jsapi.ReplyErrCancelled, saving("late")...)
		}
		if got := n.wantRecords("1 cancelled")[0]; string(got.Checkpoint) != "first" {
			t.Errorf("recorded the checkpoint %q", got.Checkpoint)
		}
		n.wantJobRows(1)
	})
}

func TestARecordKeepsTheStepsOfALargeCheckpoint(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		n.sendSignal(1, "large", strings.Repeat("v", 5000))
		n.sendSignal(1, "small", "v")
		const list = `{"steps":[{"name":"a","kind":"step",%s},{"name":"b","kind":"step","value":{"id":1}}]}`
		n.replyWith(n.WantJobs(1)[0], "+ACK", "", saving(fmt.Sprintf(list, `"value":"`+strings.Repeat("v", 20000)+`"`))...)
		got := n.jobCall("INFO", m{"seq": 1})
		if string(got.Checkpoint) != fmt.Sprintf(list, `"omitted":true`) || !got.CheckpointTruncated ||
			fmt.Sprint(got.Signals) != "[{large [] true} {small [118] false}]" {
			t.Errorf("recorded %.200s and %.200v", got.Checkpoint, got.Signals)
		}
		n.PublishJob("s.a")
		many := `{"steps":[` + strings.Repeat(`{"name":"nap","kind":"sleep"},`, 2000) + `{"name":"last","kind":"sleep"}]}`
		n.replyWith(n.WantJobs(2)[0], "+ACK", "", saving(many)...)
		if short := n.jobCall("INFO", m{"seq": 2}).Checkpoint; len(short) > 16<<10 || !json.Valid(short) ||
			!strings.Contains(string(short), "last") {
			t.Errorf("recorded %d bytes: %.100s", len(short), short)
		}
	})
}

func TestAnErrorIsCutToFitItsLetterAndRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		stack := strings.Repeat("at line\n", 1024)[1:] + "."
		n.Publish("s.a", header(jsapi.HdrJobMaxAttempts, "10"), strings.Repeat("p", 1<<20-2000))
		for range 10 {
			n.confirm(n.WantJobs(1)[0], "-NAK "+stack+"more", "")
		}
		errors, letter := n.wantRecords("1 dead")[0].Errors, deadPair{n}.messages("D")[0]
		if size := len(letter.Header) + len(letter.Payload); size != 1<<20 || errors[6].Text != stack || errors[5].Text != stack[:1024] {
			t.Errorf("a letter of %d bytes, and errors of %d and %d", size, len(errors[5].Text), len(errors[6].Text))
		}
		n.setHistory("UPDATE", m{"max_bytes": 4000})
		n.PublishJob("s.a")
		n.replyWith(n.WantJobs(2)[0], "+TERM "+stack, "", saving(stack)...)
		if got := n.wantRecords("2 dead")[0]; got.Errors[0].Text != stack[:1024] || !got.CheckpointTruncated {
			t.Errorf("recorded %+v", got)
		}
	})
}

func TestAJobOrItsNakSetsTheBackoff(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for _, bad := range []string{"soon", "2s,1s", "1s,", "-1s", "1s,2s,3s"} {
			n.WantError(n.Publish("s.a", header(jsapi.HdrJobBackoff, bad), "x"), jsapi.CodeBadRequest, "invalid Holdfast-Backoff")
		}
		n.PublishJob("s.a", jsapi.HdrJobBackoff, "1h,3h", jsapi.HdrJobMaxAttempts, "9")
		for _, longest := range []time.Duration{time.Hour, 2 * time.Hour, 3 * time.Hour, 3 * time.Hour} {
			n.confirm(n.WantJobs(1)[0], "-NAK", "")
			n.FailOver()
			info := n.jobCall("INFO", m{"seq": 1})
			if wait := time.Until(info.Due); wait < longest/2-time.Second || wait > longest || info.Backoff != "1h,3h" {
				t.Fatalf("waits for %v, want up to %v", wait, longest)
			}
			n.jobCall("RUN", m{"seq": 1})
		}
		n.replyWith(n.WantJobs(1)[0], "-NAK busy\nat line 1", "", jsapi.HdrJobRetryAfter, "2d")
		if info := n.jobCall("INFO", m{"seq": 1}); time.Until(info.Due) != 48*time.Hour || info.Errors[4].Text != "busy\nat line 1" {
			t.Errorf("%+v", info)
		}
	})
}

func TestFollowNeedsOnlyTheLatestJobOrItsRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const last = 40
		n.PublishJob("s.a")
		for seq := uint64(1); seq < last; seq++ {
			n.confirm(n.WantJobs(seq)[0], "+TERM", "")
			n.Call("STREAM.PURGE.H", "")
			deadPair{n}.wantRedriven(n.Send(redriveS, "", ""), 1, 0, 0)
		}
		for _, state := range []jsapi.JobState{jsapi.JobReady, jsapi.JobDone} {
			for _, seq := range []uint64{1, last - 31, last} {
				got := n.jobCall("INFO", m{"seq": seq, "follow": true})
				if got.Seq != last || got.State != state || !slices.Contains(got.RedrivenFrom, 1) {
					t.Fatalf("job %d leads to %+v", seq, got)
				}
			}
			n.WantError(n.sendJobCall("INFO", `{"seq":1}`), jsapi.CodeNoMessageFound, "")
			n.jobCall("FINISH", m{"seq": 1, "follow": true})
		}
		n.WantError(n.sendSignal(1, "a", ""), jsapi.CodeBadRequest, "job 40 has ended")
		n.Call("STREAM.PURGE.H", `{"filter":">"}`)
		n.wantHistoryRows(0)
		n.wantLetterRows(0)
		n.wantJobRows(1)
	})
}

func TestALetterTakesItsCheckpointWithIt(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		for seq := range uint64(3) {
			n.PublishJob("s.a")
			n.replyWith(n.WantJobs(seq + 1)[0], "+TERM", "", saving("paid")...)
		}
		n.FailOver()
		n.wantLetterRows(3 + 1) // and their size
		n.Call("STREAM.MSG.DELETE.D", `{"seq":2}`)
		n.wantLetterRows(2 + 1)
		n.Call("STREAM.PURGE.D", "")
		n.wantLetterRows(0)
	})
}
