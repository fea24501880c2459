package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// wantRenewFirst pulls one job for a worker that renews last attempts first, and checks whether it must do so.
func (n *node) wantRenewFirst(process string, want bool) sent {
	n.T.Helper()
	got := n.Deliveries(n.pullAs(process, `"batch":1,"no_wait":true,"holdfast_renews_first":true`))
	if len(got) != 1 || strings.Contains(got[0].Header, jobs.HdrRenewFirst) != want {
		n.T.Fatalf("the deliveries are %+v, want one whose mark is %v", got, want)
	}
	return got[0]
}

func TestALastAttemptThatWasNeverRenewedComesBackThreeTimes(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1")
		for _, process := range []string{"a", "b", "c"} {
			frozen := n.wantRenewFirst(process, true)
			if process == "b" {
				n.FailOver()
			}
			pass(2 * time.Minute)
			n.confirm(frozen, "+WPI", jsapi.ReplyErrLeaseLost)
			n.wantHeld(1, jsapi.JobReady, jsapi.HeldByNoWorker)
		}
		n.wantRenewFirst("d", false)
		pass(2 * time.Minute)
		n.wantRecords("1 dead")
	})
}

func TestALastAttemptThatMayHaveStartedIsNotRepeated(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.publishBacklog(2, jsapi.HdrJobMaxAttempts, "1")
		n.confirm(n.wantRenewFirst("renewed", true), "+WPI", "")
		if got := n.Deliveries(n.pullAs("older", `"batch":1,"no_wait":true`)); strings.Contains(got[0].Header, jobs.HdrRenewFirst) {
			t.Errorf("a worker without the promise got %q", got[0].Header)
		}
		n.FailOver()
		pass(2 * time.Minute)
		n.wantRecords("1 dead", "2 dead")
	})
}

func TestOnlyALastAttemptIsRenewedFirst(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a")
		for _, isLast := range []bool{false, false, true} {
			n.confirm(n.wantRenewFirst("a", isLast), "-NAK", "")
		}
		n.wantRecords("1 dead")
	})
}

func TestALastAttemptComesBackIfItsFirstRenewalFollowsItsTimeout(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.a", jsapi.HdrJobMaxAttempts, "1", jsapi.HdrJobTimeout, "2s")
		late := n.wantRenewFirst("frozen", true)
		pass(5 * time.Second)
		n.confirm(late, "+WPI", jsapi.ReplyErrLeaseLost)
		n.confirm(n.wantRenewFirst("healthy", true), "+ACK", "")
		n.wantRecords("1 done")
	})
}
