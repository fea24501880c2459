package archivetest

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// cpuSeconds returns the CPU time of all threads of some processes.
func cpuSeconds(tb testing.TB, pids ...int) float64 {
	seconds, err := process.CPUSeconds(pids...)
	must(tb, err)
	return seconds
}

func nodePIDs(c *process.Cluster) (pids []int) {
	for _, n := range c.Nodes {
		pids = append(pids, n.PID())
	}
	return pids
}

func (e *exported) peakMiB() float64 {
	usage, _ := e.process.SysUsage().(*syscall.Rusage)
	return float64(usage.Maxrss) / 1024
}

func (e *exported) cpuSeconds() float64 {
	return (e.process.UserTime() + e.process.SystemTime()).Seconds()
}

// stopArchiver returns the archiver's peak memory in MiB.
func (s *site) stopArchiver() float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.archiver.PID()))
	must(s.tb, err)
	var kib float64
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(peak, &kib)
	must(s.tb, err)
	must(s.tb, s.archiver.Signal(syscall.SIGTERM))
	<-s.archiver.Done()
	return kib / 1024
}

// BenchmarkSteadyJobs runs 2,000 jobs of 100 bytes a second on three nodes, by turns without and with an archiver. It
// compares the CPU time of the nodes and the archiver, and then exports the jobs of the last turn.
func BenchmarkSteadyJobs(b *testing.B) {
	const turns, jobsPerTurn, jobsPerTick, tick = 3, 30_000, 2, time.Millisecond
	s := newSite(b)
	c := s.startCluster(3)
	load := newClients(b, c.URLs(), new(ledger))
	load.declare(b, "A")
	js, err := jetstream.New(load.conn)
	must(b, err)
	consumer, err := js.Consumer(b.Context(), "A", "workers")
	must(b, err)
	worker, err := consumer.Consume(func(m jetstream.Msg) { _ = m.Ack() })
	must(b, err)
	defer worker.Stop()
	measure := func(pids ...int) float64 {
		before, began := cpuSeconds(b, pids...), time.Now()
		for sent := range jobsPerTurn {
			load.pause(time.Until(began.Add(time.Duration(sent/jobsPerTick) * tick)))
			_, err := js.PublishAsync("a.mail", fmt.Appendf(nil, `{"to":"%s@example.com","template":"%41s"}`, rand.Text(), "welcome"))
			must(b, err)
		}
		<-js.PublishAsyncComplete()
		load.awaitDrained(b, "A")
		return cpuSeconds(b, pids...) - before
	}
	var without, with float64
	for range turns {
		without += measure(nodePIDs(c)...)
		must(b, s.s3.Kill()) // each turn has an archive of its own
		must(b, os.RemoveAll(s.dir+"/s3/jobs/production"))
		s.startS3()
		s.startArchiver(c)
		s.awaitArchived()
		with += measure(append(nodePIDs(c), s.archiver.PID())...)
		s.stopArchiver()
	}
	b.ReportMetric(1e6*without/turns/jobsPerTurn, "µs/job-without")
	b.ReportMetric(1e6*with/turns/jobsPerTurn, "µs/job-with")
	b.ReportMetric(100*(with/without-1), "%more-CPU")
	backup := s.export()
	b.ReportMetric(jobsPerTurn/backup.cpuSeconds(), "exported-jobs/CPU-s")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkLargeState fills one node with incompressible jobs of 16 KiB. Nine tenths of them are in the base, and the rest
// in the log.
func BenchmarkLargeState(b *testing.B) {
	const jobBytes = 16 << 10
	for _, megabytes := range []int{500, 5000} {
		b.Run(fmt.Sprint(megabytes, "MB"), func(b *testing.B) {
			s := newSite(b)
			c := s.startCluster(1)
			load := newClients(b, c.URLs(), new(ledger))
			load.declare(b, "A")
			js, err := jetstream.New(load.conn, jetstream.WithPublishAsyncMaxPending(512))
			must(b, err)
			jobs := uint64(megabytes) * 1e6 / jobBytes
			fill := func(count uint64) {
				for ; count > 0; count-- {
					m := &nats.Msg{Subject: "a.video", Data: make([]byte, jobBytes)}
					_, _ = rand.Read(m.Data)
					_, err := js.PublishMsgAsync(m, jetstream.WithStallWait(time.Minute))
					must(b, err)
				}
				<-js.PublishAsyncComplete()
			}
			fill(jobs - jobs/10)
			began := time.Now()
			s.startArchiver(c)
			s.awaitArchived()
			b.ReportMetric(time.Since(began).Seconds(), "base-s")
			fill(jobs / 10)
			poll.For(b, "all jobs", func() bool { return load.stored(b, "A") == jobs })
			s.awaitArchived()
			b.ReportMetric(cpuSeconds(b, s.archiver.PID()), "archiver-CPU-s")
			b.ReportMetric(s.stopArchiver(), "archiver-MiB")
			must(b, c.KillAll())
			must(b, os.RemoveAll(c.Dir+"/n1"))
			began = time.Now()
			backup := s.export()
			b.ReportMetric(time.Since(began).Seconds(), "export-s")
			b.ReportMetric(backup.cpuSeconds(), "export-CPU-s")
			b.ReportMetric(backup.peakMiB(), "export-MiB")
			b.ReportMetric(0, "ns/op")
			if backup.Bytes < int64(jobs*jobBytes) {
				b.Errorf("the backup has only %d bytes", backup.Bytes)
			}
		})
	}
}
