package jobs

import (
	"testing"
	"time"
)

func TestATransferredJobInheritsFromTheLaterJobsOfItsKey(t *testing.T) {
	t.Parallel()
	cfg := Config{AckWait: time.Minute, KeyPriority: true}
	from, to := newQueue(t, cfg), newQueue(t, cfg)
	first := from.publish(Job{Key: name(1), Priority: 1}, 0)
	to.last, to.jobs[first] = first, from.jobs[first]
	other := to.publish(Job{Priority: 4}, 0)
	raised := to.publish(Job{Key: name(1), Priority: 2}, 0)
	urgent := to.publish(Job{Key: name(1), Priority: 9}, 0)
	from.Transfer(from.jobs[first], to.Scheduler, to.now)
	to.failOver()
	for _, want := range []uint64{first, raised, urgent, other} {
		d := to.fetch()
		if d.Seq != want {
			t.Fatalf("got job %d, want %d", d.Seq, want)
		}
		to.Ack(d.Seq, d.ConsumerSeq, to.now)
		to.cancel(d.Seq)
	}
	if in := to.Info(); in.Ready+in.Blocked != 0 || to.Err() != nil {
		t.Errorf("%+v is left: %v", in, to.Err())
	}
}
