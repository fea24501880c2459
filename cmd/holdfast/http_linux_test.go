package main

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestHTTPJobs(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	const key, job = "Idempotency-Key: a/b ü?%", "/ids/a%2Fb%20%C3%BC%3F%25"
	g.expect("POST /tasks/bill.run", `{"n": 1}`, `202 {"seq":1,"duplicate":false}.*Location:\[/v1/queues/SHOP/jobs/1`,
		key, "Holdfast-Priority: 9", "Holdfast-TTL: 1d", "traceparent: 00-a", "Cookie: c", "X-Other: o")
	shop.wantStored("SHOP", 1, `shop.bill.run {"n": 1} map[Holdfast-Id:[a/b ü?%] Holdfast-Priority:[9] Nats-TTL:[24h0m0s] traceparent:[00-a]]`)
	g.expect("POST /tasks/bill.run?wait=10ms", "", `202 {"seq":1,"duplicate":true,"state":"ready".*no_worker`, key)
	g.expect("POST /tasks/ship", "", `409.*of another task.*"id_taken"`, key)
	g.expect("POST "+job+"/signals/ok", "yes", "400.*quotes")
	for _, duplicate := range []string{"false", "true"} {
		g.expect("POST "+job+"/signals/ok", `"yes"`, `200.*"duplicate":`+duplicate)
		g.expect("POST /jobs/1/messages/chat", "1", `200.*"duplicate":`+duplicate, key)
	}
	shop.call("INFO", `{"seq":1}`, `"value":"InllcyI="`)
	shop.call("INFO", `{"seq":1}`, `"unread":{"chat":1}`)
	var waits sync.WaitGroup
	const done = `200.*"state":"done","result":{"n":9007199254740993}`
	waits.Go(func() { g.expect("POST /tasks/bill.run?wait=2m", "", done, key) })
	waits.Go(func() { g.expect("GET "+job+"?wait=2m", "", done) })
	g.awaitMetric("followers 2")
	shop.send(shop.take("workers", "bill.run", ""), `+ACK {"n": 9007199254740993}`, "")
	waits.Wait()
	g.expect("POST /jobs/1/signals/late", "1", "400.*ended")

	for i, outcome := range [][2]string{{"+ACK \xff", `"result_base64":"/w=="`}, {"+TERM broken", `"dead","error":"broken"`}} {
		g.expect("POST /tasks/a", "", "202", "Content-Type: application/json")
		shop.send(shop.take("workers", "a", ""), outcome[0], "")
		g.expect(fmt.Sprint("GET /jobs/", i+2), "", "200.*"+outcome[1])
	}
	g.expect("POST /tasks/a", "", `202 {"seq":4`)
	shop.send("shop.child", "", `"seq":5`, "Holdfast-Parent", shop.take("workers", "a", ""), "Holdfast-Batch", "b")
	g.expect("DELETE /jobs/4", "", `200.*"cancelled"`)
	g.expect("GET /jobs/5?wait=2m", "", `200.*"cancelled"`)
	g.expect("GET /jobs/99", "", `404.*"unknown_job","err_code":10037.*application/problem\+json`)
	g.expect("GET /v1/queues/NEW/jobs/1", "", "404.*unknown_queue")
	for range 2 {
		g.expect("POST /v1/queues/NEW/tasks/a", "", `202 {"seq":1,`)
		g.want(shell.ExitOK, "rm NEW --force --permanent")
	}
	g.expect("POST /v1/queues/shop/tasks/a", "", "40.*queue_case")
	g.expect("GET /readyz", "", "200")
	g.expect("GET /metrics", "", "404")
	g.awaitMetric(`requests_total{route="cancel",status="200"} 1`)
}

