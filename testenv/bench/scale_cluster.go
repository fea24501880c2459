package main

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

const (
	// scaleCallers is how many API calls are in flight at once.
	scaleCallers = 64
	// scaleCallTimeout bounds one of them.
	scaleCallTimeout = time.Minute
	// scaleStream is the work queue of the trials that have only one.
	scaleStream = "JOBS"
)

// A scaleCluster is three running nodes and one client connection, which reconnects at once.
type scaleCluster struct {
	system  *system
	dir     string
	jsbench loader
	js      jetstream.JetStream
}

func (c *scaleCluster) connect() error {
	nc, err := nats.Connect(c.system.urls, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond),
		nats.IgnoreDiscoveredServers())
	if err != nil {
		return err
	}
	c.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(scaleCallTimeout))
	if err != nil {
		nc.Close()
	}
	return err
}

// createQueue creates a work queue whose subject is its name.
func (c *scaleCluster) createQueue(ctx context.Context, name string) error {
	_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: name, Replicas: clusterNodes, Retention: jetstream.WorkQueuePolicy,
	})
	return err
}

// load runs jsbench on scaleStream, and leaves the stream in place.
func (c *scaleCluster) load(ctx context.Context, mode string, msgs, size int) (result, error) {
	return c.jsbench(ctx, mode, "--json", "--light", "--keep", "--url", c.system.urls, "--window", "2000",
		"--stream", scaleStream, "--subject", scaleStream, "--msgs", strconv.Itoa(msgs), "--size", strconv.Itoa(size))
}

// rss returns a memory field of the node where it is highest, in megabytes.
func (c *scaleCluster) rss(field string) (float64, error) {
	var pids []int
	for _, m := range c.system.members {
		pids = append(pids, m.pid())
	}
	return largestRSS(pids, field)
}

// diskAt waits until a time, and returns the size of the largest data directory in megabytes.
func (c *scaleCluster) diskAt(ctx context.Context, at time.Time) (float64, error) {
	select {
	case <-time.After(time.Until(at)):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	var most float64
	var errs error
	for _, m := range c.system.members {
		used, err := diskUse(filepath.Join(c.dir, m.name))
		most, errs = max(most, used), errors.Join(errs, err)
	}
	return most, errs
}

// timeCalls calls f for 0 to n-1 from scaleCallers goroutines, and returns the seconds that took.
func timeCalls(ctx context.Context, n int, f func(context.Context, int) error) (float64, error) {
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	for range scaleCallers {
		g.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := f(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := g.Wait()
	return time.Since(began).Seconds(), err
}
