package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestQueueStatsWorkersAndMetrics(t *testing.T) {
	t.Parallel()
	q, node := startQueueNode(t, "")
	const hostile = "\x1b[2J\u202e"
	nc, err := nats.Connect(q.url, nats.Name("mailer"+hostile))
	q.must(err)
	defer nc.Close()
	request := func(subject, body string) *nats.Msg {
		reply, err := nc.Request(subject, []byte(body), time.Minute)
		q.must(err)
		return reply
	}
	q.want(shell.ExitOK, "add M --ack-wait 1h --retry-base 1h --retry-max 1h")
	q.want(shell.ExitOK, "stats M", "No job was enqueued")

	q.must(nc.PublishMsg(&nats.Msg{Subject: "m." + hostile, Header: nats.Header{jsapi.HdrJobPriority: {"10"}}}))
	for _, task := range []string{"good", "bad", hostile + "\xfe", hostile + "\xff"} {
		request("m."+task, "x")
	}
	q.want(shell.ExitOK, "ls", "(no worker: workers)")
	q.want(shell.ExitOK, "info M", "No worker jobs are ready", "Rejected publishes 1; the last", `invalid Holdfast-Priority "10"`)
	q.want(shell.ExitOK, "workers M", "Consumer workers has 4 ready jobs and no worker.")

	const next = "$JS.API.CONSUMER.MSG.NEXT.M.workers"
	request(request(next, "").Reply, "+ACK")
	request(request(next, "").Reply, "-NAK")
	request(next, "")
	q.want(shell.ExitOK, "workers M", `mailer\x1b[2J\u202e workers 0 1 3 \x1b[2J\u202e`)
	q.want(shell.ExitOK, "stats M", "EARLIER P95 bad 1 0 1 0 0", "good 1 1 0 0 0", "(all tasks) 4 1 1 0 0", "Rejected publishes: 1.")
	q.want(shell.ExitOK, "stats M --since 1d --timeline", "RUN WORST P95")
	q.want(shell.ExitOK, "stats M --task good --timeline --json", `"task": "good"`, `"series": [`)
	q.want(shell.ExitFailed, "stats M --since 2d", "kept for 24 hours")
	q.want(shell.ExitFailed, "stats NONE", `no queue "NONE"`)

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, node.AdminURL()+"/metrics", http.NoBody)
	q.must(err)
	resp, err := http.DefaultClient.Do(req)
	q.must(err)
	defer resp.Body.Close()
	scrape, err := io.ReadAll(resp.Body)
	q.must(err)
	for _, series := range []string{
		`holdfast_stream_rejected_publishes_total{account="$G",stream="M"} 1`,
		`holdfast_stream_put_off_total{account="$G",cause="version",stream="M"} 0`,
		`holdfast_stream_unread_messages_total{account="$G",stream="M"} 0`,
		`holdfast_task_events_total{account="$G",event="failed",stream="M",task="bad"} 1`,
		`holdfast_task_events_total{account="$G",event="enqueued",stream="M",task="` + hostile + "\uFFFD\"} 2",
		`holdfast_task_run_seconds_bucket{account="$G",stream="M",task="good",le="4096"} 1`,
		`holdfast_task_wait_seconds_count{account="$G",stream="M",task="bad"} 1`,
	} {
		if !strings.Contains(string(scrape), "\n"+series+"\n") {
			t.Errorf("/metrics lacks %q", series)
		}
	}
}
