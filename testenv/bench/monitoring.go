package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	monitoringNodes = 3
	// monitoringCreators is how many queues are created at the same time.
	monitoringCreators = 32
	// transferRests is how often rest is called after a transfer: moving all subscriptions can outlast maxRest.
	transferRests = 20
)

// monitoringConfig is the command line of the monitoring benchmark.
type monitoringConfig struct {
	reportConfig

	Queues int `default:"10000" help:"Number of queues, each with one consumer and one message."`
	Rounds int `default:"5" help:"Requests for each route."`
}

func monitoringSection() section {
	return section{
		"<!-- bench-monitoring: begin (replaced by make bench-monitoring; do not edit) -->",
		"<!-- bench-monitoring: end -->",
	}
}

// A monitoringRequest is one row of the report.
type monitoringRequest struct {
	title, path string
	toLeader    bool
	cold        bool // the leadership is transferred before it, and it is sent only once
	// each occurs once per queue in a complete reply. If it is empty, the reply is a page that states the total.
	each string
}

func monitoringRequests() []monitoringRequest {
	const series = "\nholdfast_consumer_pending{"
	return []monitoringRequest{
		{title: "No request, for one second"},
		{title: "`/metrics` on the leader", path: "/metrics", toLeader: true, each: series},
		{title: "`/jsz` with details, on another node", path: "/jsz?consumers=true&config=true", each: `"num_pending":1,`},
		{title: "The console's queue list, on another node", path: "/console/api/queues"},
		{title: "The first `/metrics` on a new leader", path: "/metrics", toLeader: true, cold: true, each: series},
	}
}

// measureMonitoring times the monitoring routes of a cluster with many queues, and a publisher beside them.
func measureMonitoring(ctx context.Context, c *monitoringConfig, out, log io.Writer) error {
	if c.Queues < 1 || c.Rounds < 1 {
		return errors.New("--queues and --rounds must be positive")
	}
	return runReport(ctx, &c.reportConfig, monitoringSection(), out, func(l *launcher, dir string) (string, error) {
		results := &table{head: []string{"Request", "Work queues", "Job queues"}}
		for _, r := range monitoringRequests() {
			results.add(r.title)
		}
		for _, metadata := range []map[string]string{nil, {"holdfast.jobs": "true"}} {
			run := &monitoringRun{monitoringConfig: c, metadata: metadata, log: log}
			cells, err := run.measure(ctx, l.bin.holdfast, filepath.Join(dir, "system"))
			if err != nil {
				return "", err
			}
			for i, cell := range cells {
				results.rows[i] = append(results.rows[i], cell)
			}
		}
		return fmt.Sprintf("Queues: %s, rounds: %d.\n\n%s", number(float64(c.Queues)), c.Rounds, results), nil
	})
}

// A monitoringRun is one cluster with one kind of queue.
type monitoringRun struct {
	*monitoringConfig

	metadata  map[string]string
	log       io.Writer
	cluster   *process.Cluster
	neighbour *neighbour
}

func (m *monitoringRun) measure(ctx context.Context, bin, dir string) (cells []string, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if m.cluster, err = process.New(process.Config{Bin: bin, Dir: dir, Nodes: monitoringNodes}); err != nil {
		return nil, err
	}
	defer m.cluster.Close()
	if err := m.start(ctx); err != nil {
		return nil, err
	}
	defer m.neighbour.close()
	if err := m.createQueues(ctx); err != nil {
		return nil, fmt.Errorf("creating the queues: %w", err)
	}
	for _, r := range monitoringRequests() {
		d, err := m.time(ctx, r)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", r.title, err)
		}
		_, _ = fmt.Fprintf(m.log, "%s: %s ms\n", r.title, d)
		cells = append(cells, d.String())
	}
	return cells, nil
}

func (m *monitoringRun) start(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := m.cluster.StartAll(); err != nil {
		return err
	}
	if err := process.Until(ctx, func() error { return probe(ctx, m.cluster.URLs(), monitoringNodes) }); err != nil {
		return err
	}
	m.neighbour, err = startNeighbour(ctx, &system{urls: m.cluster.URLs()}, monitoringNodes)
	return err
}

