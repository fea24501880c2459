package cases

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestARecurringJobSurvivesLeaderKills(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("takes a minute; set SOAK=1")
	}
	const period, kills, between = 2 * time.Second, 3, 15 * time.Second
	e := testcluster.Start(t, 3, testcluster.Options{Failover: true})
	c := connect(t, e, 0)
	s := c.stream(&jetstream.StreamConfig{
		Name: "REPORTS", Subjects: []string{"reports.>"}, Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew,
		AllowMsgSchedules: true, Metadata: map[string]string{"holdfast.jobs": "true"},
	})
	workers := c.consumer(s, &jetstream.ConsumerConfig{Durable: "workers"})
	_, err := c.js.Publish(bounded(t), "reports.schedule", nil,
		jetstream.WithScheduleEvery(period), jetstream.WithScheduleTarget("reports.run"))
	if err != nil {
		t.Fatal(err)
	}
	for range kills {
		<-time.After(between)
		id := leader(t, s)
		e.Kill(id)
		leader(t, s) // waits for the next one
		e.Launch(id)
	}
	<-time.After(between)

	// Each job names the time of the next firing. A firing that was repeated or lost breaks that chain.
	var due time.Time
	jobs, late := c.fetch(workers, int(c.state(s).Msgs)-1), 0
	for _, job := range jobs {
		meta, _ := job.Metadata()
		next, err := time.Parse(time.RFC3339, job.Headers().Get("Nats-Schedule-Next"))
		if err != nil || job.Subject() != "reports.run" || meta.Timestamp.Before(due) || !next.After(due) {
			t.Fatalf("%s %v was stored at %v, after a job that announced %v", job.Subject(), job.Headers(), meta.Timestamp, due)
		}
		if !due.IsZero() && next.Sub(due) != period {
			late++
			if meta.Timestamp.Sub(due) < period {
				t.Errorf("the firing due at %v is followed by that of %v, although it was on time", due, next)
			}
		}
		due = next
	}
	if len(jobs) <= kills {
		t.Errorf("only %d jobs", len(jobs))
	}
	t.Logf("%d jobs, of which %d made up for firings during a failover", len(jobs), late)
}

// TestAMillionSchedulesFireAtOnce logs how long that takes, and how long a publish waits meanwhile.
func TestAMillionSchedulesFireAtOnce(t *testing.T) {
	if os.Getenv("SOAK") == "" {
		t.Skip("takes two minutes; set SOAK=1")
	}
	const total = 1_000_000
	c := connect(t, testcluster.Start(t, 1, testcluster.Options{}), 0)
	s := c.stream(&jetstream.StreamConfig{Name: "MANY", Subjects: []string{"many.>"}, AllowMsgSchedules: true})
	due := time.Now().Add(45 * time.Second)
	for i := range total {
		_, err := c.js.PublishMsgAsync(nats.NewMsg(fmt.Sprint("many.", i)),
			jetstream.WithScheduleAt(due), jetstream.WithScheduleTarget("many.fired"), jetstream.WithStallWait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
	}
	<-c.js.PublishAsyncComplete()
	t.Logf("%d schedules are stored %v before they are due", c.state(s).Msgs, time.Until(due))
	<-time.After(time.Until(due) - time.Second)
	var slowest time.Duration
	began, plain := time.Now(), uint64(0)
	for c.state(s).LastSeq < 2*total+plain {
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("%d schedules have not fired", 2*total+plain-c.state(s).LastSeq)
		}
		sent := time.Now()
		c.publish("many.plain", "x")
		slowest, plain = max(slowest, time.Since(sent)), plain+1
	}
	if left := c.state(s).Msgs - plain; left != total {
		t.Errorf("%d messages are left of %d schedules", left, total)
	}
	t.Logf("fired in %v; the slowest of %d publishes took %v", time.Since(began), plain, slowest)
}