func TestHTTPNamesAndHeadersStayInTheirPlaces(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t, "--allow-host", "jobs.test")
	shop.send("$JS.API.JOB.DECLARE.T", `{"tenant_token":2}`, "created")
	shop.send("$JS.API.STREAM.CREATE.PLAIN", `{"name":"PLAIN","subjects":["plain.>"]}`, "created")
	published, err := shop.js.Conn().SubscribeSync(">")
	g.must(cmp.Or(err, shop.js.Conn().Flush()))
	for _, name := range []string{"", "*", "%3E", "a.%3E", "..", "a..b", "a%20b", "a%09b", "a%0D%0AHoldfast-Key:k", "a%00", "%FF", strings.Repeat("a", 256)} {
		for _, request := range []string{"POST /tasks/@", "POST /v1/queues/@/tasks/a", "DELETE /v1/queues/@/jobs/1", "GET /jobs/@", "POST /v1/queues/T/tasks/a?tenant=@"} {
			g.expect(strings.Replace(request, "@", name, 1), "", "400")
		}
	}
	for _, query := range []string{
		"tenant=a%0D%0AHoldfast-Key:k", "tenant=%20a", "id_field=id", "id_field=none", "id_field=n&id_prefix=%0A", "headers=holdfast-KEY",
		"headers=Nats-Rollup", "headers=a:b", "headers=Authorization", "id_header=authorization", "dealy=1s", "wait=6m", "wait=1s&wait=2s",
	} {
		g.expect("POST /tasks/a?"+query, `{"id":"a\r\nHoldfast-Key: k","n":1}`, "400")
	}
	for _, header := range []string{
		"Holdfast-Dealy: 1s", "Holdfast-Parent: a", "Holdfast-Jobs: 2", "Nats-Rollup: all", "X-Holdfast-Follow-Up: true", "Idempotency-Key: ",
		"Holdfast-Inbox-Prefix: shop", "Holdfast-Inbox-Prefix: _INBOX.>", "Holdfast-Tenant-Token: 2", "Content-Type: application/json", "Content-Encoding: gzip",
	} {
		g.expect("POST /tasks/a", "{", "400", header)
	}
	g.expect("POST /v1/queues/SHOP.a/tasks/a", "", "400")
	g.expect("POST /v1/queues/T/tasks/a?tenant=a.b", "", "400")
	g.expect("POST /v1/queues/T/tasks/billing.run", "", "400.*tenant_required")
	g.expect("POST /v1/queues/PLAIN/tasks/a", "", "404.*not a job queue")
	g.expect("GET /tasks/a", "", `405.*Allow:\[POST`)
	g.expect("POST /tasks/a", "", "403.*cross_site", "Origin: https://other.test")
	g.expect("GET /jobs/1", "", "403.*cross_site", "Sec-Fetch-Site: same-site")
	g.expect("POST /tasks/a", "", "403.*foreign_host", "Host: other.test")
	g.expect("POST /tasks/a", "", "403.*foreign_host", "Host: other.test", basicLogin("made", "up"))
	g.expect("POST /v1/queues/T/tasks/billing.run?tenant=acme", "1", "202", "Host: JOBS.test:80", "Idempotency-Key: Holdfast-Delay: 1h")
	for subject := ""; subject != "t.acme.billing.run"; {
		m, err := published.NextMsg(time.Minute)
		g.must(err)
		subject = m.Subject
		if !regexp.MustCompile(`^(_INBOX\..*|\$JS\.EVENT\..*|\$JS\.API\.STREAM\.INFO\.(T|SHOP|PLAIN)|t\.acme\.billing\.run)$`).MatchString(subject) {
			t.Errorf("a rejected request reached %q", subject)
		}
	}
	g.expect("GET /v1/queues/T/ids/Holdfast-Delay:%201h?tenant=acme", "", `200.*"ready".*"tenant":"acme"`)
	g.expect("POST /tasks/a", "", "400.*0 to 9", "Holdfast-Priority: 10")
}

