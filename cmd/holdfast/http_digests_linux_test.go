package main

import "testing"

func TestHTTPGivesAMessageToADigest(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	const name, message, key = "Holdfast-Unique: ada", `Holdfast-Message: alerts {"disk": "full"}`, "Idempotency-Key: event-1"
	g.expect("POST /tasks/a", "1", `202 {"seq":1,"duplicate":false}`, name, message)
	g.expect("POST /tasks/a", "1", `202 {"seq":1,"duplicate":false}`, name, message, key)
	g.expect("POST /tasks/a", "1", `202 {"seq":1,"duplicate":true}`, name, message, key)
	g.expect("POST /tasks/a", "1", "400.*needs Holdfast-Unique", message)
	shop.call("INFO", `{"seq":1}`, `"unread":{"alerts":2}`)
}
