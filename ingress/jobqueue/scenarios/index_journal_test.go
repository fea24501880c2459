package scenarios_test

import (
	"math"
	"strconv"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const busyJobs, busyKeys = 1200, 600

// busyQueue stores two jobs for each of busyKeys keys, fast enough for the index to start a journal.
func (n *node) busyQueue() {
	n.CreateJobQueue(nil, nil)
	n.CreateConsumer("W", m{"max_ack_pending": busyJobs})
	for range busyJobs / busyKeys {
		n.Burst(busyKeys, func(i int) (string, string) {
			return "s.a", header(jsapi.HdrJobKey, strconv.Itoa(i), jsapi.HdrJobTenant, strconv.Itoa(i%100))
		})
	}
}

// journalRows counts the stored rows of the journal of the first consumer.
func (n *node) journalRows() (rows int) {
	n.T.Helper()
	from, to := []byte{0, 0, 0, 1, 0xf0}, []byte{0, 0, 0, 2}
	if _, err := n.Group.Store.JobRows(1, from, to, math.MaxInt32, func(_, _ []byte) bool {
		rows++
		return true
	}); err != nil {
		n.T.Fatal(err)
	}
	return rows
}

// inBusyQueue calls f while the leases of ten running jobs are only in the journal.
func inBusyQueue(t *testing.T, f func(t *testing.T, n *node, running []sent)) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.busyQueue()
		before := n.journalRows()
		running := n.Fetch(10)
		if before == 0 || n.journalRows() <= before {
			t.Fatalf("the journal has %d rows, and had %d before the deliveries", n.journalRows(), before)
		}
		f(t, n, running)
	})
}

// runAll acks jobs until none is ready, and counts the deliveries and the second attempts among them.
func (n *node) runAll() (ran, retries int) {
	for batch := n.Fetch(busyJobs); len(batch) > 0; batch = n.Fetch(busyJobs) {
		for _, job := range batch {
			if reply, _ := jsapi.ParseAckReply(job.Reply); reply.Delivered == 2 {
				retries++
			}
			n.Hub.Client.Inject(Msg{Subject: job.Reply, Data: []byte("+ACK")})
		}
		ran += len(batch)
		wait()
	}
	return ran, retries
}

func TestJournalKeepsLeasesAndAttempts(t *testing.T) {
	t.Parallel()
	for name, ackAndReload := range map[string]func(n *node, job sent){
		"rebuild": func(n *node, job sent) { n.Replan(func() { n.Ack(job.Reply, "+ACK") }) },
		"failover": func(n *node, job sent) {
			n.confirm(job, "+ACK", "")
			n.FailOver()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBusyQueue(t, func(t *testing.T, n *node, running []sent) {
				n.confirm(running[1], `-NAK {"delay":1}`, "")
				ackAndReload(n, running[0])
				pass(2 * time.Second)
				n.WantCounts(jsapi.JobCounts{Running: 8, Ready: busyKeys - 8, Blocked: busyKeys - 1})
				for _, job := range running[2:] {
					n.confirm(job, "+WPI", "")
					n.confirm(job, "+ACK", "")
				}
				if ran, retries := n.runAll(); ran != busyJobs-9 || retries != 1 {
					t.Fatalf("%d jobs ran, %d of them for the second time", ran, retries)
				}
				pass(5 * time.Second)
				n.wantJobRows(1)
			})
		})
	}
}

func TestPurgeCoversTheJournal(t *testing.T) {
	inBusyQueue(t, func(_ *testing.T, n *node, running []sent) {
		must[m](n, "STREAM.PURGE.S", m{})
		n.FailOver()
		n.WantCounts(jsapi.JobCounts{Running: 10})
		for _, job := range running {
			n.Ack(job.Reply, "+ACK")
		}
		n.WantJobs()
		pass(5 * time.Second)
		n.wantJobRows(1)
	})
}

func TestDeletingAConsumerDeletesItsJournal(t *testing.T) {
	inBusyQueue(t, func(t *testing.T, n *node, _ []sent) {
		must[m](n, "CONSUMER.DELETE.S.W", nil)
		pass(5 * time.Second)
		n.wantJobRows(0)
		n.CreateConsumer("W", m{"max_ack_pending": busyJobs})
		if ran, _ := n.runAll(); ran != busyJobs {
			t.Errorf("%d jobs ran under the new consumer", ran)
		}
	})
}
