//go:build released

package suite

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
)

// orderResults has the kinds of orders, which are named for what suspends them, and what each must observe.
var orderResults = map[string]any{
	"sleep":   nil,
	"signal":  arrived("T1"),
	"timeout": object{"received": false, "value": nil},
	"map":     list{"parcel", "parcel"},
	"retry":   "pack",
	"card":    "invoice",
}

// A store plays the handlers of orders on any worker. The argument of an order is its group, a slash, and its kind.
type store struct {
	queue
	outage atomic.Bool // cards are declined, packing fails, and parcels wait

	mu        sync.Mutex
	succeeded map[string]int // how often the function of each step has returned a value
}

// serve starts a worker and plays its runs. It returns the function that stops the worker.
func (s *store) serve(l language, settings object) (stop func()) {
	var playing sync.WaitGroup
	s.t.Cleanup(playing.Wait)
	p := s.start(l)
	stopped := p.work(object{"on_failure": true, "grace_ms": 100}, settings)
	var steps sync.Map // the latest step of each run
	playing.Go(func() {
		for {
			select {
			case started := <-p.runs:
				r := orderRun{s, run{started, p}, &steps, settings != nil}
				playing.Go(r.play)
			case started := <-p.tries:
				step, _ := steps.Load(started.Run)
				playing.Go(step.(func())) //nolint:errcheck // the map holds nothing else
			case <-p.exited:
				return
			}
		}
	})
	return func() {
		p.signal(syscall.SIGTERM)
		stopped.ok()
	}
}

// An orderRun is one run of an order, or of a parcel, which is the child of an order.
type orderRun struct {
	store    *store
	run      run
	steps    *sync.Map
	workflow bool
}

func (r orderRun) do(do string, fields ...object) (json.RawMessage, *failure) {
	return r.run.p.outcome(append(fields, object{"do": do, "run": r.run.Run})...)
}

func (r orderRun) name() string { return strings.Trim(string(r.run.Value), `"`) }

// step runs a step whose value is its name. During the outage, its function ends with the fields of outageError, if any.
func (r orderRun) step(name string, outageError, options object) (json.RawMessage, *failure) {
	r.steps.Store(r.run.Run, func() {
		if outageError != nil && r.store.outage.Load() {
			_, _ = r.do("fail", outageError) // the step reports the outcome
			return
		}
		r.store.mu.Lock()
		r.store.succeeded[r.name()+"/"+name]++
		r.store.mu.Unlock()
		_, _ = r.do("return", object{"value": name})
	})
	reply, err := r.do("step", object{"name": name, "remote": true}, options)
	return decode[line](r.store.t, reply).Value, err
}

// play ends at the first error, which has then ended the handler too.
func (r orderRun) play() {
	_, kind, isOrder := strings.Cut(r.name(), "/")
	switch {
	case r.run.Failure.State != "":
		r.store.t.Errorf("the failure task runs for %s: %+v", r.name(), r.run.Failure)
	case !isOrder && r.store.outage.Load():
		_, _ = r.do("snooze", object{"ms": hourMS})
	case !isOrder:
		_, _ = r.do("return", object{"value": r.name()})
	default:
		if observed, err := r.order(kind); err == nil {
			_, _ = r.do("return", object{"value": observed})
		}
	}
}

func (r orderRun) order(kind string) (observed json.RawMessage, err *failure) {
	if _, err := r.step("reserve", nil, nil); err != nil {
		return nil, err
	}
	switch kind {
	case "sleep":
		observed, err = r.do("sleep", forAnHour("cooling-off"))
	case "signal", "timeout":
		observed, err = r.do("wait_for", forAnHour("packed"))
	case "map":
		parcel := object{"value": "parcel"}
		observed, err = r.do("map", object{"name": "parcels", "task": "remote", "items": list{parcel, parcel}})
	case "retry":
		observed, err = r.step("pack", object{"text": "no boxes", "retry_ms": hourMS}, nil)
	case "card":
		observed, err = r.collectPayment()
	}
	if err != nil {
		return nil, err
	}
	if _, err := r.step("ship", nil, nil); err != nil {
		return nil, err
	}
	_, err = r.do("wait_for", forAnHour("delivered")) // a further run replays all that came before
	return observed, err
}

