package main

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const (
	asForm = "Content-Type: application/x-www-form-urlencoded"
	asJSON = "Content-Type: application/json"
)

func TestHTTPLinksSignTheOptionsOfAJob(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	hook := signRequest(`POST /tasks/a?max_attempts=1&key=ledger&key_field=user.id&ttl=1d&id_field=id&reuse_id=true&fixed_headers={"X-From":"shop"}`)
	const options = "Holdfast-Max-Attempts:[1] Holdfast-Reuse-Id:[true] Nats-TTL:[24h0m0s] X-From:[shop]]"
	g.expect(hook, `{"id":1}`, "202", "Holdfast-Max-Attempts: 9")
	shop.wantStored("SHOP", 1, `shop.a {"id":1} map[Holdfast-Id:[1] Holdfast-Key:[ledger] `+options)
	shop.send(shop.take("workers", "a", ""), "-NAK", "")
	g.expect("GET /jobs/1?wait=2m", "", `200.*"dead"`)
	g.expect(hook, `{"id":1,"user":{"id":7}}`, `202 {"seq":2,"duplicate":false`)
	shop.wantStored("SHOP", 2, `shop.a {"id":1,"user":{"id":7}} map[Holdfast-Id:[1] Holdfast-Key:[7] `+options)
	g.expect(hook, "x=y&id=1", `202 {"seq":2,"duplicate":true`, asForm)
	g.expect(hook, "--b\r\nContent-Disposition: form-data; name=\"id\"\r\n\r\n1\r\n--b--\r\n", `202 {"seq":2,"duplicate":true`,
		"Content-Type: multipart/form-data; boundary=b")
	g.expect(hook, `{"text":"&id=1&"}`, "400.*no ID", asForm)

	for query, want := range map[string]string{
		"key=a%0D%0AHoldfast-Delay:1h": "control characters", "key_field=bad": "the key must", "key_field=none": "add the parameter key",
		"max_attempts=0": "1 to 10000", "reuse_id=no": "only be true", `fixed_headers={"nats-rollup":"all"}`: "cannot set",
		`fixed_headers={"a":"b\nc"}`: "cannot set", "fixed_headers=null": "JSON object", "time_field=at": "needs the parameter body_field",
		"reply=a&reply_type=text/html": "text/xml", "reply=a&wait=1s": "leave wait out", "redirect=javascript:a": "whole URL",
	} {
		g.expect(signRequest("POST /tasks/a?"+query), `{"bad":"a\nb"}`, "400.*"+want)
	}
	g.expect("POST /tasks/a?key=a", "", "400.*either", "Holdfast-Key: b")
	g.expect("POST /tasks/a?redirect=https://other.test/{outcome}", "", "400.*only a signed link")
}

func TestHTTPTakesLabelsExceptFromTheHolderOfALink(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	const own = `Holdfast-Labels: {"order":"18"}`
	g.expect("POST /tasks/a", "1", "202", own)
	g.expect("GET /jobs/1", "", `200.*"labels":{"order":"18"}`)
	g.expect("POST /tasks/a", "1", "400.*control character", `Holdfast-Labels: {"order":"\n"}`)
	link := signRequest(`POST /tasks/a?labels={"order":"17"}`)
	g.expect(link, "1", "202", own)
	shop.wantStored("SHOP", 2, `shop.a 1 map[Holdfast-Labels:[{"order":"17"}]]`)
	g.expect(signRequest("POST /tasks/a")+"&labels=%7B%7D", "1", "403")
	if view := g.call(signRequest("GET /jobs/2"), ""); strings.Contains(view, "order") {
		t.Errorf("a link shows the labels: %s", view)
	}
}

