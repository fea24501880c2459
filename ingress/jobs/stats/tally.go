package stats

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Event is something that happens to a job.
type Event uint8

// The events. The duration of Started is the job's wait. That of Done and Failed is its run time, or 0 if unknown.
const (
	Enqueued Event = iota
	Started
	Done
	Failed
	Dead
	Cancelled
)

// Tally counts events. Its fields are those of jsapi.JobActivity.
type Tally struct {
	Enqueued, Done, Failed, Dead, Cancelled uint64
	Wait, Run                               Histogram
}

func (t *Tally) countEvent(event Event, d time.Duration) {
	switch event {
	case Enqueued:
		t.Enqueued++
	case Started:
		t.Wait.observe(d)
		return
	case Done:
		t.Done++
	case Failed:
		t.Failed++
	case Dead:
		t.Dead++
	case Cancelled:
		t.Cancelled++
	}
	if d > 0 {
		t.Run.observe(d)
	}
}

func (t *Tally) add(other *Tally) {
	t.Enqueued += other.Enqueued
	t.Done += other.Done
	t.Failed += other.Failed
	t.Dead += other.Dead
	t.Cancelled += other.Cancelled
	t.Wait.merge(&other.Wait)
	t.Run.merge(&other.Run)
}

func (t *Tally) eventCount() uint64 {
	return t.Enqueued + t.Wait.Count() + t.Done + t.Failed + t.Dead + t.Cancelled
}

func (t *Tally) toActivity() jsapi.JobActivity {
	return jsapi.JobActivity{
		Enqueued: t.Enqueued, Done: t.Done, Failed: t.Failed, Dead: t.Dead, Cancelled: t.Cancelled,
		Wait: t.Wait.percentiles(), Run: t.Run.percentiles(),
	}
}

// Tallies are indexed by the name of a task.
type Tallies map[string]*Tally

// forTask returns the tally of a task, which it creates if needed.
func (all Tallies) forTask(task string) *Tally {
	t := all[task]
	if t == nil {
		t = new(Tally)
		all[task] = t
	}
	return t
}

func (all Tallies) sum() (sum Tally) {
	for _, t := range all {
		sum.add(t)
	}
	return sum
}
