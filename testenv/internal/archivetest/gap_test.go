package archivetest

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// wantNoGap waits for the archiver, and checks that every moment since from is restorable.
func (s *site) wantNoGap(from time.Time) {
	s.tb.Helper()
	end := time.Now()
	s.awaitArchived()
	s.tb.Logf("the archiver has caught up in %v", time.Since(end))
	var status struct {
		Clusters []struct {
			Restorable []struct{ From, To time.Time }
		}
	}
	must(s.tb, json.Unmarshal([]byte(s.run("archive", "status", place, "--json")), &status))
	ranges := status.Clusters[0].Restorable
	if len(ranges) != 1 || ranges[0].From.After(from) {
		s.tb.Fatalf("the restorable moments are %v, want all since %v:\n%s", ranges, from, s.archiver.Tail(4000))
	}
}

// awaitFirstBase waits until the archive is current, and returns that moment.
func (s *site) awaitFirstBase() time.Time {
	s.awaitArchived()
	return time.Now()
}

func keptLog(tb testing.TB, n *process.Node) (bytes float64) {
	metrics, err := n.Get(tb.Context(), "/metrics")
	must(tb, err)
	_, value, _ := strings.Cut(string(metrics), "\nholdfast_log_kept_for_archive_bytes ")
	_, err = fmt.Sscan(value, &bytes)
	must(tb, err)
	return bytes
}

func incompressibleJob(size int) *nats.Msg {
	m := &nats.Msg{Subject: "a.video", Data: make([]byte, size)}
	_, _ = rand.Read(m.Data)
	return m
}

// runSteadily enqueues and finishes 200 jobs of 2 kB a second in the queue A.
func (c *clients) runSteadily(tb testing.TB) {
	js, err := jetstream.New(c.conn)
	must(tb, err)
	consumer, err := js.Consumer(tb.Context(), "A", "workers")
	must(tb, err)
	worker, err := consumer.Consume(func(m jetstream.Msg) {
		if m.Ack() == nil {
			c.ended.Add(1)
		}
	})
	must(tb, err)
	c.all.Go(func() {
		defer worker.Stop()
		for due := time.Now(); c.ctx.Err() == nil; due = due.Add(time.Second / 200) {
			c.pause(time.Until(due))
			_ = c.conn.PublishMsg(incompressibleJob(2000)) // the tests count the jobs that have ended
		}
	})
}

func (c *clients) awaitEnded(tb testing.TB, jobs int64) {
	tb.Helper()
	poll.Within(tb, 10*time.Minute, "further jobs", func() bool { return c.ended.Load() >= jobs })
}

func TestAnOutageOfTenMinutesLeavesNoGap(t *testing.T) {
	const jobsPerMinute = 200 * 60
	for _, part := range []string{"storage", "archiver"} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			s := newLargeSite(t)
			c := s.startCluster(3, "--groups", "2")
			load := newClients(t, c.URLs(), new(ledger))
			load.declare(t, "A")
			s.startArchiver(c)
			began := s.awaitFirstBase()
			load.runSteadily(t)
			load.awaitEnded(t, jobsPerMinute/10)
			victim, restart := s.s3, s.startS3
			if part == "archiver" {
				victim, restart = s.archiver, func() { s.startArchiver(c) }
			}
			must(t, victim.Kill())
			before := load.ended.Load()
			load.awaitEnded(t, before+jobsPerMinute)
			early := time.Now()
			load.awaitEnded(t, before+2*jobsPerMinute)
			for _, to := range []string{"2", "1"} { // at least one of them lacks the queue
				poll.For(t, "a move", func() error {
					_, _, err := s.try("cluster", "move", "A", "--to", to, "--admin", c.Nodes[0].Admin)
					return err
				})
			}
			for i, n := range c.Nodes {
				load.awaitEnded(t, before+int64(6+i)*jobsPerMinute)
				if keptLog(t, n) == 0 {
					t.Errorf("%s reports no log for the archiver", n.ID)
				}
				must(t, n.Kill())
				must(t, processtest.Boot(t.Context(), c))
			}
			load.awaitEnded(t, before+10*jobsPerMinute)
			restart()
			s.wantNoGap(began)
			for _, n := range c.Nodes {
				poll.For(t, "the release of the log", func() bool { return keptLog(t, n) == 0 })
			}
			load.stop()
			if backup := s.export("--at", early.Format(time.RFC3339Nano)); !backup.Created.Equal(early) {
				t.Errorf("an export of %v is of %v", early, backup.Created)
			}
		})
	}
}

