package loop

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// The tests of package holdfast run the whole loop against a scripted server, and those of ingress/worker against real ones.

func TestPullsAreBoundedUnlessSmallJobsAreFlowing(t *testing.T) {
	var budget pullBudget
	now := time.Now()
	budget.noteDelivery(&shipment{count: 1, bytes: 100, arrived: now})
	if flowing, later := budget.limit(100, now), budget.limit(100, now.Add(time.Minute)); flowing != 0 || later != pullBytes {
		t.Errorf("the limit is %d while small jobs are flowing, and later %d", flowing, later)
	}
	budget.noteDelivery(&shipment{count: 1, bytes: 100_000, arrived: now})
	for _, test := range []struct {
		status       string
		unused, want int
	}{{statusPullFull, 1, pullBytes}, {statusPullFull, pullBytes, 2 * pullBytes}, {statusPullTooLarge + " of 1000", 0, 0}} {
		header := nats.Header{"Status": {test.status}, "Nats-Pending-Bytes": {strconv.Itoa(test.unused)}}
		if !budget.noteStatus(&nats.Msg{Header: header}) || budget.limit(100, now) != test.want {
			t.Errorf("after %+v, the limit is %d", test, budget.limit(100, now))
		}
	}
}

func TestFullClientDropsValuesButNoVoid(t *testing.T) {
	const void = `{"type":"void","step":"a"}`
	buffer := outputBuffer{total: new(atomic.Int64)}
	buffer.total.Store(maxClientOutput)
	for _, line := range []string{"1", "2", void, "3"} {
		buffer.add(line)
	}
	buffer.number(maxRunOutput)
	if !slices.Equal(buffer.numbered, []string{gapLine, void, gapLine}) {
		t.Errorf("the buffer has %q", buffer.numbered)
	}
}

// closingLink stops a worker and closes its connection in the middle of a health check.
type closingLink struct {
	transport.Link

	stop func()
}

func (closingLink) LastError() error { return nil }

func (l closingLink) Status() nats.Status {
	l.stop()
	return nats.CLOSED
}

type healthOwner struct {
	Owner

	t *testing.T
}

func (o healthOwner) NoteHealth(problem error) { o.t.Errorf("the owner was told of %v", problem) }

func TestStoppedWorkerDoesNotReportTheClosedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(nil, Config{}, healthOwner{t: t})
		w.conn = transport.New(closingLink{stop: sync.OnceFunc(func() { close(w.stopped) })}, "")
		w.watchHealth()
	})
}

func TestOnlyTheReadOfAPageWaitsLongerAfterEachTimeout(t *testing.T) {
	read, ack := []*Reply{{Body: "+ACK"}, {Body: "+READ 0"}}, []*Reply{{Body: "+ACK"}}
	const first = transport.AnswerTimeout
	got := []time.Duration{
		nextTimeout(first, read, nats.ErrTimeout), nextTimeout(maxReadTime, read, nats.ErrTimeout),
		nextTimeout(first, read, nats.ErrNoResponders), nextTimeout(first, ack, nats.ErrTimeout),
	}
	if want := []time.Duration{2 * first, maxReadTime, first, first}; !slices.Equal(got, want) {
		t.Errorf("the timeouts are %v, want %v", got, want)
	}
}
