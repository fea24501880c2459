package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestACounterAddsEachIncrementOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_counter": true, "allow_atomic": true, "max_msgs_per_subject": 1})
		add := func(by string, kv ...string) string {
			return n.Publish("s.a", header(append(kv, jsapi.HdrIncr, by)...), "")
		}
		var first, second string
		n.Replan(func() { first, second = add("+5", jsapi.HdrMsgID, "id"), add("-2", jsapi.HdrCounterSources, "{") })
		n.WantAck(first, `{"stream":"S","seq":1,"val":"5"}`)
		n.WantAck(second, `{"stream":"S","seq":2,"val":"3"}`)
		n.FailOver()
		n.WantAck(add("+5", jsapi.HdrMsgID, "id"), `{"stream":"S","seq":1,"duplicate": true}`)
		one := []string{jsapi.HdrIncr, "1"}
		n.WantError(n.Atomically(one, nil), jsapi.CodeMessageIncrMissing, "")
		n.WantAck(n.Atomically(one, one), batchAck(4, 2))
		n.WantAck(add("100000000000000000000"), `{"stream":"S","seq":5,"val":"100000000000000000005"}`)
		n.wantStoredAt(5, "s.a", header(jsapi.HdrIncr, "100000000000000000000"), `{"val":"100000000000000000005"}`)
	})
}
