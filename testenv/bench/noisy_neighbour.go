package main

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	neighbourStream = "NEIGHBOUR"
	// neighbourPause is the time between a PubAck and the neighbour's next publish.
	neighbourPause = 2 * time.Millisecond
	// operationTimeout bounds one operation on the large stream.
	operationTimeout = 3 * time.Minute
)

// A neighbour is a synchronous publisher with default options, on a stream and a connection of its own.
type neighbour struct {
	system *system
	js     jetstream.JetStream
}

func startNeighbour(ctx context.Context, s *system, replicas int) (*neighbour, error) {
	nc, err := nats.Connect(s.urls)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err == nil {
		_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: neighbourStream, Replicas: replicas})
	}
	if err != nil {
		nc.Close()
		return nil, err
	}
	return &neighbour{system: s, js: js}, nil
}

func (n *neighbour) close() { n.js.Conn().Close() }

// observe publishes during a call of run, and for aftermath longer.
func (n *neighbour) observe(ctx context.Context, aftermath time.Duration, run func(context.Context) error) disturbance {
	var d disturbance
	before := n.turns(ctx)
	watching, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		limited, cancel := context.WithTimeout(ctx, operationTimeout)
		defer cancel()
		began := time.Now()
		d.err = run(limited)
		d.took = time.Since(began)
		time.AfterFunc(aftermath, stop)
	}()
	for payload := make([]byte, payloadSize); watching.Err() == nil; <-time.After(neighbourPause) {
		began := time.Now()
		if _, err := n.js.Publish(ctx, neighbourStream, payload); err != nil && d.neighbourErr == nil {
			d.neighbourErr = errors.Join(errors.New("the neighbour's publish failed"), err)
		}
		d.waited = max(d.waited, time.Since(began))
	}
	<-done
	d.turn = longestTurn(before, n.turns(ctx))
	return d
}

var turnBucket = regexp.MustCompile(`(?m)^holdfast_engine_turn_seconds_bucket\{le="([^"]+)"\} (\S+)$`)

// turns returns the cumulative histogram of engine turns, summed over the nodes, by upper bound in seconds.
func (n *neighbour) turns(ctx context.Context) map[float64]float64 {
	buckets := make(map[float64]float64)
	if n.system.metrics == nil {
		return buckets
	}
	for _, m := range turnBucket.FindAllStringSubmatch(n.system.metrics(ctx), -1) {
		bound, _ := strconv.ParseFloat(m[1], 64)
		count, _ := strconv.ParseFloat(m[2], 64)
		buckets[bound] += count
	}
	return buckets
}

// longestTurn returns the lowest bound that holds every turn between two readings; an hour stands for no bound.
func longestTurn(before, after map[float64]float64) time.Duration {
	most, lowest := 0.0, 0.0
	for bound, count := range after {
		count -= before[bound]
		winsTie := count == most && bound < lowest
		if count > most || winsTie {
			most, lowest = count, bound
		}
	}
	return time.Duration(min(lowest, time.Hour.Seconds()) * float64(time.Second))
}
