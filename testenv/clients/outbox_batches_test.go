package clients

import "testing"

func TestOutboxHoldsACallbackWhileAMemberStaysInTheTable(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	members := [][2]string{
		{"q.a", `{"Holdfast-Batch": "other,nested", "X": {}}`},
		{"q.a", `{"holdfast-batch": "pri\"ority", "Holdfast-Priority": "high"}`},
		{"q a", `{"Holdfast-Batch": 17}`},
		{"nowhere.a", `{"Holdfast-Batch": "typo"}`},
	}
	x.exec("BEGIN")
	x.insert("q.a", `{"Holdfast-Batch": "nested,pri\"ority,17,typo"}`, "first")
	x.insert("q.a", `{"Holdfast-Batch": "typo", "Holdfast-Tenant": "acme"}`, "acme")
	for _, m := range members {
		x.insert(m[0], m[1], "member")
	}
	for _, batch := range []string{"nested", `pri\"ority`, "17", "typo"} {
		x.insert("q.b", `{"Holdfast-After": "`+batch+`"}`, "callback")
	}
	x.insert("q.b", `{"Holdfast-After": "typo", "Holdfast-Tenant": "acme"}`, "acme")
	x.exec("COMMIT")
	x.relay()
	x.awaitRows(5)
	x.wantStored("Q", "first acme acme")

	x.exec("UPDATE " + outboxSQL + ` SET subject = 'q.a', headers = headers - 'X' - 'Holdfast-Priority', error = NULL
		WHERE payload = 'member'`)
	x.awaitRows(0)
	for _, batch := range []string{"nested", `pri"ority`, "17", "typo"} {
		checkOrder(t, x.holdfast(t, "job", "info", "Q", "--batch", batch), "closed", "2 pending")
	}
}