func TestHTTPLinksReplyAsTheirSendersWant(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	hook := signRequest("POST /tasks/a?id_field=id&echo_field=challenge&reply=ok&body_field=body&time_field=at")
	g.expect(hook, `{"challenge":"<b>"}`, "200 <b>map.*text/plain.*nosniff")
	before := time.Now().Unix()
	g.expect(hook, `{"id":1}`, "200 okmap")
	stored, err := shop.stream("SHOP").GetMsg(t.Context(), 1)
	g.must(err)
	var arguments struct {
		Body string
		At   int64
	}
	g.must(json.Unmarshal(stored.Data, &arguments))
	if arguments.Body != `{"id":1}` || arguments.At < before || arguments.At > time.Now().Unix() {
		t.Errorf("the arguments are %s", stored.Data)
	}
	g.expect(hook, `{"id":"event","challenge":"c"}`, "200 cmap")
	g.expect("GET /ids/event", "", `200 {"seq":2`)

	hook = signRequest("POST /tasks/a?reply=<Response/>&reply_type=text/xml&ignore_parameters=bodySHA256,key")
	g.expect(hook+"&bodySHA256=ab&key=k", "1", "200 <Response/>map.*text/xml")
	shop.wantStored("SHOP", 3, "shop.a 1 map[]")
	g.expect(hook+"&bodySHA256=ab&delay=1h", "1", "403.*ignore_parameters")
	g.expect(signRequest("POST /tasks/a")+"&ignore_parameters=ignore_parameters", "1", "403.*link_invalid")

	g.expect("HEAD /jobs/9", "", "404 map")
	g.expect("HEAD"+signRequest("GET /jobs/1")[3:], "", "200 map.*application/json")
	g.expect("HEAD /jobs/1/events", "", "200 map.*text/event-stream")
	g.awaitMetric("followers 0")
}

func TestHTTPDecodesABodyOnRequest(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	const compressed, marked = "Content-Encoding: gzip", "\ufeff[1]"
	compress := func(text string) string {
		var out strings.Builder
		writer := gzip.NewWriter(&out)
		_, err := writer.Write([]byte(text))
		g.must(err)
		g.must(writer.Close())
		return out.String()
	}
	g.expect("POST /tasks/a", compress("1"), "400.*gzip.*decode=true", compressed)
	g.expect("POST /tasks/a", marked, "400.*byte order mark.*decode=true", asJSON)
	g.expect("POST /tasks/a?decode=true", compress(strings.Repeat(" ", 5<<20)), "413.*--max-body", compressed)
	g.expect("POST /tasks/a?decode=true", compress(marked)[:20], "400.*incomplete", compressed)
	g.expect("POST /tasks/a?decode=true", compress(marked), "202", compressed, asJSON)
	shop.wantStored("SHOP", 1, "shop.a [1] map[]")
	g.expect("POST /jobs/1/signals/ok", marked, "400.*byte order mark")
	g.expect("POST /jobs/1/signals/ok?decode=true", marked, "200")
}

func TestHTTPFormsEndOnTheApplicationsPage(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	g.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	const redirect, page = "redirect=https://app.test/{outcome}", `303.*Location:\[https://app.test/`
	const fields = "redirect=https://other.test&value=false"
	g.expect(signRequest("POST /tasks/a?body_field=form&"+redirect), fields, page+"stored]", asForm)
	for _, outcome := range []string{"stored]", "duplicate]"} {
		g.expect(signRequest("POST /jobs/1/signals/ok?value=true&"+redirect), fields, page+outcome, asForm)
	}
	shop.call("INFO", `{"seq":1}`, `"value":"dHJ1ZQ=="`)
	message := signRequest("POST /jobs/1/messages/chat?" + redirect)
	g.expect(message, fields, page+"stored]", asForm)
	g.expect(message, fields, page+"duplicate]", asForm)
	shop.send(shop.take("workers", "a", ""), "+ACK", "")
	g.expect(signRequest("POST /jobs/1/signals/ok?"+redirect), fields, page+"ended]", asForm)
	g.expect(signRequestWith(linkSecret, "POST /jobs/1/signals/ok?"+redirect, time.Now(), -time.Second), "", page+"link_expired]")
	g.expect(signRequestWith("another"+linkSecret, "POST /jobs/1/signals/ok?"+redirect, time.Now(), time.Hour), "", "403")
	// A page that cannot learn of an error must not be shown after one.
	g.expect(signRequest("POST /jobs/1/signals/ok?redirect=https://app.test/"), fields, page+"]", asForm)
	g.expect(signRequest("POST /jobs/9/signals/ok?redirect=https://app.test/"), fields, "404", asForm)
}

