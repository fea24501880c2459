package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// httpConfig is the command line of the benchmark of the HTTP gateway.
type httpConfig struct {
	resumableConfig

	Only      string        `placeholder:"REGEXP" help:"Only the rows with a matching title."`
	Callers   int           `default:"64" help:"Callers that enqueue at once."`
	Followers int           `default:"5000" help:"Followers of one gateway; 0 leaves that measurement out."`
	Rounds    int           `default:"3" help:"Rounds; every rate is a median over them."`
	Duration  time.Duration `default:"3s" help:"Length of a measurement."`
	Holdfast  string        `type:"existingfile" placeholder:"FILE" help:"Measure this binary instead of a new build."`
}

// An httpRow is one way to enqueue.
type httpRow struct {
	title  string
	kind   kind
	target string   // of the requests; empty for the Go library
	keyed  bool     // each request has an Idempotency-Key
	peer   *httpRow // with which the rate is compared

	rate, serverCPU, clientCPU series
}

func httpRows() []*httpRow {
	const task, send = "/v1/queues/" + jobStream + "/tasks/bench", "/children/run/send"
	delayed := &httpRow{title: "Restate's ingress", kind: restate, target: send + "?delay=1h"}
	keyed := &httpRow{title: "Restate's ingress, with keys", kind: restate, target: delayed.target, keyed: true}
	rows := []*httpRow{
		{title: "Holdfast's gateway", kind: holdfast, target: task, peer: delayed},
		{title: "Holdfast's gateway, with keys", kind: holdfast, target: task, keyed: true, peer: keyed},
		{title: "Holdfast's Go library", kind: holdfast, peer: delayed},
		delayed,
		keyed,
		{title: "Restate's ingress, running the jobs too", kind: restate, target: send},
	}
	for _, row := range rows {
		row.rate, row.serverCPU, row.clientCPU = series{}, series{}, series{}
	}
	return rows
}

func measureHTTP(ctx context.Context, c *httpConfig, out, log io.Writer) error {
	only, err := regexp.Compile(c.Only)
	if err != nil {
		return fmt.Errorf("--only: %w", err)
	}
	if c.Callers < 1 || c.Rounds < 1 || c.Duration <= 0 || c.Followers < 0 {
		return errors.New("--callers, --rounds and --duration must be positive, and --followers must not be negative")
	}
	rows := slices.DeleteFunc(httpRows(), func(r *httpRow) bool { return !only.MatchString(r.title) })
	to := section{"<!-- bench-http: begin (replaced by make bench-http; do not edit) -->", "<!-- bench-http: end -->"}
	return runResumable(ctx, &c.resumableConfig, to, out, func(l *launcher, dir string, saved *savedRuns) (string, error) {
		l.bin.holdfast = cmp.Or(c.Holdfast, l.bin.holdfast)
		r := &httpRun{c, l, filepath.Join(dir, "http")}
		rates, err := r.measureRates(ctx, rows, saved, log)
		if err != nil || c.Followers == 0 {
			return rates, err
		}
		key := fmt.Sprintln("followers", c.Followers, c.Callers, c.Holdfast)
		followers, err := resume(saved, key, func() (string, error) { return r.measureFollowers(ctx) })
		return rates + "\n" + followers, err
	})
}

// An httpRun starts new servers for each measurement.
type httpRun struct {
	c        *httpConfig
	launcher *launcher
	dir      string
}

func (r *httpRun) measureRates(ctx context.Context, rows []*httpRow, saved *savedRuns, log io.Writer) (string, error) {
	for round := range r.c.Rounds {
		for turn := range rows {
			row := rows[(turn+round)%len(rows)]
			key := fmt.Sprintln("http", round, row.title, r.c.Callers, r.c.Duration, r.c.Holdfast)
			m, err := resume(saved, key, func() (jobMeasurement, error) { return r.measureRate(ctx, row) })
			if err != nil {
				return "", fmt.Errorf("%s: %w", row.title, err)
			}
			row.rate[round], row.serverCPU[round], row.clientCPU[round] = m.Figure, m.ServerCPU, m.ClientCPU
			_, _ = fmt.Fprintf(log, "round %d, %-40s %8s per second\n", round+1, row.title, number(row.rate[round]))
		}
	}
	t := &table{head: []string{"Enqueued through", "Jobs per second", "Times Restate", "Servers + callers CPU, µs per job"}}
	for _, row := range rows {
		lead := ""
		if row.peer != nil {
			lead = ratio(row.rate.ratioTo(row.peer.rate), noiseLow, noiseHigh)
		}
		t.add(row.title, value(row.rate.spread()), lead, medianOf(row.serverCPU)+" + "+medianOf(row.clientCPU))
	}
	return fmt.Sprintf("Rounds: %d of %v, with %d callers.\n\n%s", r.c.Rounds, r.c.Duration, r.c.Callers, t), nil
}

