package clients

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

func TestExporterReportsThePendingCountFromEveryNode(t *testing.T) {
	onOneAndThreeNodes(t, func(t *testing.T, c cluster) {
		js := connect(t, c.url)
		_, err := js.CreateStream(bounded(t), jetstream.StreamConfig{Name: "ORDERS", Replicas: len(c.Nodes)})
		check(t, err)
		for range 9 {
			_, err := js.Publish(bounded(t), "ORDERS", nil)
			check(t, err)
		}
		consumer, err := js.CreateConsumer(bounded(t), "ORDERS", jetstream.ConsumerConfig{Durable: "W"})
		check(t, err)
		for range 2 {
			m, err := consumer.Next()
			check(t, err)
			check(t, m.DoubleAck(bounded(t)))
		}
		ports := freeport.New(t)
		for _, n := range c.Nodes {
			port, err := ports.Reserve()
			check(t, err)
			exporter, err := process.StartChild(filepath.Join(t.TempDir(), "exporter.log"), nil,
				filepath.Join(c.bin, "prometheus-nats-exporter"),
				"-addr", "127.0.0.1", "-port", strconv.Itoa(port), "-jsz=all", "-varz", "http://"+n.Admin)
			check(t, err)
			t.Cleanup(func() { check(t, exporter.Kill()) })
			check(t, process.Until(bounded(t), func() error {
				return scrapeMatches(t, port, `jetstream_server_total_streams\{.*\} 1`, `gnatsd_varz_connections\{.*\} \d+`,
					`jetstream_consumer_num_pending\{.*consumer_name="W".*server_name="`+n.ID+`".*stream_name="ORDERS".*\} 7`)
			}))
		}
	})
}

// scrapeMatches returns nil if an exporter's metrics have a line for each pattern.
func scrapeMatches(t *testing.T, port int, patterns ...string) error {
	req, err := http.NewRequestWithContext(bounded(t), http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/metrics", port), http.NoBody)
	check(t, err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern + "$").Match(body) {
			return fmt.Errorf("no line matches %s in:\n%s", pattern, body)
		}
	}
	return nil
}
