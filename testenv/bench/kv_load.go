package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

const (
	kvBucket = "BENCH"
	// fillWindow is how many publishes are in flight while a stream is filled.
	fillWindow = 2000
)

// A route says which nodes the callers are connected to.
type route uint8

const (
	viaAll route = iota
	viaLeader
	viaFollower // the leader, if there is one node
)

// throughput is operations per second, and server CPU seconds per million operations.
type throughput struct{ rate, cpu float64 }

// A kvSystem is a running system with one client connection to each node.
type kvSystem struct {
	c      *kvConfig
	kind   kind
	dir    string
	system *system

	nodes      []jetstream.JetStream
	buckets    []jetstream.KeyValue // by node
	neighbour  *neighbour
	payload    []byte
	pushFilled bool
}

func (s *kvSystem) connect(ctx context.Context) (err error) {
	s.payload = make([]byte, payloadSize)
	for i := range s.payload {
		s.payload[i] = byte(rand.Uint32())
	}
	for _, m := range s.system.members {
		nc, err := nats.Connect(m.url, nats.IgnoreDiscoveredServers())
		if err != nil {
			return err
		}
		js, err := jetstream.New(nc)
		if err != nil {
			nc.Close()
			return err
		}
		s.nodes = append(s.nodes, js)
	}
	s.neighbour, err = startNeighbour(ctx, s.system, s.c.Nodes)
	return err
}

// leader returns the index of the node that leads a stream or consumer.
func (s *kvSystem) leader(c *jetstream.ClusterInfo) int {
	return max(slices.IndexFunc(s.system.members, func(m member) bool { return c != nil && m.name == c.Leader }), 0)
}

func keyName(i int) string { return "key." + strconv.Itoa(i) }

// fillBucket creates the bucket and writes every key once.
func (s *kvSystem) fillBucket(ctx context.Context) error {
	cfg := jetstream.KeyValueConfig{Bucket: kvBucket, Replicas: s.c.Nodes, History: s.c.History}
	if _, err := s.nodes[0].CreateKeyValue(ctx, cfg); err != nil {
		return err
	}
	for _, js := range s.nodes {
		kv, err := js.KeyValue(ctx, kvBucket)
		if err != nil {
			return err
		}
		s.buckets = append(s.buckets, kv)
	}
	return s.fill(ctx, s.c.Keys, func(i int) *nats.Msg {
		return &nats.Msg{Subject: "$KV." + kvBucket + "." + keyName(i), Data: s.payload}
	})
}

// fill publishes n messages and waits for their PubAcks.
func (s *kvSystem) fill(ctx context.Context, n int, message func(i int) *nats.Msg) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*operationTimeout)
	defer cancel()
	acks := make([]jetstream.PubAckFuture, fillWindow)
	for i := range n + fillWindow {
		if earlier := acks[i%fillWindow]; earlier != nil {
			select {
			case <-earlier.Ok():
			case err := <-earlier.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if i < n {
			if acks[i%fillWindow], err = s.nodes[0].PublishMsgAsync(message(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// metered calls run, which returns how many operations it did.
func (s *kvSystem) metered(run func() (int64, error)) (throughput, error) {
	before, err := serversCPU(s.system.pids)
	if err != nil {
		return throughput{}, err
	}
	began := time.Now()
	n, runErr := run()
	took := time.Since(began)
	after, err := serversCPU(s.system.pids)
	cpu := (after - before).Seconds() * 1e6 / float64(max(n, 1))
	return throughput{float64(n) / took.Seconds(), cpu}, errors.Join(runErr, err)
}

// repeat has each caller run op in a loop, for the configured duration.
func (s *kvSystem) repeat(
	ctx context.Context, callers int, via route, op func(context.Context, jetstream.KeyValue) error,
) (throughput, error) {
	stream, err := s.nodes[0].Stream(ctx, "KV_"+kvBucket)
	if err != nil {
		return throughput{}, err
	}
	leader := s.leader(stream.CachedInfo().Cluster)
	return s.metered(func() (int64, error) {
		var done atomic.Int64
		var g errgroup.Group
		end := time.Now().Add(s.c.Duration)
		for i := range callers {
			node := map[route]int{viaAll: i, viaLeader: leader, viaFollower: leader + 1}[via]
			g.Go(func() error {
				for more := true; more; more = time.Now().Before(end) {
					if err := op(ctx, s.buckets[node%len(s.buckets)]); err != nil {
						return err
					}
					done.Add(1)
				}
				return nil
			})
		}
		err := g.Wait()
		return done.Load(), err
	})
}

func (s *kvSystem) put(ctx context.Context, kv jetstream.KeyValue) error {
	_, err := kv.Put(ctx, keyName(rand.IntN(s.c.Keys)), s.payload)
	return err
}

func (s *kvSystem) putAny(ctx context.Context) error { return s.put(ctx, s.buckets[0]) }

func (s *kvSystem) get(ctx context.Context, kv jetstream.KeyValue) error {
	e, err := kv.Get(ctx, keyName(rand.IntN(s.c.Keys)))
	if err == nil && !slices.Equal(e.Value(), s.payload) {
		err = fmt.Errorf("key %s has the wrong value", e.Key())
	}
	return err
}

// whileWriting calls run while the neighbour publishes, and while write is called at the neighbour's pace. It also
// returns the longest call of write.
func (s *kvSystem) whileWriting(ctx context.Context, write, run func(context.Context) error) (disturbance, time.Duration) {
	var stop atomic.Bool
	var longest time.Duration
	var g errgroup.Group
	g.Go(func() error {
		for ; !stop.Load(); <-time.After(neighbourPause) {
			began := time.Now()
			if err := write(ctx); err != nil {
				return fmt.Errorf("the writer failed: %w", err)
			}
			longest = max(longest, time.Since(began))
		}
		return nil
	})
	d := s.neighbour.observe(ctx, 100*time.Millisecond, run)
	stop.Store(true)
	d.err = errors.Join(d.err, g.Wait())
	return d, longest
}

// reader is the bucket as seen from another connection than the writer's, if there is one.
func (s *kvSystem) reader() jetstream.KeyValue { return s.buckets[len(s.buckets)-1] }

func (s *kvSystem) list(ctx context.Context) error {
	keys, err := s.reader().ListKeys(ctx)
	if err != nil {
		return err
	}
	n := 0
	for range keys.Keys() {
		n++
	}
	return s.checkListed(n)
}

func (s *kvSystem) watch(ctx context.Context) error {
	w, err := s.reader().WatchAll(ctx)
	if err != nil {
		return err
	}
	n := 0
	for e := range w.Updates() {
		if e == nil {
			break
		}
		n++
	}
	err = errors.Join(w.Stop(), s.checkListed(n))
	for range w.Updates() { // the client blocks on a full channel until it is drained
	}
	return err
}

// checkListed accepts more entries than keys, because a key that is written meanwhile may be listed twice.
func (s *kvSystem) checkListed(n int) error {
	if n < s.c.Keys {
		return fmt.Errorf("%d entries, want at least %d", n, s.c.Keys)
	}
	return nil
}
