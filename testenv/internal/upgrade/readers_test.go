package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// TestQueueAndHistoryReadAsInTheRelease runs the same operations on a release, on the current build, and on the
// release's data after an upgrade. All readers must get the same, except for times.
func TestQueueAndHistoryReadAsInTheRelease(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release string) {
		if levelOf(t, release) < historyLevel {
			return // it has no histories
		}
		compareReaders(t, buildRelease(t, release), buildCurrent(t))
	})
}

func compareReaders(t *testing.T, old, current string) {
	want := runReaders(t, old, old)
	for name, first := range map[string]string{"new data": current, "upgraded data": old} {
		got := runReaders(t, first, current)
		for i := range min(len(got), len(want)) {
			if got[i] != want[i] {
				t.Fatalf("%s, read %d:\nrelease: %s\ncurrent: %s", name, i, want[i], got[i])
			}
		}
		if len(got) != len(want) {
			t.Errorf("%s: %d reads, and %d on the release", name, len(got), len(want))
		}
	}
}

const (
	readQueue   = "Q"
	readHistory = readQueue + "_HISTORY"
)

// readers changes a queue and its history at random, and notes what their readers get.
type readers struct {
	queue
	rand    *rand.Rand
	jobs    int
	running []jetstream.Msg
	seen    []string
}

// runReaders starts with one binary and continues with another.
func runReaders(t *testing.T, first, second string) []string {
	c := newCluster(t, first, 1, "--groups", "2")
	n, r := c.Nodes[0], &readers{queue: queue{t: t, name: readQueue}, rand: rand.New(rand.NewPCG(1, 2))}
	r.start(c)
	r.create(jetstream.StreamConfig{AllowDirect: true, Metadata: map[string]string{"holdfast.history": readHistory}})
	r.createDeadLetters()
	r.limitHistory("CREATE", -1)
	r.work()
	must(t, n.Stop())

	n.SetBinary(second)
	r.start(c)
	r.work()
	r.limitHistory("UPDATE", 1500)
	r.work()
	r.readCopies()
	runCommand(t, second, "cluster", "move", "--all", "--from", "1", "--to", "2", "--admin", n.Admin)
	runCommand(t, second, "cluster", "move", readQueue, "--to", "1", "--admin", n.Admin)
	r.work()
	must(t, n.Kill()) // so that salvage reads the log
	r.salvage(second, filepath.Join(c.Dir, n.ID))

	r.start(c)
	backup := filepath.Join(t.TempDir(), "backup")
	runCommand(t, second, "backup", backup, "--admin", n.Admin)
	must(t, n.Stop())
	r.salvage(second, filepath.Join(c.Dir, n.ID))
	c = newCluster(t, second, 1, "--groups", "2")
	runCommand(t, second, "restore", backup, "--data-dir", filepath.Join(c.Dir, n.ID), "--node-id", n.ID)
	r.start(c)
	r.read()
	must(t, c.Nodes[0].Stop())
	return r.seen
}

func (r *readers) start(c *process.Cluster) {
	must(r.t, c.Nodes[0].Start())
	must(r.t, c.WaitReady(bounded(r.t)))
	r.js = connect(r.t, c.Nodes[0].Client, nats.NoReconnect())
	poll.Until(r.t, func() error {
		if level := featureLevel(r.t, c.Nodes[0]); level < historyLevel {
			return fmt.Errorf("the feature level is %d", level)
		}
		return nil
	})
}

func (r *readers) limitHistory(verb string, records int) {
	request(r.t, r.js, "$JS.API.STREAM."+verb+"."+readHistory, fmt.Appendf(nil,
		`{"name":%q,"allow_direct":true,"max_msgs":%d,"metadata":{"holdfast.history_for":%q}}`,
		readHistory, records, readQueue,
	), new(jsapi.Response))
	poll.Until(r.t, func() error {
		if n := r.state(readHistory).Msgs; records > 0 && n > uint64(records) {
			return fmt.Errorf("%d records are left", n)
		}
		return nil
	})
}

func (r *readers) state(stream string) jetstream.StreamState {
	s, err := r.js.Stream(bounded(r.t), stream)
	must(r.t, err)
	return s.CachedInfo().State
}

func (r *readers) seq(stream string) uint64 {
	s := r.state(stream)
	return s.FirstSeq + r.rand.Uint64N(s.LastSeq+2-s.FirstSeq)
}