func TestHTTPReportsRejectedAndExpiringLinks(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t)
	const day = 24 * time.Hour
	g.awaitMetric(`link_rejections_total{route="enqueue"} 0`)
	g.expect(signRequestWith("another"+linkSecret, "POST /tasks/forged", time.Now(), day), "", "403")
	g.expect(signRequestWith(linkSecret, "POST /tasks/fresh", time.Now(), 2*day), "", "202")
	g.expect(signRequestWith(linkSecret, "POST /tasks/old", time.Now(), -time.Second), "", "403")
	g.expect(signRequest("POST /tasks/bad"), "{", "400", asJSON)
	g.expect(signRequestWith(linkSecret, "POST /tasks/soon", time.Now().Add(-360*day), 365*day), "", "410")
	g.awaitMetric(`link_rejections_total{route="enqueue"} 3`)
	g.awaitMetric(`expiring_link_requests_total{route="enqueue"} 1`)
	for _, line := range []string{"task old of SHOP was rejected with 403 (link_expired)", "task bad of SHOP was rejected with 400", "task soon of SHOP is in use"} {
		poll.For(t, line, func() bool { return strings.Contains(g.child.Tail(1<<16), line) })
	}
}

func TestHTTPLinkSeesNoStepOfAnotherTopic(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	g.expect("POST /tasks/chat", "", "202")
	shop.send(shop.take("workers", "chat", ""), "+ACK", "", outputHeader(`{"lines":[{"topic":"audit","step":"private","value":1},
		{"topic":"token","step":"answer","value":2},{"type":"void","step":"private"},{"type":"void","step":"answer"}]}`)...)
	link := signRequest("GET /jobs/1/events?topics=token")
	whole := g.call(link, "")
	resumed := g.call(link, "", "Last-Event-ID: "+regexp.MustCompile(`id: (\d+)\ndata`).FindStringSubmatch(whole)[1])
	for _, events := range []string{whole, resumed} {
		if strings.Contains(events, "private") || !strings.Contains(events, `"type":"void","step":"answer"`) {
			t.Errorf("the link got %s", events)
		}
	}
}

func TestHTTPLinkThatHoldsTheMostGivesWay(t *testing.T) {
	t.Parallel()
	g, _ := startShopGateway(t, "--max-followers", "2", "--max-requests", "2")
	g.expect("POST /tasks/a", "", "202")
	greedy := signRequest("GET /jobs/1/events?topics=a")
	oldest, newest := g.follow(greedy), g.follow(greedy)
	g.expect(greedy, "", "429")
	g.follow(signRequest("GET /jobs/1/events?topics=b"))("id: 0")
	oldest("holds the most")
	g.expect(greedy, "", "429")
	g.expect("DELETE /jobs/1", "", "200")
	newest("cancelled")

	g.awaitMetric("requests_in_progress 0")
	greedy = signRequest("POST /tasks/greedy")
	var uploads []func(string) string
	for count := 1; count <= 2; count++ {
		uploads = append(uploads, g.readUntil(g.sendRaw(greedy, "Content-Length: 2\r\n\r\n1")))
		g.awaitMetric(fmt.Sprint("requests_in_progress ", count))
	}
	g.expect(signRequest("POST /tasks/hook"), "1", `202 {"seq":2`)
	uploads[0]("holds the most")
}

func TestHTTPRejectsAnAmbiguousDurationUnlessALinkHasIt(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	for _, query := range []string{"ttl=3M", "delay=3M", "wait=1M", "backoff=1s,3M"} {
		g.expect("POST /tasks/a?"+query, "1", "400.*minutes or months", asJSON)
	}
	for _, header := range []string{"Holdfast-Ttl: 3M", "Holdfast-Timeout: 3M"} {
		g.expect("POST /tasks/a", "1", "400.*minutes or months", asJSON, header)
	}
	g.expect("POST /tasks/a?delay=3m", "1", "202", asJSON) // which declares the queue
	g.expect(signRequest("POST /tasks/a?delay=3M"), "1", "202", asJSON)
	shop.wantStored("SHOP", 2, "shop.a 1 map[Holdfast-Delay:[3M] X-Holdfast-Keep-Meaning:[true]]")
}