// collectPayment tries a card. If that fails, it sends an invoice and sleeps. A task catches any error, and a workflow StepFailedError.
func (r orderRun) collectPayment() (json.RawMessage, *failure) {
	paid, err := r.step("card", object{"text": "declined"}, object{"catch": !r.workflow, "recover": true})
	if err == nil || (r.workflow && err.Kind != "step_failed") {
		return paid, err
	}
	paid, err = r.step("invoice", nil, nil)
	if err == nil {
		_, err = r.do("sleep", forAnHour("terms"))
	}
	return paid, err
}

// A suspendedOrder has the info of its job from before the upgrade.
type suspendedOrder struct {
	job
	name, kind string
	before     jobInfo
}

// suspend starts one order of each kind. A map's parcels have the next two sequences.
func (s *store) suspend(caller *program, group string) (orders []suspendedOrder) {
	for kind := range orderResults {
		name := group + "/" + kind
		j := caller.enqueue("remote", name, object{"max_attempts": 2})
		orders = append(orders, suspendedOrder{j, name, kind, s.await(j.Seq, "waiting", "delayed")})
		if kind == "map" {
			s.await(j.Seq+1, "delayed")
			s.await(j.Seq+2, "delayed")
		}
	}
	return orders
}

// wake requires that the orders still have their deadlines, and then ends their waits.
func (s *store) wake(orders []suspendedOrder) {
	for _, o := range orders {
		now := s.info(o.Seq)
		equal(s.t, "the state and the deadline of "+o.name, fmt.Sprint(now.State, now.Due), fmt.Sprint(o.before.State, o.before.Due))
		switch o.kind {
		case "signal":
			o.deliver("signal", "packed", "T1")
		case "map":
			o.p.send("run_now", object{"seq": o.Seq + 1}).ok()
			o.p.send("run_now", object{"seq": o.Seq + 2}).ok()
		default:
			o.send("run_now").ok()
		}
	}
}

// finish requires the right result of each order, and that only the right steps have succeeded, once each.
func (s *store) finish(orders []suspendedOrder) {
	for _, o := range orders {
		eventually(s.t, func() error { return match(o.name+": the awaited signal", s.info(o.Seq).WaitingForSignal, "delivered") })
		o.deliver("signal", "delivered", true)
		o.result().is(orderResults[o.kind])

		want := map[string]int{o.name + "/reserve": 1, o.name + "/ship": 1}
		if step, ok := orderResults[o.kind].(string); ok {
			want[o.name+"/"+step] = 1
		}
		s.mu.Lock()
		got := maps.Clone(s.succeeded)
		s.mu.Unlock()
		maps.DeleteFunc(got, func(step string, _ int) bool { return !strings.HasPrefix(step, o.name+"/") })
		equal(s.t, "the steps that have succeeded", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// Release 0.8.0 is the last one whose plain tasks have steps.
func TestTasksFinishAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		c := startReleasedNode(t)
		s := &store{queue: newQueueOn(t, c), succeeded: map[string]int{}}
		caller := s.start(l)
		s.outage.Store(true)
		stop := s.serve(l.released(), nil)
		onRelease, putOff, resting := s.suspend(caller, "release"), s.suspend(caller, "put-off"), s.suspend(caller, "resting")
		upgradeNode(t, c)
		s.outage.Store(false)

		// The release's worker continues its jobs. It would charge the card as well, which is why tasks have lost their steps.
		onRelease = slices.DeleteFunc(onRelease, func(o suspendedOrder) bool { return o.kind == "card" })
		s.wake(onRelease)
		s.finish(onRelease)
		stop()

		// The library is upgraded, but the handler is still a task.
		stop = s.serve(l, nil)
		s.wake(putOff)
		for _, o := range putOff {
			eventually(t, func() error {
				info := s.info(o.Seq)
				return match(o.name, fmt.Sprint(info.State, " ", info.Attempts-o.before.Attempts, " ", info.PutOff), "^delayed 0 .*workflow")
			})
			equal(t, "the checkpoint of "+o.name, string(s.info(o.Seq).Checkpoint), string(o.before.Checkpoint))
		}
		stop()

		s.serve(l, asWorkflow)
		s.finish(putOff)
		s.wake(resting)
		s.finish(resting)
		equal(t, "dead letters", s.state("_DEAD").LastSeq, 0)
	})
}
