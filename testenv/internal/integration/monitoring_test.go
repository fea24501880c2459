package integration

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func monitoringGet(t *testing.T, n *testenv.Node, path string) (status int, body string) {
	t.Helper()
	running, err := n.Running()
	noError(t, err)
	req, err := http.NewRequestWithContext(bounded(t), http.MethodGet, running.AdminURL()+path, http.NoBody)
	noError(t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	noError(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	noError(t, err)
	return resp.StatusCode, string(b)
}

// sumOf adds up a series over concatenated scrapes, and counts how often it occurs.
func sumOf(scrapes, series string) (sum float64, count int) {
	for line := range strings.Lines(scrapes) {
		if text, ok := strings.CutPrefix(line, series+" "); ok {
			v, _ := strconv.ParseFloat(strings.TrimSpace(text), 64)
			sum, count = sum+v, count+1
		}
	}
	return sum, count
}

// fillQueues leaves 5 pending and 2 running messages in ORDERS, and a delayed job, a dead letter and a ready job in JOBS.
func fillQueues(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	newStream(t, js, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3})
	newStream(t, js, jetstream.StreamConfig{
		Name: "JOBS", Replicas: 3, Retention: jetstream.WorkQueuePolicy,
		Metadata: map[string]string{"holdfast.jobs": "true", "holdfast.dead_letter": "DEAD"},
	})
	_, err := js.CreateStream(bounded(t), jetstream.StreamConfig{
		Name: "DEAD", Replicas: 3, Metadata: map[string]string{"holdfast.dead_letter_for": "JOBS"},
	})
	noError(t, err)
	for range 7 {
		mustPublish(t, js, &nats.Msg{Subject: "ORDERS.new"})
	}
	mustPublish(t, js, &nats.Msg{Subject: "JOBS.later", Header: nats.Header{"Holdfast-Delay": {"1h"}}})
	mustPublish(t, js, &nats.Msg{Subject: "JOBS.now"})
	for stream, take := range map[string]int{"ORDERS": 2, "JOBS": 1} {
		c, err := js.CreateConsumer(bounded(t), stream, jetstream.ConsumerConfig{Durable: "W", AckWait: time.Hour})
		noError(t, err)
		for range take {
			m, err := c.Next()
			noError(t, err)
			if stream == "JOBS" {
				noError(t, m.Term())
			}
		}
	}
	mustPublish(t, js, &nats.Msg{Subject: "JOBS.waiting"})
	limit := `{"limits":{"sites":{"tasks":["fetch"],"max_running":3}}}`
	_, err = js.Conn().RequestWithContext(bounded(t), "$JS.API.JOB.CONFIGURE.JOBS", []byte(limit))
	noError(t, err)
}

func TestMonitoring(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Groups, cfg.Membership.Balance = 2, time.Hour
	}})
	js := clients(t, c)[0]
	fillQueues(t, js)
	_, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "STANDBY", Mirror: &jetstream.StreamSource{Name: "GONE"}})
	noError(t, err)

	var scrapes string
	poll.Until(t, func() string {
		scrapes = ""
		for _, n := range c.Nodes {
			scrapes += metricsOf(t, n)
		}
		for series, want := range map[string]float64{
			`holdfast_stream_messages{account="$G",stream="ORDERS"}`:                   7,
			`holdfast_stream_dead_letters{account="$G",stream="JOBS"}`:                 1,
			`holdfast_source_errors{account="$G",origin="GONE",stream="STANDBY"}`:      1,
			`holdfast_consumer_pending{account="$G",consumer="W",stream="ORDERS"}`:     5,
			`holdfast_consumer_running{account="$G",consumer="W",stream="ORDERS"}`:     2,
			`holdfast_consumer_delayed{account="$G",consumer="W",stream="JOBS"}`:       1,
			`holdfast_jobs{account="$G",consumer="W",state="delayed",stream="JOBS"}`:   1,
			`holdfast_consumer_waiting_pulls{account="$G",consumer="W",stream="JOBS"}`: 0,

			`holdfast_limit_running{account="$G",consumer="W",limit="sites",stream="JOBS"}`: 0,
		} {
			if sum, count := sumOf(scrapes, series); sum != want || count != 1 {
				return series + " is not exported once with the value " + strconv.Itoa(int(want)) + ":\n" + scrapes
			}
		}
		// The cluster clock may be a little ahead of the wall clock, so an age is 0 at first.
		for _, series := range []string{
			`holdfast_stream_oldest_message_age_seconds{account="$G",stream="ORDERS"}`,
			`holdfast_consumer_oldest_ready_age_seconds{account="$G",consumer="W",stream="JOBS"}`,
		} {
			if sum, _ := sumOf(scrapes, series); sum <= 0 {
				return series + " is not positive:\n" + scrapes
			}
		}
		return ""
	})

	t.Run("latencies", func(t *testing.T) {
		if n, _ := sumOf(scrapes, `holdfast_publish_duration_seconds_count{level="quorum"}`); n < 9 {
			t.Errorf("%v publishes were observed, want at least 9", n)
		}
		for _, series := range []string{
			`holdfast_publish_duration_seconds_sum{level="quorum"}`, "holdfast_log_fsync_duration_seconds_count",
		} {
			if sum, _ := sumOf(scrapes, series); sum <= 0 {
				t.Errorf("%s is %v", series, sum)
			}
		}
	})

	t.Run("the dashboard, the alerts and the manual name metrics that exist", func(t *testing.T) {
		for _, file := range []string{"deploy/grafana-dashboard.json", "deploy/prometheus-alerts.yaml", "operations/monitoring.md"} {
			text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", file))
			noError(t, err)
			names := regexp.MustCompile(`\bholdfast_[a-z_]+`).FindAllString(string(text), -1)
			invalidJSON := strings.HasSuffix(file, ".json") && !json.Valid(text)
			if len(names) == 0 || invalidJSON {
				t.Errorf("%s names no metric, or is invalid", file)
			}
			for _, name := range names {
				if strings.HasPrefix(name, "holdfast_outbox_") { // the relay exports these; see testenv/clients
					continue
				}
				if strings.HasPrefix(name, "holdfast_http_") { // the gateway exports these; see cmd/holdfast
					continue
				}
				if strings.HasPrefix(name, "holdfast_archive_") { // the archiver exports these; see cmd/holdfast
					continue
				}
				if strings.HasPrefix(name, "holdfast_certificate_") { // these need TLS; see cmd/holdfast
					continue
				}
				if strings.HasPrefix(name, "holdfast_quota_") { // these need a quota; see testenv/clients/suite
					continue
				}
				if !strings.Contains(scrapes, "\n# TYPE "+name+" ") && !strings.Contains(scrapes, "\n"+name+"{") {
					t.Errorf("%s names %s, which no node exports", file, name)
				}
			}
		}
	})

	t.Run("the reference has every metric with its type and labels", func(t *testing.T) {
		page, err := os.ReadFile("../../../docs/reference/metrics.md")
		noError(t, err)
		labelName := regexp.MustCompile(`[{,](\w+)="`)
		for _, family := range regexp.MustCompile(`# TYPE (holdfast_\w+) (\w+)\n(.*)`).FindAllStringSubmatch(scrapes, -1) {
			var labels []string
			for _, label := range labelName.FindAllStringSubmatch(family[3], -1) {
				if label[1] != "le" {
					labels = append(labels, "`"+label[1]+"`")
				}
			}
			row := "| `" + family[1] + "` | " + family[2] + " | " + strings.Join(labels, ", ") + " |"
			if !strings.Contains(string(page), row) {
				t.Errorf("metrics.md has no row that starts with %s", row)
			}
		}
	})

	t.Run("jsz decodes as JetStream's on every node", func(t *testing.T) {
		for _, n := range c.Nodes {
			var body string
			poll.Until(t, func() string {
				var status int
				status, body = monitoringGet(t, n, "/jsz?consumers=true&config=true&raft=true")
				if status != http.StatusOK {
					return body
				}
				return ""
			})
			var info server.JSInfo
			noError(t, json.Unmarshal([]byte(body), &info))
			if info.Streams != 4 || info.Consumers != 2 || info.Messages != 10 || info.Meta.Size != 3 {
				t.Fatalf("%s: %s", n.ID(), body)
			}
			orders := info.AccountDetails[0].Streams[2]
			if w := orders.Consumer[0]; orders.Config.Replicas != 3 || orders.State.Msgs != 7 || len(orders.Cluster.Replicas) != 2 ||
				w.NumPending != 5 || w.NumAckPending != 2 || w.Config.AckWait != time.Hour || w.Cluster.Leader == "" {
				t.Errorf("%s: %s", n.ID(), body)
			}
		}
	})

	t.Run("jsz fails without a majority", func(t *testing.T) {
		noError(t, c.Nodes[1].Kill(bounded(t)))
		noError(t, c.Nodes[2].Kill(bounded(t)))
		poll.Until(t, func() string {
			if status, body := monitoringGet(t, c.Nodes[0], "/jsz"); status != http.StatusServiceUnavailable {
				return body
			}
			return ""
		})
	})
}