func (m *monitoringRun) createQueues(ctx context.Context) error {
	began := time.Now()
	creators, ctx := errgroup.WithContext(ctx)
	creators.SetLimit(monitoringCreators)
	for i := 0; i < m.Queues && ctx.Err() == nil; i++ {
		creators.Go(func() error {
			name := fmt.Sprintf("Q%06d", i)
			s, err := m.neighbour.js.CreateStream(ctx, jetstream.StreamConfig{
				Name: name, Retention: jetstream.WorkQueuePolicy, Replicas: monitoringNodes, Metadata: m.metadata,
			})
			if err == nil {
				_, err = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers"})
			}
			if err == nil {
				_, err = m.neighbour.js.Publish(ctx, name, make([]byte, payloadSize))
			}
			return err
		})
	}
	err := creators.Wait()
	_, _ = fmt.Fprintf(m.log, "creating %d queues took %v\n", m.Queues, time.Since(began).Round(time.Millisecond))
	return err
}

// time returns the median duration of a request, and the publisher's longest wait in all rounds.
func (m *monitoringRun) time(ctx context.Context, r monitoringRequest) (*disturbance, error) {
	rounds := m.Rounds
	if r.cold {
		rounds = 1
		if err := m.transfer(ctx); err != nil {
			return nil, err
		}
	}
	node, err := m.cluster.Leader(ctx, 1)
	if err != nil {
		return nil, err
	}
	if !r.toLeader {
		node = m.cluster.Nodes[(slices.Index(m.cluster.Nodes, node)+1)%monitoringNodes]
	}
	var took []float64
	var waited time.Duration
	for range rounds {
		var body []byte
		d := m.neighbour.observe(ctx, 0, func(ctx context.Context) (err error) {
			body, err = r.send(ctx, node)
			return err
		})
		if err := errors.Join(d.err, d.neighbourErr, r.check(body, m.Queues)); err != nil {
			return nil, err
		}
		took, waited = append(took, float64(d.took)), max(waited, d.waited)
	}
	return &disturbance{took: time.Duration(spreadOf(took).median), waited: waited}, nil
}

// transfer moves the streams to another leader, and waits until the nodes are at rest.
func (m *monitoringRun) transfer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	reply, err := m.neighbour.js.Conn().RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+neighbourStream, nil)
	if err != nil {
		return err
	}
	if !bytes.Contains(reply.Data, []byte(`"success":true`)) {
		return fmt.Errorf("step-down: %s", reply.Data)
	}
	var pids []int
	for _, n := range m.cluster.Nodes {
		pids = append(pids, n.PID())
	}
	err = m.cluster.WaitReady(ctx)
	began := time.Now()
	for i := 0; i < transferRests && err == nil; i++ {
		err = rest(ctx, pids)
	}
	_, _ = fmt.Fprintf(m.log, "waited %v after the transfer\n", time.Since(began).Round(time.Millisecond))
	return err
}

func (r monitoringRequest) send(ctx context.Context, node *process.Node) ([]byte, error) {
	if r.path == "" {
		<-time.After(time.Second)
		return nil, ctx.Err()
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node.Admin+r.path, http.NoBody)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req) // accepts gzip, as Prometheus does
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	return io.ReadAll(resp.Body)
}

// check returns an error unless a reply covers all queues.
func (r monitoringRequest) check(body []byte, queues int) error {
	got := bytes.Count(body, []byte(r.each))
	switch {
	case r.path == "":
		return nil
	case r.each == "":
		var page struct {
			Total int `json:"total"`
		}
		_ = json.Unmarshal(body, &page) // an invalid reply counts nothing
		got = page.Total - 1            // the publisher's stream
	}
	if got != queues {
		return fmt.Errorf("the reply covers %d of %d queues: %.300s", got, queues, body)
	}
	return nil
}
