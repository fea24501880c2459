package suite

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"testing"
)

// An openAsk is an item of the command asks.
type openAsk struct {
	ID, Name, Tenant, Link string
	Question               any
	Seq                    uint64
}

func approval(name string, question any) object {
	return object{"name": name, "question": question, "ms": hourMS}
}

func (p *program) asks(fields ...object) []openAsk {
	p.t.Helper()
	return decode[[]openAsk](p.t, p.send("asks", fields...).ok())
}

func (p *program) answer(ask openAsk, value any, fields ...object) call {
	p.t.Helper()
	return p.send("answer", append(fields, object{"ask": ask.ID, "value": value})...)
}

// suspendsOn lets a run ask, and returns the queue's only open ask once the job is suspended.
func (c *trial) suspendsOn(j job, r run, ask object, fields ...object) openAsk {
	c.t.Helper()
	r.send("ask", ask)
	c.becomes(j, "delayed")
	open := c.asks(fields...)
	equal(c.t, "open asks", len(open), 1)
	equal(c.t, "the ask", fmt.Sprint(open[0].Seq, open[0].Name, open[0].Question), fmt.Sprint(j.Seq, ask["name"], ask["question"]))
	return open[0]
}

var timedOut = object{"received": false, "value": nil}

// askCases hold on the server, and on the test clients.
var askCases = []parityCase{
	{"three clicks across a restart pay once", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		first := c.suspendsOn(j, c.runOf(j, 1), approval("approve", "invoice 1"))
		c.answer(first, true).is("stored")
		c.answer(first, true).is("duplicate")
		r := c.runOf(j, 1)
		r.send("ask", approval("approve", "invoice 1")).is(arrived(true))
		r.runStep("pay", 1)
		r.send("restart", object{"args": object{}})

		second := c.suspendsOn(j, c.runOf(j, 1), approval("approve", "invoice 2"))
		c.answer(first, true).is("duplicate")
		c.answer(second, false).is("stored")
		r = c.runOf(j, 1)
		r.send("ask", approval("approve", "invoice 2")).is(arrived(false))
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"a late answer is closed, and does not reach the next ask", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		first := c.suspendsOn(j, c.runOf(j, 1), approval("first", "invoice 1"))
		j.send("run_now").fails("rejected", "would time out")
		j.send("end_wait", object{"name": "second"}).fails("rejected", "is over")
		j.send("end_wait", object{"name": "first"}).ok()
		c.answer(first, true).is("closed")
		r := c.runOf(j, 1)
		r.send("ask", approval("first", "invoice 1")).is(timedOut)

		second := c.suspendsOn(j, r, approval("second", "invoice 2"))
		j.send("end_wait", object{"name": "first"}).fails("rejected", "is over")
		c.answer(first, true).is("closed")
		equal(c.t, "open asks", len(c.asks()), 1)
		j.send("cancel").ok()
		c.answer(second, true).is("closed")
		equal(c.t, "open asks after the cancel", len(c.asks()), 0)
	}},
	{"an answer that does not decode is announced, and the ask takes another", func(c *trial) {
		j, ask := c.add(nil), approval("count", "how many")
		ask["integer"] = true
		c.start(asWorkflow)
		first := c.suspendsOn(j, c.runOf(j, 1), ask)
		for _, step := range []string{"count:notify:2", "count:notify:3"} {
			c.answer(first, 1.5).is("stored")
			equal(c.t, "the ID", c.suspendsOn(j, c.runOf(j, 1), ask).ID, first.ID)
			contains(c.t, string(j.send("info").ok()), step)
		}
		c.answer(first, "2").fails("rejected", "takes a number, such as 42")
		c.answer(first, 2).is("stored")
		r := c.runOf(j, 1)
		r.send("ask", ask).is(arrived(2))
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"an answer of the wrong kind is rejected, and the right one counts", func(c *trial) {
		j, ask := c.add(nil), approval("approve", "invoice 1")
		c.start(asWorkflow)
		first := c.suspendsOn(j, c.runOf(j, 1), ask)
		for kind, value := range (object{"a string": "yes", "a number": -1, "an array": []int{}, "an object": object{}, "null": nil}) {
			c.answer(first, value).fails("rejected", `the ask "approve" takes a boolean, such as true, but the answer is `+kind)
		}
		c.answer(first, true).is("stored")
		r := c.runOf(j, 1)
		r.send("ask", ask).is(arrived(true))
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"an answer ends the retries of notify", func(c *trial) {
		j, ask := c.add(object{"backoff_ms": hourMS}), approval("approve", "invoice 1")
		ask["text"] = "mail is down"
		c.start(asWorkflow)
		c.answer(c.suspendsOn(j, c.runOf(j, 1), ask), true).is("stored")
		r := c.runOf(j, 1)
		r.send("ask", ask).is(arrived(true))
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"an answer counts although notify then fails for good", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.send("ask", approval("approve", "invoice 1"), object{"answer": true, "text": "no address"}).is(arrived(true))
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"an ask is closed while its job is suspended without it", func(c *trial) {
		j, ask := c.add(nil), approval("approve", "invoice 1")
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		r.send("all", object{"calls": list{
			object{"do": "ask", "name": "approve", "question": "invoice 1", "ms": hourMS},
			object{"do": "wait_for", "name": "changed", "ms": hourMS},
		}})
		c.until(func() error { return expect(len(c.asks()), 1) })
		c.becomes(j, "delayed")
		first := c.asks()[0]
		j.deliver("signal", "changed", true)
		c.runOf(j, 1).send("sleep", forAnHour("elsewhere"))
		c.becomes(j, "delayed")
		equal(c.t, "open asks", len(c.asks()), 0)
		c.answer(first, false).is("closed")

		j.send("run_now").ok()
		equal(c.t, "the ID", c.suspendsOn(j, c.runOf(j, 1), ask).ID, first.ID)
	}},
	{"200 asks of one job are answered", func(c *trial) {
		j := c.add(nil)
		c.start(asWorkflow)
		r := c.runOf(j, 1)
		for i := range 200 {
			r.send("ask", approval(fmt.Sprint("approve-", i), i), object{"answer": i%2 == 0}).is(arrived(i%2 == 0))
		}
		r.finish(nil)
		c.becomes(j, "done")
	}},
	{"a tenant lists and answers only its own asks", func(c *trial) {
		acme, globex := object{"tenant": "acme"}, object{"tenant": "globex"}
		j := c.add(acme)
		c.start(asWorkflow)
		ask := c.suspendsOn(j, c.runOf(j, 1), approval("approve", "of acme"), acme)
		equal(c.t, "the tenant", ask.Tenant, "acme")
		j = c.add(globex)
		c.suspendsOn(j, c.runOf(j, 1), approval("approve", "of globex"), globex)
		equal(c.t, "the asks of all tenants", len(c.asks()), 2)
		c.answer(ask, true, globex).is("closed")
		c.answer(ask, true, acme).is("stored")
	}},
}

const linkSecret = "HOLDFAST_LINK_SECRET=the-link-secret-of-the-shared-suite"

// startGateway returns the URL of a gateway that takes signed links.
func (q queue) startGateway() string {
	q.t.Helper()
	address := closedAddress(q.t)
	cmd := exec.CommandContext(q.t.Context(), binary, "http", "--listen", address)
	cmd.Env = []string{"NATS_URL=" + q.url, linkSecret}
	check(q.t, cmd.Start())
	q.t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
	eventually(q.t, func() error {
		_, err := post(q.t, "http://"+address)
		return err
	})
	return "http://" + address
}

// post returns the status and the body of a reply.
func post(t *testing.T, url string) (string, error) {
	t.Helper()
	request, err := http.NewRequestWithContext(bounded(t), http.MethodPost, url, http.NoBody)
	check(t, err)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	return response.Status + " " + string(body), err
}

func (ask openAsk) click(t *testing.T, want ...string) {
	t.Helper()
	reply, err := post(t, ask.Link)
	check(t, err)
	contains(t, reply, want...)
}

func linksAnswerOnce(gateway string) parityCase {
	return parityCase{"a link answers through the gateway", func(c *trial) {
		j, toApprove := c.add(nil), object{"gateway": gateway, "value": true}
		c.start(asWorkflow)
		first := c.suspendsOn(j, c.runOf(j, 1), approval("first", 1), toApprove)
		first.click(c.t, "200 OK", `"duplicate":false`)
		first.click(c.t, "200 OK", `"duplicate":true`)
		r := c.runOf(j, 1)
		r.send("ask", approval("first", 1)).is(arrived(true))
		second := c.suspendsOn(j, r, approval("second", 2), toApprove)
		j.send("cancel").ok()
		second.click(c.t, "410 Gone", `"closed"`)
	}}
}

func TestAsks(t *testing.T) {
	t.Parallel()
	link := linksAnswerOnce(newQueue(t).startGateway())
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		playCases(q, q.start(l, linkSecret), false, append([]parityCase{link}, askCases...))
	})
}
