package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// suspendOnAsk lets the next job of a queue open an ask as a library would, and returns the ask's ID.
func (q queueTest) suspendOnAsk(queue string, seq int) string {
	q.t.Helper()
	id := fmt.Sprintf("%d-AAAAAAAAAAAAAAAA", seq)
	q.replyToNextJob(queue, fmt.Sprintf(`+JOURNAL {"at":0,"count":1,"asks":[{"id":%q,"state":"open"}]}`+"\n"+
		`{"kind":"ask","name":"approve","state":"waiting","ask":%[1]q,"accepts":["boolean"]}`+"\t"+`{"invoice":17}`+"\n"+
		`+AWAIT {"suspend":true,"waits":[{"name":"approve","ask":%[1]q}]}`, id))
	return id
}

func (q queueTest) replyToNextJob(queue, reply string) {
	q.t.Helper()
	nc, err := nats.Connect(q.url)
	q.must(err)
	defer nc.Close()
	pull := []byte(`{"batch":1,"holdfast_workflows":true}`)
	m, err := nc.RequestWithContext(q.t.Context(), "$JS.API.CONSUMER.MSG.NEXT."+queue+".workers", pull)
	q.must(err)
	m, err = nc.RequestWithContext(q.t.Context(), m.Reply, []byte(reply))
	q.must(err)
	if len(m.Data) > 0 {
		q.t.Fatalf("the reply got %s", m.Data)
	}
}

func TestJobListsAndAnswersAsks(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.job(shell.ExitOK, "asks Q", "No ask is open")
	j.job(shell.ExitOK, "add Q pay 1 --tenant acme")
	first := j.suspendOnAsk("Q", 1)
	j.add("q.pay")
	second := j.suspendOnAsk("Q", 2)

	j.job(shell.ExitOK, "asks Q --limit 1", first+` 1 acme approve none {"invoice":17}`, "--from 2")
	if out := j.job(shell.ExitOK, "asks Q --tenant acme --json", `"invoice"`); strings.Contains(out, second) {
		t.Errorf("the list has another tenant's ask: %s", out)
	}
	j.job(shell.ExitOK, "info Q 1", "It waits for an answer to approve", "holdfast job answer Q "+first, "began to wait")
	j.job(shell.ExitUsage, "answer Q "+first+" yes", "not JSON")
	j.job(shell.ExitFailed, "answer Q "+first+" 1", "takes a boolean, such as true, but the answer is a number")
	j.job(shell.ExitFailed, "answer Q 1 true", "ID of an ask")
	j.job(shell.ExitOK, "answer Q "+first+" true", "Job 1 has the answer.", "If its worker rejects")
	j.job(shell.ExitFailed, "answer Q "+first+" false", "has an answer already")
	j.job(shell.ExitOK, "cancel Q 2")
	j.job(shell.ExitFailed, "answer Q "+second+" true", "is closed: its job is cancelled")
}

func TestHTTPListsAndAnswersAsks(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t)
	const asks = shopPath + "/asks"
	g.expect("GET "+asks, "", `200 {"asks":\[\]}`)
	g.expect("POST /tasks/pay?tenant=acme", "1", "202")
	first := g.suspendOnAsk("SHOP", 1)
	g.expect("POST /tasks/pay", "2", "202")
	second := g.suspendOnAsk("SHOP", 2)

	g.expect("GET "+asks+"?tenant=acme", "", `200 {"asks":\[{"id":"`+first+`","name":"approve","question":{"invoice":17},[^}]*}\]}`)
	g.expect("GET "+asks+"?from=2", "", `200 {"asks":\[{"id":"`+second)
	g.expect("GET "+asks+"?from=x", "", "400.*earlier page")
	g.expect(signRequest("GET "+asks), "", "400.*needs a login")
	g.expect("POST "+asks+"/"+first, "", "400.*needs a value")
	g.expect("POST "+asks+"/"+first+"?tenant=globex", "true", `410.*"reason":"closed"`)
	g.expect("POST "+asks+"/"+first, `"yes"`, "400.*takes a boolean, such as true")
	click := func(ask, outcome string) {
		link := signRequest("POST " + asks + "/" + ask + "?value=true&redirect=http://127.0.0.1/{outcome}")
		g.readUntil(g.sendRaw(link, "\r\n"))("Location: http://127.0.0.1/" + outcome)
	}
	click(first, "stored")
	click(first, "duplicate")
	g.expect("POST "+asks+"/"+first, "false", `200 {"seq":1,"state":"ready","duplicate":true}`)
	g.expect("DELETE /jobs/2", "", "200")
	g.expect("POST "+asks+"/"+second, "true", `410.*cancelled.*"reason":"closed"`)
	click(second, "closed")
}

func TestHTTPASignalLinkCountsOnceAcrossRestarts(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t)
	g.expect("POST /tasks/pay", "1", "202")
	link := signRequest("POST /jobs/1/signals/ok?value=true")
	g.expect(link, "", `200.*"duplicate":false`)
	g.replyToNextJob("SHOP", `+RESTART {"signals":["ok"]}`+"\n2")
	g.expect(link, "", `200.*"duplicate":true`)
	g.expect("POST /jobs/1/signals/ok", "true", `200.*"duplicate":false`)
}

func TestHTTPStoresLargeBodies(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t)
	event := `"` + strings.Repeat(`\"`, 950<<10/2) + `"` // body_field doubles it
	g.expect(signRequest("POST /tasks/hook?body_field=body"), event, `202 {"seq":1,`)
	event = `[` + strings.Repeat(`{"name":"value of a field"},`, 4<<20/28-1) + `{}]`
	g.expect(signRequest("POST /tasks/hook?body_field=body&time_field=at"), event, `202 {"seq":2,`)
	largest := `"` + strings.Repeat("v", 4<<20-2) + `"`
	for _, request := range []string{"POST /tasks/a", "POST /jobs/1/signals/a", "POST /jobs/1/messages/a"} {
		g.expect(request, largest, "20[02] ")
		g.expect(request, largest+" ", "413.*--max-body")
	}
}
