package clients

import (
	"slices"
	"testing"
)

func TestOutboxRelaysOtherTenantsPastAFullOne(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.holdfast(t, "tenant", "edit", "Q", "full", "--max-jobs", "2")
	x.exec("INSERT INTO " + outboxSQL + ` (subject, headers, payload)
		SELECT 'q.a', '{"Holdfast-Tenant": "full"}', 'full' FROM generate_series(1, 2000)`)
	for range 10 {
		x.insert("q.a", `{"Holdfast-Tenant": "other"}`, "other")
	}
	x.relay()
	x.awaitRows(1998)
	x.insert("q.a", `{"Holdfast-Tenant": "other"}`, "other")
	x.awaitRows(1998)
	if others := slices.DeleteFunc(x.stored("Q"), func(p string) bool { return p != "other" }); len(others) != 11 {
		t.Errorf("%d of the other tenant's 11 jobs are stored", len(others))
	}
	x.holdfast(t, "tenant", "edit", "Q", "full", "--max-jobs", "unlimited")
	x.awaitRows(0)
	if stored := len(x.stored("Q")); stored != 2011 {
		t.Errorf("%d of 2011 jobs are stored", stored)
	}
}

func TestOutboxKeepsARowWhoseIDBelongsToAnotherTask(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	for _, task := range []string{"charge", "ship", "charge"} {
		x.insert("q."+task, `{"Holdfast-Id": "order-17"}`, task)
	}
	x.relay()
	x.awaitRows(0)
	x.wantStored("Q", "charge")
	const kept = " WHERE subject = 'q.ship' AND error LIKE '%of another task%'"
	if rows := x.number("SELECT count(*) FROM " + outboxSQL + kept); rows != 1 {
		t.Errorf("%d rows have the error, want 1", rows)
	}
}
