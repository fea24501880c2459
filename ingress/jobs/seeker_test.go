package jobs

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestQueriesPassFewDeletedRows(t *testing.T) {
	t.Parallel()
	const most = probeRows * maxEmptyProbes
	q := newQueue(t, Config{})
	for range 2 * most {
		seq := q.publish(Job{}, time.Hour)
		q.rows.Put(q.Scheduler.rows.numberKey(rowkind.Job, seq), nil)
		q.rows.Delete(q.Scheduler.rows.numberKey(rowkind.Job, seq))
		q.cancel(seq)
	}
	last := q.publish(Job{}, time.Hour)
	q.Move(q.jobs[last], q.now+int64(time.Minute), q.now)
	bounded := func(name string, call func()) {
		t.Helper()
		q.rows.cost = cost{}
		if call(); q.rows.tombstones > most {
			t.Fatalf("%s passed %d deleted rows", name, q.rows.tombstones)
		}
	}
	bounded("Find", func() {
		if seqs, complete := q.Find(jsapi.JobDelayed, q.now); complete {
			t.Errorf("Find reports %v as all delayed jobs", seqs)
		}
	})
	for seq := uint64(0); seq != last; {
		if bounded("NextRetry", func() { seq, _ = q.NextRetry(seq+1, q.now) }); seq == 0 {
			t.Fatal("NextRetry has missed the job")
		}
	}
	for q.review.start(); q.Reviewing(); {
		bounded("Review", func() { q.Review(q.now) })
	}
}