func TestHTTPEventsResumeAfterAShutdown(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	g.expect("POST /tasks/chat", "", "202", "Idempotency-Key: c")
	job, read := shop.take("workers", "chat", ""), g.follow("GET /ids/c/events")
	shop.send(job, "+WPI", "", outputHeader(`{"lines":[{"topic":"token","step":"a","value":"Hel\n\nevent: end"}]}`)...)
	last := regexp.MustCompile(`id: (\d+)\ndata`).FindStringSubmatch(read(`"Hel\n\nevent: end"`))[1]
	waiting := g.readUntil(g.sendRaw("POST /tasks/b?wait=5m", "\r\n"))
	upload := g.sendRaw("POST /tasks/b", "Content-Length: 2\r\n\r\n1")
	g.awaitMetric("followers 2")
	g.awaitMetric("requests_in_progress 1")
	g.must(g.child.Signal(syscall.SIGTERM))
	read("\nEOF")
	waiting("202 Accepted")
	_, err := upload.Write([]byte("2"))
	g.must(err)
	g.readUntil(upload)("202 Accepted")
	<-g.child.Done()
	if code := g.child.ExitCode(); code != 0 {
		t.Errorf("the gateway exited with %d", code)
	}

	shop.send(job, "+ACK [1,\n2]", "", outputHeader(`{"at":1,"keep":["a"],"lines":[{"type":"void","step":"a"},
		{"topic":"log","value":"private"},{"topic":"token","step":"a","value":"Hello"}]}`)...)
	g = startGateway(g.queueTest)
	const start, end = `200 retry: 1000\nid: \d+\n\n`, `event: end\nid: end\ndata: {"seq":1,"state":"done","result":\[1,2\]}\n\n`
	g.expect(signRequest("GET /ids/c/events?topics=token"), "",
		start+`event: void\nid: \d+\ndata: \S+"from":`+last+`}\n\nid: \d+\ndata: \S+"Hello"}\n\n`+end+`.*X-Accel-Buffering:\[no`, "Last-Event-ID: "+last)
	g.expect(signRequest("GET /jobs/1/events"), "", start+end)
	g.expect("GET /jobs/1/events?after=5", "", start+"event: reset.*Hel.*private.*Hello.*"+end)
	g.expect("GET /jobs/1/events", "", "204", "Last-Event-ID: end")
	g.expect("GET /jobs/1/events", "", "400", "Last-Event-ID: x")
	g.expect("GET /jobs/9/events", "", "404")
}

func TestHTTPLinks(t *testing.T) {
	t.Parallel()
	g, shop := startShopGateway(t)
	hook := signRequest("POST /tasks/hook?id_field=data.id&id_prefix=h-&headers=X-GitHub-Event&body_field=raw")
	for _, duplicate := range []string{"false", "true"} {
		g.expect(hook, `{"data": {"id":12345678901234567890}}`, `202 {"seq":1,"duplicate":`+duplicate+`}.*Allow-Origin:\[\*`, "x-github-event: push",
			"Origin: https://other.test", "Host: other.test", "Holdfast-Delay: 1h", "Holdfast-Tenant: t", "Idempotency-Key: k", "Authorization: none")
	}
	shop.wantStored("SHOP", 1, `shop.hook {"raw":"{\"data\": {\"id\":12345678901234567890}}"} map[Holdfast-Id:[h-12345678901234567890] X-GitHub-Event:[push]]`)
	g.expect(signRequest("POST /tasks/hook?id_header=X-Id"), "", `202 {"seq":2`, "X-Id: reused")
	g.expect(signRequest("POST /tasks/hook?id_header=X-Id&wait=1s"), "", "400.*any job", "X-Id: reused")
	g.expect(signRequest("POST /v1/queues/NEW/tasks/a"), "", "404.*unknown_queue")

	const approval = "POST /jobs/1/signals/ok?value=true"
	approve := signRequest(approval)
	for _, change := range [][2]string{{"jobs/1", "jobs/2"}, {"SHOP", "SHIP"}, {"true", "false"}, {"expires=1", "expires=2"}, {"value=true&", ""}} {
		g.expect(strings.Replace(approve, change[0], change[1], 1), "", "403.*link_invalid")
	}
	g.expect(approve+"&utm_source=mail", "", "403.*after its signature")
	g.expect("DELETE"+signRequest("GET /jobs/1")[3:], "", "403.*link_invalid")
	g.expect("GET"+approve[4:], "", "405")
	g.expect("OPTIONS"+approve[4:], "", `204.*Allow-Headers:\[\*`)
	g.expect(signRequestWith("another"+linkSecret, approval, time.Now(), time.Hour), "", "403.*link_invalid")
	g.expect(signRequestWith(linkSecret, approval, time.Now(), -time.Second), "", "403.*link_expired")
	g.expect(signRequestWith(linkSecret, approval, time.Unix(time.Now().UnixMilli(), 0), 0), "", "403.*whole seconds")
	g.expect(approve, "a=form", `200 {"seq":1,"state":"ready","duplicate":false}`)
	shop.call("INFO", `{"seq":1}`, `"value":"dHJ1ZQ=="`)

	byID, reused := signRequest("GET /ids/h-12345678901234567890"), signRequest("DELETE /ids/reused")
	shop.send(shop.take("workers", "hook", ""), "+TERM private", "")
	g.expect(byID, "", `200 {"seq":1,"state":"dead"}`)
	// This stream ends with its link, which also outlasts the allowance for clocks.
	g.follow(signRequestWith(linkSecret, "GET /jobs/2/events", time.Now(), 3*time.Second))("link_expired")
	g.expect(reused, "", `200 {"seq":2,"state":"cancelled"}`)
	g.expect("POST /tasks/a", "", `202 {"seq":3`, "Idempotency-Key: reused", "Holdfast-Reuse-Id: true")
	g.expect(reused, "", "410.*job is younger")
	g.want(shell.ExitOK, "redrive SHOP")
	g.expect(byID, "", `200 {"seq":4,"state":"ready"}`)
	read := g.follow(signRequest("GET /jobs/3/events"))
	g.want(shell.ExitOK, "rm SHOP --force --permanent")
	read("unknown_queue")
	g.expect("POST /tasks/a", "", `202 {"seq":1`)
	g.expect(approve, "", "410.*queue is younger")
}

