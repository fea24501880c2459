package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	aheadSlots     = 2
	aheadRoundTrip = 10 * time.Millisecond
	aheadLease     = 10 * time.Second
)

// aheadTest serves the pulls of a worker with two slots from a deep backlog.
type aheadTest struct {
	*fakeServer

	stop     func()
	served   int // pulls
	duration atomic.Int64
	holds    atomic.Bool // the handlers ask for a hold
	running  atomic.Int64
	started  atomic.Int64
}

func withAheadTest(t *testing.T, test func(*testing.T, *aheadTest)) {
	withFake(t, func(t *testing.T, s *fakeServer, c *Client) {
		a := &aheadTest{fakeServer: s}
		s.intercept = func(m *nats.Msg) (answer *nats.Msg, _ error) {
			if strings.Contains(m.Subject, ".DECLARE.") {
				answer = text(fmt.Sprintf(`{"consumer":"workers","ack_wait":%d}`, aheadLease))
			}
			return answer, nil
		}
		a.duration.Store(int64(100 * time.Microsecond))
		a.stop = startWorker(t, c, Worker{Concurrency: aheadSlots, Grace: time.Minute}, a.handle)
		s.set(func() { s.latency = aheadRoundTrip })
		for range 30 {
			a.servePulls()
			pass(2 * aheadRoundTrip)
		}
		s.set(func() { s.replies = nil })
		test(t, a)
	})
}

func (a *aheadTest) handle(ctx context.Context, _ *Job, _ int) (int, error) {
	a.started.Add(1)
	if a.running.Add(1) > aheadSlots {
		a.t.Error("the concurrency is exceeded")
	}
	defer a.running.Add(-1)
	transport.Sleep(ctx, time.Duration(a.duration.Load()))
	if a.holds.Load() {
		return 0, HoldQueue(errors.New("429"), time.Minute)
	}
	return 0, nil
}

// openPulls returns the jobs that the unserved pulls ask for, ordinarily and ahead.
func (a *aheadTest) openPulls() (ordinary, ahead int) {
	for _, pull := range locked(a.fakeServer, &a.pulls)[a.served:] {
		var request pullRequest
		equal(a.t, json.Unmarshal(pull.Data, &request), nil)
		if request.Ahead {
			ahead += request.Batch
		} else {
			ordinary += request.Batch
		}
	}
	return ordinary, ahead
}

func (a *aheadTest) servePulls() {
	if ordinary, ahead := a.openPulls(); ordinary > 0 && ahead > 0 {
		a.t.Fatalf("the worker asks for %d jobs ahead, while it waits for %d others", ahead, ordinary)
	}
	a.serve(locked(a.fakeServer, &a.pulls)[a.served:])
}

func (a *aheadTest) serve(pulls []*nats.Msg) {
	for _, pull := range pulls {
		var request pullRequest
		equal(a.t, json.Unmarshal(pull.Data, &request), nil)
		a.served++
		m := &nats.Msg{Subject: pull.Reply, Header: nats.Header{wire.HeaderJobs: {strconv.Itoa(request.Batch)}}}
		for range request.Batch {
			for _, field := range []string{"q.number", "$JS.ACK.Q.workers.1.1.1.0.1000", "", "1"} {
				m.Data = wire.AppendField(m.Data, field)
			}
		}
		locked(a.fakeServer, &a.receive)(m)
	}
	synctest.Wait()
}

// holdJobs gives the worker as many slow jobs as it asks for, and returns how many of them have no slot.
func (a *aheadTest) holdJobs(duration time.Duration) int {
	_, ahead := a.openPulls()
	if ahead <= aheadSlots {
		a.t.Fatalf("the worker asks for %d jobs ahead", ahead)
	}
	a.duration.Store(int64(duration))
	a.servePulls()
	return ahead - aheadSlots
}

func (a *aheadTest) returned() int {
	return strings.Count(strings.Join(locked(a.fakeServer, &a.replies), "\n"), "+SNOOZE 0s (unstarted)")
}

func TestQuickHandlersLeaseAhead(t *testing.T) {
	withAheadTest(t, func(t *testing.T, a *aheadTest) {
		defer a.stop()
		ordinary, ahead := a.openPulls()
		equal(t, ahead > aheadSlots && ahead <= (1+aheadFactor)*aheadSlots, true)
		equal(t, ordinary, 0)
		a.servePulls()
		pass(time.Second)
		equal(t, len(locked(a.fakeServer, &a.replies)), ahead)
		equal(t, a.returned(), 0)
	})
}

func TestHeldJobsGoBackWhenHandlersBecomeSlow(t *testing.T) {
	withAheadTest(t, func(t *testing.T, a *aheadTest) {
		defer a.stop()
		held := a.holdJobs(3 * time.Second)
		pass((holdTrips + 2) * aheadRoundTrip)
		equal(t, a.returned(), held)
	})
}

func TestHeldJobsGoBackAtOnceOnAStop(t *testing.T) {
	withAheadTest(t, func(t *testing.T, a *aheadTest) {
		held := a.holdJobs(3 * time.Second)
		go a.stop()
		pass(aheadRoundTrip)
		equal(t, a.returned() > 0, true)
		pass(aheadRoundTrip)
		equal(t, a.returned(), held)
	})
}

func TestHeldJobsDoNotStartAfterAHold(t *testing.T) {
	withAheadTest(t, func(t *testing.T, a *aheadTest) {
		defer a.stop()
		a.holds.Store(true)
		held := a.holdJobs(time.Millisecond)
		pass(time.Second)
		equal(t, a.returned(), held)
	})
}

// A worker that was frozen reads a delivery long after its leases began.
func TestJobsThatAreLeasedAheadStartOnlyWhileTheirLeasesAreCertain(t *testing.T) {
	const handler = 25 * time.Millisecond // shorter than a job is held
	for name, test := range map[string]struct {
		frozen  time.Duration
		started int
	}{
		"before the first start":      {aheadLease, 0},
		"between two starts":          {aheadLease/2 - handler, aheadSlots},
		"until the pull is forgotten": {2 * aheadLease, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withAheadTest(t, func(t *testing.T, a *aheadTest) {
				defer a.stop()
				_, leased := a.openPulls()
				open, before := locked(a.fakeServer, &a.pulls)[a.served:], a.started.Load()
				a.duration.Store(int64(handler))
				pass(test.frozen)
				a.serve(open)
				pass(time.Second)
				equal(t, leased > 2*aheadSlots, true)
				equal(t, []int{int(a.started.Load() - before), a.returned()}, []int{test.started, leased - test.started})
			})
		})
	}
}

func TestAWorkerPullsOrdinarilyOnceTheServerHasDeclined(t *testing.T) {
	withAheadTest(t, func(t *testing.T, a *aheadTest) {
		defer a.stop()
		open := locked(a.fakeServer, &a.pulls)[a.served:]
		a.served += len(open)
		for _, pull := range open {
			header := nats.Header{"Status": {"404"}, "Description": {"No Messages"}}
			locked(a.fakeServer, &a.receive)(&nats.Msg{Subject: pull.Reply, Header: header})
		}
		synctest.Wait()
		ordinary, ahead := a.openPulls()
		equal(t, []int{ordinary, ahead}, []int{aheadSlots, 0})
	})
}