func (r *httpRun) measureRate(ctx context.Context, row *httpRow) (m jobMeasurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout+r.c.Duration)
	defer cancel()
	s := &httpSystem{}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(r.dir)) }()
	enqueue := func(ctx context.Context, work step) (stepResult, error) { return row.enqueue(ctx, s.address, work) }
	switch {
	case row.kind == restate:
		err = r.startIngress(ctx, s)
	case row.target != "":
		err = r.startGateway(ctx, s)
	default:
		err = r.startLibrary(ctx, s)
		enqueue = s.do
	}
	if err != nil {
		return m, err
	}
	work := step{Op: opEnqueue, Jobs: math.MaxInt32, Millis: 1000, Parallel: r.c.Callers, Payload: payloadSize}
	warmUp, err := enqueue(ctx, work)
	if err != nil {
		return m, err
	}
	work.Millis = r.c.Duration.Seconds() * 1e3
	server, client, beforeErr := s.cpu()
	began := time.Now()
	stored, err := enqueue(ctx, work)
	m.Figure = float64(stored.Jobs) / time.Since(began).Seconds()
	serverAfter, clientAfter, afterErr := s.cpu()
	m.ServerCPU = (serverAfter - server).Seconds() * 1e6 / float64(stored.Jobs)
	m.ClientCPU = (clientAfter - client).Seconds() * 1e6 / float64(stored.Jobs)
	if err == nil && row.kind == holdfast {
		err = s.checkStored(ctx, warmUp.Jobs+stored.Jobs)
	}
	return m, errors.Join(err, beforeErr, afterErr)
}

// An httpSystem is a server with the second process that it needs. Both count as servers.
type httpSystem struct {
	jobSystem

	address string
	gateway *process.Child // of Holdfast
	service *driver        // of Restate
}

func (s *httpSystem) close() (err error) {
	if s.gateway != nil {
		err = s.gateway.Kill()
	}
	if s.service != nil {
		s.service.stop()
	}
	return errors.Join(err, s.jobSystem.close())
}

func (s *httpSystem) checkStored(ctx context.Context, confirmed int) error {
	count, err := s.do(ctx, step{Op: opCount})
	if err == nil && count.Jobs != confirmed {
		return fmt.Errorf("the queue holds %d jobs, but %d were confirmed", count.Jobs, confirmed)
	}
	return err
}

// startQueue starts one node with a default queue, and the load generator if there is a command.
func (r *httpRun) startQueue(ctx context.Context, s *httpSystem, command []string) (err error) {
	s.system, err = r.launcher.launch(ctx, holdfast, 1, r.dir)
	if err != nil {
		return err
	}
	if command != nil {
		command = append(command, s.urls)
	}
	if err := s.attach(ctx, command); err != nil {
		return err
	}
	_, err = s.do(ctx, step{Op: opOpen})
	return err
}

func (r *httpRun) startLibrary(ctx context.Context, s *httpSystem) error {
	commands, err := buildDrivers(ctx, r.c.Root, []contender{{name: "go", kind: holdfast}})
	if err != nil {
		return err
	}
	return r.startQueue(ctx, s, commands["go"])
}

func (r *httpRun) startGateway(ctx context.Context, s *httpSystem) (err error) {
	if err := r.startQueue(ctx, s, nil); err != nil {
		return err
	}
	var ports freeport.Ports
	defer runtime.KeepAlive(&ports)
	s.address, err = ports.Address()
	if err != nil {
		return err
	}
	s.gateway, err = process.StartChild(filepath.Join(r.dir, "gateway.log"), []string{"HOLDFAST_LINK_SECRET=" + linkSecret},
		r.launcher.bin.holdfast, "http", "--server", s.urls, "--listen", s.address)
	if err != nil {
		return err
	}
	s.pids = append(s.pids, s.gateway.PID())
	if err := awaitListener(ctx, s.gateway, s.address); err != nil {
		return fmt.Errorf("the gateway: %w\n%s", err, s.gateway.Tail(logTail))
	}
	return nil
}

func (r *httpRun) startIngress(ctx context.Context, s *httpSystem) (err error) {
	s.system, err = startPeerServer(ctx, restate, r.dir)
	if err != nil {
		return err
	}
	s.address, _, _ = strings.Cut(s.urls, ",")
	script := filepath.Join(r.c.Root, "testenv", "clients", "workflowbench.mjs")
	s.service, err = startDriver(ctx, []string{"node", script, string(restate), s.urls})
	if err != nil {
		return err
	}
	s.pids = append(s.pids, s.service.cmd.Process.Pid)
	_, err = s.service.do(ctx, step{Op: opSteps, Parallel: 1}) // returns when the service is registered
	return err
}

// enqueue gives each caller a connection. It bypasses http.Client, whose CPU time the servers would lack.
func (row *httpRow) enqueue(ctx context.Context, address string, work step) (stepResult, error) {
	var stored atomic.Int64
	var callers errgroup.Group
	end := time.Now().Add(time.Duration(work.Millis * float64(time.Millisecond)))
	for range work.Parallel {
		callers.Go(func() error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				return err
			}
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // the pending request reports it
			defer stop()
			for replies := bufio.NewReader(conn); err == nil && time.Now().Before(end); stored.Add(1) {
				err = row.post(conn, replies, address)
			}
			return errors.Join(err, conn.Close())
		})
	}
	err := callers.Wait()
	return stepResult{Jobs: int(stored.Load())}, err
}

func (row *httpRow) post(conn io.Writer, replies *bufio.Reader, host string) error {
	key := ""
	if row.keyed {
		key = "Idempotency-Key: " + rand.Text() + "\r\n"
	}
	const format = "POST %s HTTP/1.1\r\nHost: %s\r\n%sContent-Type: application/json\r\nContent-Length: %d\r\n\r\n\"%0*d\""
	_, err := fmt.Fprintf(conn, format, row.target, host, key, payloadSize+2, payloadSize, time.Now().UnixNano())
	if err != nil {
		return err
	}
	reply, err := http.ReadResponse(replies, nil)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(reply.Body)
	if reply.StatusCode != http.StatusAccepted {
		err = fmt.Errorf("%s: %s", reply.Status, body)
	}
	return errors.Join(err, reply.Body.Close())
}