func TestHTTPInDev(t *testing.T) {
	t.Parallel()
	dev := startDev(t, t.TempDir(), signedlink.SecretVariable+"="+linkSecret)
	g := gatewayTest{queueTest: queueTest{t: t}, base: strings.TrimSuffix(dev.Console, "/"), client: &http.Client{Transport: &http.Transport{}}}
	g.expect("POST /tasks/a", "", "202")
	g.expect("POST /tasks/a", "", "403.*foreign_host", "Host: other.test", basicLogin("made", "up"))
	link := wantRun(t, shell.ExitOK, []string{"link", "DELETE", shopPath + "/jobs/1", "--expires", "365d", "--link-secret-file", writeSettings(t, t.TempDir(), "secret", linkSecret)})
	g.expect("DELETE "+strings.TrimSpace(link), "", "200.*cancelled", "Origin: https://other.test")
	g.expect("GET /v1/openapi.json", "", `200.*"operationId":"followJobById"`)
	g.expect("GET /raft", "", "200.*leader")
	g.expect("POST /transfer", "", "403", "Origin: https://other.test")
}

func TestHTTPRejectsBadFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"http --listen 0.0.0.0:0": "--allow-plaintext", "http --https-cert a": "together", "http --max-logins 0": "at least 1",
		"http --timeout 2m": "twice", "http --max-body 1GiB": "32MiB", "link GET /v1/queues/A/jobs/1": "--link-secret-file",
		"http --link-secret-file " + writeSettings(t, t.TempDir(), "secret", "short"): "holdfast secret new",
	} {
		wantRun(t, shell.ExitUsage, strings.Fields(args), want)
	}
}

// TestHTTPOpenAPI needs the tools that "make openapi" installs.
func TestHTTPOpenAPI(t *testing.T) {
	tools := os.Getenv("OPENAPI_TOOLS")
	if tools == "" {
		t.Skip("run make openapi")
	}
	g := startGateway(startQueueTest(t, ""))
	script, err := filepath.Abs("testdata/openapi/check.sh")
	g.must(err)
	cmd := exec.CommandContext(t.Context(), script, g.base)
	cmd.Dir, cmd.Env = t.TempDir(), []string{"PATH=" + tools + ":" + os.Getenv("PATH"), "NATS_URL=" + g.url, "HOLDFAST=" + os.Args[0]}
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	g.must(err)
}
