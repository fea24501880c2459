package scenarios_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

const markedQuote = "{\"amount\":10 \t\t ,\"currency\":\"EUR\" \t\t }"

func (n *node) enqueueMarked() (reply string) {
	header := ingresstest.CoalescedHeader(1, unset.Header, "true")
	return n.Reply(n.Publish("s.charge", header, ingresstest.Fields("", markedQuote))).Body
}

func TestUnsetFieldsAreStoredOnlyFromTheirFeatureLevel(t *testing.T) {
	t.Parallel()
	for level, want := range map[int]bool{16: false, 17: true} {
		inWorld(t, Config{FeatureLevel: func() int { return level }}, func(t *testing.T, n *node) {
			n.CreateJobQueue(nil, nil)
			n.CreateConsumer("W", nil)
			declared := must[declare.Response](n, "JOB.DECLARE.S", m{})
			reply := n.enqueueMarked()
			if declared.UnsetFields != want || strings.Contains(reply, unset.Header) == want {
				t.Errorf("at level %d, unset_fields is %t, and an enqueue gets %s", level, declared.UnsetFields, reply)
			}
		})
	}
}

func TestOnlyTheOldPythonLibraryGetsNoUnsetFields(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		for pull, want := range map[string]string{
			`{"batch": 1, "holdfast_coalesce": true, "holdfast_worker": "old"}`: `{"amount":10}`,
			`{"batch":1,"holdfast_coalesce":true,"holdfast_worker":"new"}`:      markedQuote,
		} {
			n.enqueueMarked()
			if got := n.UnpackJobs(n.Reply(n.Pull("W", pull)))[0].Body; got != want {
				t.Errorf("the pull %s got %q, want %q", pull, got, want)
			}
		}
	})
}