// work publishes jobs, ends most of them out of order, removes some jobs and records, and reads.
func (r *readers) work() {
	const count = 700
	for range count {
		r.jobs++
		var headers []string
		if r.jobs%3 == 0 {
			headers = []string{"Holdfast-Id", fmt.Sprint("id-", r.jobs)}
		}
		r.publishTo([]string{"a", "a", "b", "c"}[r.rand.IntN(4)], fmt.Sprint("job ", r.jobs), headers)
	}
	workers, err := r.js.Consumer(bounded(r.t), readQueue, "workers")
	must(r.t, err)
	r.running = append(r.running, fetch(r.t, workers, count-40)...)
	for len(r.running) > 50 {
		r.finish(r.rand.IntN(len(r.running)))
	}
	for range 10 {
		r.call("STREAM.MSG.DELETE."+readHistory, `{"seq":%d}`, r.seq(readHistory))
	}
	r.call("STREAM.PURGE."+readHistory, `{"filter":"done.Q.c","keep":20}`)
	r.call("STREAM.PURGE."+readHistory, `{"seq":%d}`, r.state(readHistory).FirstSeq+7)
	r.call("STREAM.MSG.DELETE."+readQueue, `{"seq":%d}`, r.jobs-1)
	r.call("JOB.CANCEL."+readQueue, `{"seq":%d}`, r.jobs-2)
	r.call("STREAM.PURGE."+readQueue, `{"filter":"Q.c","keep":3}`)
	r.dropRemoved()
	r.read()
}

// dropRemoved forgets the running jobs that have left the queue. Only from level 16 would their acks change their records.
func (r *readers) dropRemoved() {
	s, err := r.js.Stream(bounded(r.t), readQueue)
	must(r.t, err)
	r.running = slices.DeleteFunc(r.running, func(job jetstream.Msg) bool {
		meta, err := job.Metadata()
		must(r.t, err)
		_, err = s.GetMsg(bounded(r.t), meta.Sequence.Stream)
		return errors.Is(err, jetstream.ErrMsgNotFound)
	})
}

// finish ends a running job. Most acks are not awaited, so that they share commits.
func (r *readers) finish(i int) {
	job, choice := r.running[i], r.rand.IntN(40)
	r.running = slices.Delete(r.running, i, i+1)
	if choice > 1 && len(r.running) > 50 {
		must(r.t, r.js.Conn().Publish(job.Reply(), fmt.Appendf(nil, "+ACK result %d", choice)))
		return
	}
	_, err := r.js.Conn().RequestWithContext(bounded(r.t), job.Reply(), []byte("+TERM bad input"))
	must(r.t, err)
	meta, err := job.Metadata()
	must(r.t, err)
	s, err := r.js.Stream(bounded(r.t), readQueue)
	must(r.t, err)
	poll.Until(r.t, func() error { // its record follows when it has left the queue
		if _, err := s.GetMsg(bounded(r.t), meta.Sequence.Stream); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return errors.Join(errors.New("the dead job is still in its queue"), err)
		}
		return nil
	})
}

var anyTime = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.]+(Z| \+0000 UTC)`)

// addedKeys matches the JSON keys that replies have gained since a release. Of the records, only that of a purged job has a
// lease.
var addedKeys = regexp.MustCompile(`,"queue_id":"\w+"|,"purged":true|,"lease_end":"[^"]+"(,"ended")`)

func (r *readers) note(format string, args ...any) {
	text := addedKeys.ReplaceAllString(fmt.Sprintf(format, args...), "$1")
	r.seen = append(r.seen, anyTime.ReplaceAllString(text, "TIME"))
}

// call notes the reply to a request. Of an error it notes only the codes.
func (r *readers) call(verb, format string, args ...any) {
	body := fmt.Appendf(nil, format, args...)
	m, err := r.js.Conn().RequestWithContext(bounded(r.t), "$JS.API."+verb, body)
	must(r.t, err)
	var failed jsapi.Response
	if json.Unmarshal(m.Data, &failed) == nil && failed.Error != nil { // its text may have been improved
		m.Data = fmt.Appendf(nil, "error %d, %d", failed.Error.Code, failed.Error.ErrCode)
	}
	var got struct{ Message *jetstream.RawStreamMsg }
	var encoded struct{ Message struct{ Hdrs []byte } }
	if json.Unmarshal(m.Data, &got) == nil && got.Message != nil && json.Unmarshal(m.Data, &encoded) == nil {
		m.Data = fmt.Appendf(nil, "%s %q %s", got.Message.Subject, encoded.Message.Hdrs, got.Message.Data)
	}
	r.note("%s %s: %v %s", verb, body, m.Header, m.Data)
}

