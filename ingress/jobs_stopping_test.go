package ingress

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestWhatFollowsAJobWaitsUntilItHasStopped(t *testing.T) {
	t.Parallel()
	timeout := []string{jsapi.HdrJobTimeout, "1s"}
	call := func(subject, body string) func(*node) { return func(n *node) { n.call(subject, body) } }
	for name, tc := range map[string]struct {
		headers []string
		stop    func(*node)
		told    string
		next    uint64
	}{
		"timeout":      {timeout, nil, jsapi.ReplyErrLeaseLost, 1},
		"last attempt": {append(timeout, jsapi.HdrJobMaxAttempts, "1"), nil, jsapi.ReplyErrLeaseLost, 2},
		"cancel":       {timeout, call("JOB.CANCEL.S", `{"seq":1}`), jsapi.ReplyErrLeaseLost, 2},
		"expiry":       {[]string{jsapi.HdrTTL, "1s"}, nil, jsapi.ReplyErrCancelled, 2},
		"purge":        {nil, call("STREAM.PURGE.S", ""), jsapi.ReplyErrCancelled, 2},
		"replacement":  {[]string{jsapi.HdrJobUnique, "u"}, nil, "", 2},
	} {
		for _, stops := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", stops), func(t *testing.T) {
				t.Parallel()
				withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(_ *testing.T, n *node) {
					n.consumer("W", m{"ack_wait": 3 * time.Second, "metadata": m{jsapi.MetaRetryMax: "0s"}})
					n.job("s.a", append([]string{jsapi.HdrJobKey, "k"}, tc.headers...)...)
					job := n.wantJobs(1)[0]
					if tc.stop != nil {
						tc.stop(n)
					}
					n.job("s.a", replacing(jsapi.HdrJobKey, "k")...)
					n.failOver()
					for range 6 {
						pass(2 * time.Second)
						n.confirm(job, "+WPI", tc.told)
						n.wantJobs()
					}
					if stops {
						n.confirm(job, "-NAK", "")
					} else {
						pass(3*time.Second + time.Millisecond)
					}
					n.wantJobs(tc.next)
				})
			})
		}
	}
}

func TestAnyReplyButAnAckFailsAnAttemptThatHasTimedOut(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.job("s.a", jsapi.HdrJobTimeout, "1s", jsapi.HdrJobMaxAttempts, "5")
		n.job("s.b", hdrBatch, "children", jsapi.HdrJobDelay, "1h")
		for _, tc := range [][2]string{
			{"-NAK stopped", ""},
			{"+TERM", jsapi.ReplyErrLeaseLost},
			{"+SNOOZE 1h", jsapi.ReplyErrLeaseLost},
			{"+WAIT children", jsapi.ReplyErrLeaseLost},
			{"+ACK", ""},
		} {
			job := n.wantJobs(1)[0]
			pass(2 * time.Second)
			n.replyWith(job, tc[0], tc[1], jsapi.HdrJobProgress, "next step")
		}
		got := n.wantRecords("1 done")[0]
		if fmt.Sprint(errorsOf(&got)) != "[timeout stopped timeout timeout timeout]" || got.Attempts != 5 || got.Progress != "" {
			t.Errorf("record %+v", got)
		}
	})
}
