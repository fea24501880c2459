package scenarios_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAnIDOfAnotherTaskIsRejected(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		id := headerLines(jsapi.HdrJobID, "order-17")
		wantRejected := func(message string) {
			t.Helper()
			n.wantReason(n.Enqueue("s.ship", message, id), jsapi.CodeBadRequest, "id_taken", `job 1 of another task, "charge"`)
			if ack := n.PublishJob("s.charge", jsapi.HdrJobID, "order-17"); !ack.Duplicate || ack.Seq != 1 {
				t.Errorf("the repeat of the same task got %+v", ack)
			}
		}
		n.PublishJob("s.charge", jsapi.HdrJobID, "order-17")
		wantRejected("while it is stored")
		n.confirm(n.WantJobs(1)[0], "+ACK", "")
		wantRejected("while it has a record")
		n.WantError(n.Send("s.ship", header(jsapi.HdrJobID, "order-17", jsapi.HdrJobReuseID, "true"), ""),
			jsapi.CodeBadRequest, "another task")

		reply := n.Reply(n.Enqueue("s.ship", "many", slices.Repeat([]string{id}, 1000)...)).Body
		if named := strings.Count(reply, `"id_taken"`); named != 1000 {
			t.Errorf("%d of 1000 errors have their reason", named)
		}
		n.WantMessages(0, "after the rejections")
	})
}

func TestTasksMayShareSomeIDs(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.charge", jsapi.HdrJobID, "dead")
		n.confirm(n.WantJobs(1)[0], "+TERM", "")
		n.PublishJob("s.ship", jsapi.HdrJobID, "dead", jsapi.HdrJobReuseID, "true")
		n.PublishJob("s.charge", jsapi.HdrJobID, "dead", jsapi.HdrJobTenant, "acme")
		n.PublishJob("s.charge", "X-Holdfast-Alias", "alias")
		n.PublishJob("s.ship", "X-Holdfast-Alias", "alias")
		n.WantMessages(4, "after a reuse, another tenant and two aliases")
	})
}

func TestAnIDDistinguishesTasksWithLongNames(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		prefix := "s." + strings.Repeat("t", 200)
		n.PublishJob(prefix+"a", jsapi.HdrJobID, "order-17")
		n.WantError(n.Send(prefix+"b", header(jsapi.HdrJobID, "order-17"), ""), jsapi.CodeBadRequest, "another task")
	})
}