// A link carries 100 Mbit/s.
type link struct {
	mu     sync.Mutex
	freeAt time.Time
}

func (l *link) transmit(bytes int) {
	const perByte, buffered = 80 * time.Nanosecond, 20 * time.Millisecond
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeAt = time.Now().Add(max(time.Until(l.freeAt), 0) + time.Duration(bytes)*perByte)
	<-time.After(time.Until(l.freeAt) - buffered)
}

// limitUploads puts a link before the S3 server.
func (s *site) limitUploads() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(s.tb, err)
	server, shared := s.address, new(link)
	s.address = listener.Addr().String()
	var relays sync.WaitGroup
	s.tb.Cleanup(func() {
		_ = listener.Close()
		_ = s.s3.Kill() // this ends the connections
		relays.Wait()
	})
	relay := func(client net.Conn) {
		defer client.Close()
		upstream, err := net.Dial("tcp", server)
		if err != nil {
			return
		}
		defer upstream.Close()
		relays.Go(func() {
			_, _ = io.Copy(client, upstream)
			_ = client.Close()
		})
		for buffer := make([]byte, 256<<10); err == nil; {
			n, readErr := client.Read(buffer)
			if readErr != nil {
				return
			}
			shared.transmit(n)
			_, err = upstream.Write(buffer[:n])
		}
	}
	relays.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relay(client) })
		}
	})
}

// fill enqueues incompressible jobs in the queue A as fast as it can.
func (c *clients) fill(tb testing.TB, bytes int) {
	const jobBytes = 16_000
	js, err := jetstream.New(c.conn, jetstream.WithPublishAsyncMaxPending(512))
	must(tb, err)
	began := time.Now()
	for range bytes / jobBytes {
		_, err := js.PublishMsgAsync(incompressibleJob(jobBytes), jetstream.WithStallWait(time.Minute))
		must(tb, err)
	}
	<-js.PublishAsyncComplete()
	if stored := c.stored(tb, "A"); stored != uint64(bytes/jobBytes) {
		tb.Fatalf("only %d of %d jobs were stored", stored, bytes/jobBytes)
	}
	tb.Logf("enqueued %d MB in %v", bytes/1e6, time.Since(began))
}

func TestABurstOnASlowLinkLeavesNoGap(t *testing.T) {
	const burst = 600e6
	s := newLargeSite(t)
	s.limitUploads()
	c := s.startCluster(1)
	load := newClients(t, c.URLs(), new(ledger))
	load.declare(t, "A")
	s.startArchiver(c)
	began := s.awaitFirstBase()
	load.fill(t, burst)
	t.Logf("the node keeps %.0f MB for the archiver", keptLog(t, c.Nodes[0])/1e6)
	s.wantNoGap(began)
	if backup := s.export(); backup.Bytes < burst {
		t.Errorf("the export has only %d bytes", backup.Bytes)
	}
}

func TestAMoveOnASlowLinkLeavesNoGap(t *testing.T) {
	s := newLargeSite(t)
	s.limitUploads()
	c := s.startCluster(1, "--groups", "2")
	load := newClients(t, c.URLs(), new(ledger))
	load.declare(t, "A")
	load.fill(t, 1e9)
	s.startArchiver(c)
	began := s.awaitFirstBase()
	moved := make(chan error, 1)
	go func() {
		var err error
		for _, to := range []string{"2", "1"} { // one of them has the queue
			var out string
			out, _, err = s.try("cluster", "move", "A", "--to", to, "--admin", c.Nodes[0].Admin)
			t.Log(out, err)
			if err == nil && strings.Contains(c.Nodes[0].Log(1<<20), "moved streams to another group") {
				break
			}
		}
		moved <- err
	}()
	var oldest float64
	poll.Within(t, 10*time.Minute, "the move", func() bool {
		age, err := s.archiveAge()
		must(t, err)
		oldest = max(oldest, age)
		return len(moved) > 0
	})
	must(t, <-moved)
	t.Logf("the move took %v, and the archive was at most %.0f s old", time.Since(began), oldest)
	if oldest > time.Minute.Seconds() {
		t.Error("the move has outrun the archiver")
	}
	s.wantNoGap(began)
}
