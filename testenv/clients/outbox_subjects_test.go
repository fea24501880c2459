package clients

import "testing"

// A message with several jobs cannot carry a schedule or an expectation.
func TestOutboxSendsRowsWithHeadersOfNATSAloneAndInOrder(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.holdfast(t, "queue", "edit", "Q", "--schedules")
	x.insert("q.a", "{}", "first")
	x.insert("q.a", `{"Nats-Expected-Last-Sequence": 1}`, "second")
	x.insert("q.a", "{}", "third")
	x.relay()
	x.awaitRows(0)
	x.wantStored("Q", "first second third")

	x.insert("q.hourly", `{"Nats-Schedule": "@every 1h", "Nats-Schedule-Target": "q.a"}`, "schedule")
	x.awaitRows(0)
	checkOrder(t, x.holdfast(t, "schedule", "ls", "Q"), "@every 1h")
}

func TestOutboxKeepsTheOrderOfASmallTransactionAcrossSubjects(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.exec("INSERT INTO " + outboxSQL + " (subject, payload_text) SELECT 'q.t' || i % 3, i::text FROM generate_series(1, 9) i")
	x.relay()
	x.awaitRows(0)
	x.wantStored("Q", "1 2 3 4 5 6 7 8 9")
}