func (r *readers) read() {
	for _, name := range []string{readQueue, readHistory} {
		filters := []string{"Q.a", "Q.c", "*.b"}
		if name == readHistory {
			filters = []string{"done.Q.a", "done.Q.c", "dead.>", "cancelled.Q.c", "*.Q.b"}
		}
		var info struct{ State map[string]any }
		request(r.t, r.js, "$JS.API.STREAM.INFO."+name, []byte(`{"subjects_filter":">","deleted_details":true}`), &info)
		delete(info.State, "bytes")          // it depends on the digits of times; see consume
		delete(info.State, "consumer_count") // temporary consumers come and go
		r.note("%s: %v", name, info.State)
		for _, filter := range filters {
			for _, verb := range []string{"STREAM.MSG.GET.", "DIRECT.GET."} {
				r.call(verb+name, `{"seq":%d}`, r.seq(name))
				r.call(verb+name, `{"last_by_subj":%q}`, filter)
				r.call(verb+name, `{"seq":%d,"next_by_subj":%q}`, r.seq(name), filter)
			}
		}
		r.call("STREAM.SNAPSHOT."+name, `{"deliver_subject":"archive"}`)
	}
	if size, want := r.consume(readHistory, jetstream.ConsumerConfig{}), r.state(readHistory).Bytes; size != want {
		r.t.Errorf("the records take %d bytes, and the history counts %d", size, want)
	}
	r.consume(readHistory, jetstream.ConsumerConfig{FilterSubjects: []string{"dead.>", "*.Q.c"}})
	r.consume(readHistory, jetstream.ConsumerConfig{FilterSubject: ">", DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy})
	r.consume(readHistory, jetstream.ConsumerConfig{
		FilterSubject: "done.Q.b", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: r.seq(readHistory),
	})
	for range 100 {
		job := 1 + r.rand.IntN(r.jobs)
		r.call("JOB.INFO."+readQueue, `{"seq":%d}`, job)
		r.call("JOB.INFO."+readQueue, `{"id":"id-%d"}`, job/3*3)
	}
}

// consume notes what a new consumer delivers, and returns the bytes that a stream counts for it.
func (r *readers) consume(stream string, cfg jetstream.ConsumerConfig) (size uint64) {
	cfg.Name, cfg.AckPolicy, cfg.MaxAckPending = "reader", jetstream.AckExplicitPolicy, -1
	c, err := r.js.CreateConsumer(bounded(r.t), stream, cfg)
	must(r.t, err)
	for _, m := range fetch(r.t, c, int(c.CachedInfo().NumPending)) {
		meta, err := m.Metadata()
		must(r.t, err)
		reference := m.Headers().Get("Holdfast-Job")
		r.note("%s %d of %d: %s %s %s", stream, meta.Sequence.Stream, meta.NumPending, m.Subject(), reference, m.Data())
		size += uint64(34 + len(m.Subject()) + len("NATS/1.0\r\nHoldfast-Job: \r\n\r\n"+reference) + len(m.Data()))
	}
	must(r.t, r.js.DeleteConsumer(bounded(r.t), stream, cfg.Name))
	return size
}

// readCopies reads a mirror of the history and a stream that has it as its source.
func (r *readers) readCopies() {
	origin, want := &jetstream.StreamSource{Name: readHistory}, r.state(readHistory).Msgs
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "MIRROR", Mirror: origin}, {Name: "SOURCE", Sources: []*jetstream.StreamSource{origin}},
	} {
		_, err := r.js.CreateStream(bounded(r.t), cfg)
		must(r.t, err)
		poll.Until(r.t, func() error {
			if got := r.state(cfg.Name).Msgs; got < want {
				return fmt.Errorf("%s has %d of %d records", cfg.Name, got, want)
			}
			return nil
		})
		r.consume(cfg.Name, jetstream.ConsumerConfig{})
		must(r.t, r.js.DeleteStream(bounded(r.t), cfg.Name))
	}
}

// salvage notes the jobs and records that "holdfast salvage" finds, in the order of their streams and sequences.
func (r *readers) salvage(bin, dir string) {
	out := filepath.Join(r.t.TempDir(), "out")
	runCommand(r.t, bin, "salvage", dir, out)
	files, err := filepath.Glob(filepath.Join(out, "group-*", "stream-*.jsonl"))
	must(r.t, err)
	start := len(r.seen)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(r.t, err)
		for _, line := range bytes.Split(bytes.TrimSpace(text), []byte("\n"))[1:] {
			var m struct {
				Seq             uint64
				Subject         string
				Header, Payload []byte
			}
			must(r.t, json.Unmarshal(line, &m))
			r.note("salvaged %s %6d %s %q %s", filepath.Base(file), m.Seq, m.Subject, m.Header, m.Payload)
		}
	}
	slices.Sort(r.seen[start:])
	if len(r.seen) == start {
		r.t.Error("nothing was salvaged")
	}
}
