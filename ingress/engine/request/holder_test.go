package request

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// liveLeader is a leader on another node that is heard from all the time.
type liveLeader struct{}

func (liveLeader) GroupLeader(uint32) (string, time.Time) { return "n2", time.Now() }

func newCall(req jsapi.Request) *Call {
	return &Call{Req: req, Msg: &ports.Msg{Reply: "inbox"}, At: time.Now()}
}

func TestSparesAndOverflowAreFreedOnceTheLeaderIsHeardFrom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := NewHolder(&ports.Config{Node: "n1", HoldMax: 1}, liveLeader{})
		for range 2 {
			h.LeaveToLeader(newCall(jsapi.Request{Verb: jsapi.VerbStreamInfo}))
		}
		if h.Len() != 1 || len(h.overflow) != 1 {
			t.Fatalf("%d held and %d overflowed, want one each", h.Len(), len(h.overflow))
		}
		<-time.After(SureAfter)
		h.Retry(h.LeaveToLeader)
		h.SweepOverflow()
		if h.Len() != 0 || h.bytes != 0 || h.overflowBytes != 0 {
			t.Errorf("%d calls and %d bytes held, %d overflowed", h.Len(), h.bytes, h.overflowBytes)
		}
	})
}

func TestDeleteVoidsTheSpareCreateOfItsStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := NewHolder(&ports.Config{Node: "n1", HoldMax: 10}, liveLeader{})
		for _, stream := range []string{"S", "T"} {
			h.LeaveToLeader(newCall(jsapi.Request{Verb: jsapi.VerbStreamCreate, Stream: stream}))
		}
		h.VoidSpares(nil, &jsapi.Request{Verb: jsapi.VerbStreamDelete, Stream: "S"})
		h.VoidSpares(nil, &jsapi.Request{Verb: jsapi.VerbStreamInfo, Stream: "T"})
		var retried []string
		h.Retry(func(c *Call) { retried = append(retried, c.Req.Stream) })
		if !slices.Equal(retried, []string{"T"}) {
			t.Errorf("retried the creates of %v, want only T", retried)
		}
	})
}
