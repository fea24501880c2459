package scenarios_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestATermCanLeaveOutTheFailureJob(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.declareUndo(nil)
		n.PublishJob("s.trip")
		n.replyWith(n.WantJobs(1)[0], "+TERM not stored", "", "X-Holdfast-No-Failure-Job", "true")
		n.FailOver()
		n.wantRecords("1 dead")
		n.wantSupported()
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
	})
}

func TestAJobIsDoneWhateverTheSizeOfItsResult(t *testing.T) {
	t.Parallel()
	for setting, limit := range map[string]int{"": jsapi.MaxJobValue, "false": jsapi.MaxJobResult} {
		withLargeValues(t, func(t *testing.T, n *node) {
			if setting != "" {
				must[m](n, "JOB.CONFIGURE.S", m{"queue": m{jsapi.MetaLargeResults: setting}})
			}
			n.declareUndo(nil)
			n.PublishJob("s.trip", hdrBatch, "b", hdrPosition, "0")
			n.PublishJob("s.trip", hdrBatch, "b", hdrPosition, "1")
			running, result := n.WantJobs(1, 2), strings.Repeat("1", limit)
			n.confirm(running[0], "+ACK "+result, "")
			n.replyWith(running[1], "+ACK 1"+result, jsapi.ReplyErrTooLarge, jsapi.HdrJobCanTruncate, "true")
			n.confirm(running[1], "+ACK 1"+result, "")
			n.wantSupported()
			cause := fmt.Sprintf("it has %d bytes, and the queue's limit is %d", limit+1, limit)
			if info := n.jobCall("INFO", m{"seq": 2}); info.State != jsapi.JobDone || !strings.HasPrefix(info.ResultError(), cause) {
				t.Errorf("the job is %s, with the result %.100q", info.State, info.Result)
			}
			results, _, _ := n.results("b")
			if string(results[0].Result) != result || results[0].ResultTruncated {
				t.Error("the result at the limit has changed")
			}
			if got := results[1]; !got.ResultTruncated || !strings.HasPrefix(string(got.Result), jsapi.NotStoredPrefix+cause) {
				t.Errorf("the batch has the result %.100q", got.Result)
			}
		})
	}
}

func TestLongProgressIsTruncated(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.a")
		kept := strings.Repeat("p", jsapi.MaxJobProgress-1)
		n.replyWith(n.WantJobs(1)[0], "+ACK", "", jsapi.HdrJobProgress, kept+"é")
		if got := n.wantRecords("1 done")[0].Progress; got != kept {
			t.Errorf("the progress is %q", got)
		}
	})
}

func TestWithoutHistoryOnlyAWaitingRequestGetsTheResult(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		job := n.WantJobs(1)[0]
		waiting := n.sendJobCall("INFO", `{"seq":1,"wait":"5s"}`)
		n.confirm(job, "+ACK 42", "")
		if got := n.Reply(waiting).Body; !strings.Contains(got, `"result":"NDI="`) {
			t.Errorf("the request got %s", got)
		}
		n.WantError(n.sendJobCall("INFO", `{"seq":1}`), jsapi.CodeNoMessageFound, "keeps no history")
	})
}
