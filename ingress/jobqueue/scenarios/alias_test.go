package scenarios_test

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	hdrAlias   = "X-Holdfast-Alias"
	hdrOutcome = "X-Holdfast-Outcome"
)

func TestAnAliasNamesTheLatestTryOfATask(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		wantLatest := func(seq uint64, errors ...string) {
			t.Helper()
			info := n.jobCall("INFO", m{"id": "task"})
			if info.Seq != seq || info.ID != "task" || !slices.Equal(errorsOf(info), errors) {
				t.Fatalf("the alias names %+v, want job %d with the errors %q", info, seq, errors)
			}
		}
		n.PublishJob("s.a", hdrAlias, "task")
		for i, text := range []string{"first", "second"} {
			try := n.WantJobs(uint64(i + 1))[0]
			n.PublishJob("s.a", hdrAlias, "task")
			n.replyWith(try, "+ACK "+text, "", hdrOutcome, "replaced")
		}
		wantLatest(3, "nak first", "nak second")

		overtaken := n.WantJobs(3)[0]
		n.PublishJob("s.a", hdrAlias, "task")
		n.finishJobs("+ACK", 4)
		n.replyWith(overtaken, "+ACK", jsapi.ReplyErrUnknown, hdrOutcome, "lost")
		n.replyWith(overtaken, "-NAK", jsapi.ReplyErrUnknown, hdrOutcome, "cancelled")
		n.replyWith(overtaken, "+ACK", "", hdrOutcome, "cancelled")
		wantLatest(4)
		n.wantRecords("1 cancelled", "2 cancelled", "4 done", "3 cancelled")
		if got := n.stats(nil).Tasks[0]; got.Done != 1 || got.Failed != 2 || got.Cancelled != 1 {
			t.Errorf("the statistics are %+v, want 1 done, 2 failed and 1 cancelled", got)
		}
	})
}
