package scenarios_test

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const historySteps = 60

// The same random operations run against a history that is often unpacked, as releases before 0.4.0 stored it, and against
// one that stays packed from some step on.
func TestAPackedHistoryReadsLikeAnUnpackedOne(t *testing.T) {
	t.Parallel()
	seeds := uint64(3)
	if os.Getenv("SOAK") != "" {
		seeds = 60
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			want, got := readRandomHistory(t, seed, math.MaxInt), readRandomHistory(t, seed, int(seed%2)*historySteps/3)
			for i := range min(len(want), len(got)) {
				if got[i] != want[i] {
					t.Fatalf("read %d:\nunpacked: %s\npacked:   %s", i, want[i], got[i])
				}
			}
			if len(got) != len(want) {
				t.Fatalf("%d reads of the packed history, %d of the unpacked one", len(got), len(want))
			}
		})
	}
}

// historyReads changes the history H at random, and notes what its readers get.
type historyReads struct {
	*node
	rand    *rand.Rand
	id      record.StreamID
	jobs    int    // published so far
	running []sent // in the order of delivery
	seen    []string
	packs   int // the most that the store has had
}

func readRandomHistory(t *testing.T, seed uint64, packFrom int) (seen []string) {
	var cfg Config
	if seed%3 == 2 {
		cfg.Quotas = maxFile(1 << 20)
	}
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H", jsapi.MetaDeadLetter: "D"})
		n.setHistory("CREATE", m{"allow_direct": true})
		deadPair{n}.setTarget("CREATE", nil)
		n.CreateConsumer("W", m{"ack_wait": 24 * time.Hour, "max_ack_pending": 10_000})
		row, _ := n.Directory().Row("A", "H")
		h := &historyReads{node: n, rand: rand.New(rand.NewPCG(seed, 0)), id: row.ID}
		h.createConsumer("F", m{"filter_subjects": []string{"dead.>", "*.s.b"}})
		unpacked := 0
		for step := range historySteps {
			h.change()
			if step%5 == 0 {
				n.EditStore(func(b *storage.Batch) {
					if step < packFrom {
						unpacked += n.unpackHistory(b)
					}
				})
			}
			h.checkRows()
			h.read()
		}
		h.readAll()
		if h.packs == 0 || (unpacked > 0) != (packFrom > 0) {
			t.Errorf("%d packs, and %d records unpacked before step %d", h.packs, unpacked, packFrom)
		}
		h.call("STREAM.PURGE.H", m{"filter": "*.s.*"})
		pass(time.Second)
		h.checkRows()
		if left := h.jobRows(); len(left) > 0 {
			t.Errorf("an empty history has rows of the kinds %v", left)
		}
		seen = h.seen
	})
	return seen
}

func oneOf[T any](h *historyReads, values ...T) T { return values[h.rand.IntN(len(values))] }

func (h *historyReads) subject() string {
	return oneOf(h, "done.", "done.", "dead.") + oneOf(h, "s.a", "s.b", "s.rare")
}

func (h *historyReads) filter() string {
	return oneOf(h, h.subject(), h.subject(), "dead.>", "*.s.b", "*.*.rare")
}

func (h *historyReads) state() record.StreamState {
	row, err := h.Group.Store.Stream(h.id)
	if err != nil {
		h.T.Fatal(err)
	}
	return row.State
}

// seq returns a sequence in or just around the history.
func (h *historyReads) seq() uint64 {
	s := h.state()
	return max(oneOf(h, s.FirstSeq, s.LastSeq, s.FirstSeq-1, s.FirstSeq+h.rand.Uint64N(s.LastSeq+3-s.FirstSeq),
		s.FirstSeq+h.rand.Uint64N(s.LastSeq+3-s.FirstSeq)), 1)
}

func (h *historyReads) note(format string, args ...any) {
	h.seen = append(h.seen, fmt.Sprintf(format, args...))
}

// call notes all replies to a request.
func (h *historyReads) call(verb string, req m) {
	body, _ := json.Marshal(req)
	replies := h.Hub.Leaf.To(h.Send(jsapi.DefaultPrefix+"."+verb, "", string(body)))
	if len(replies) == 0 {
		h.T.Fatalf("no reply to %s %s", verb, body)
	}
	for _, r := range replies {
		h.note("%s %s: %s %s %q %s", verb, body, r.Subject, r.Reply, r.Header, r.Body)
	}
}

func (h *historyReads) change() {
	h.publish(oneOf(h, 1, 3, 40, 300))
	switch h.rand.IntN(8) {
	case 0:
		h.Replan(h.finish)
	case 1: // several envelopes are in flight, and the later ones remove records of the earlier ones
		h.Term.Hold()
		h.finish()
		h.Call("STREAM.MSG.DELETE.H", fmt.Sprintf(`{"seq":%d}`, h.state().LastSeq+2))
		h.finish()
		if h.rand.IntN(2) == 0 {
			h.Term.Reject(record.ErrRefused)
		}
		h.Term.Release()
	default:
		h.finish()
	}
	pass(oneOf(h, time.Second, 1500*time.Microsecond, time.Minute))
	if h.rand.IntN(3) == 0 {
		h.FailOver() // the new leader reads from the store
	}
	h.remove()
	pass(time.Second)
}

func (h *historyReads) publish(count int) {
	h.Burst(count, func(int) (subject, hdr string) {
		h.jobs++
		if h.jobs%5 == 0 {
			hdr = header(jsapi.HdrJobID, fmt.Sprint("id<", h.jobs))
		}
		if h.rand.IntN(100) == 0 {
			return "s.rare", hdr
		}
		return oneOf(h, "s.a", "s.a", "s.b"), hdr
	})
	h.running = append(h.running, h.Fetch(count+1)...)
}

// finish ends jobs in one envelope: the oldest ones, or any.
func (h *historyReads) finish() {
	spread := oneOf(h, 1, math.MaxInt)
	resume := h.Stall()
	for range min(oneOf(h, 1, 5, 60, 300), len(h.running)) {
		i, body := h.rand.IntN(min(spread, len(h.running))), "+ACK"
		switch h.rand.IntN(40) {
		case 0:
			body = "+TERM bad input"
		case 1:
			body += " " + strings.Repeat("r", oneOf(h, 1, 2, 3, 9000))
		}
		h.Hub.Client.Inject(Msg{Subject: h.running[i].Reply, Data: []byte(body)})
		h.running = slices.Delete(h.running, i, i+1)
	}
	resume()
}

func (h *historyReads) remove() {
	switch choice := h.rand.IntN(40); {
	case choice < 12:
		for range 3 {
			h.call("STREAM.MSG.DELETE.H", m{"seq": h.seq()})
		}
	case choice < 15:
		h.call("STREAM.PURGE.H", m{"filter": h.filter(), "keep": oneOf(h, 0, 3, 200)})
	case choice < 18:
		h.call("STREAM.PURGE.H", m{"filter": h.filter(), "seq": h.seq()})
	case choice < 20:
		h.call("STREAM.PURGE.H", m{"seq": h.state().FirstSeq + h.rand.Uint64N(100)})
	case choice < 25:
		limit := oneOf(h, m{}, m{}, m{"max_msgs": 1500}, m{"max_msgs": 20}, m{"max_bytes": 300_000},
			m{"max_age": 5 * time.Minute})
		limit["allow_direct"] = true
		h.setHistory("UPDATE", limit)
	case choice == 25:
		h.call("STREAM.PURGE.H", m{})
	}
}

func (h *historyReads) read() {
	info := must[struct{ State json.RawMessage }](h.node, "STREAM.INFO.H", m{"subjects_filter": ">", "deleted_details": true})
	h.note("state %s", info.State)
	since := time.Now().Add(-time.Duration(h.rand.Int64N(int64(10 * time.Minute))))
	for _, verb := range []string{"STREAM.MSG.GET.H", "DIRECT.GET.H"} {
		h.call(verb, m{"seq": h.seq()})
		h.call(verb, m{"last_by_subj": h.filter()})
		h.call(verb, m{"seq": h.seq(), "next_by_subj": h.filter()})
	}
	h.call("DIRECT.GET.H", m{"seq": h.seq(), "next_by_subj": h.filter(), "batch": 10})
	h.call("DIRECT.GET.H", m{"start_time": since})
	h.call("DIRECT.GET.H", m{"multi_last": []string{">"}, "up_to_seq": h.seq()})
	for range 4 {
		job := 1 + h.rand.IntN(h.jobs+1)
		h.call("JOB.INFO.S", m{"seq": job})
		h.call("JOB.INFO.S", m{"id": fmt.Sprint("id<", job/5*5)})
	}

	cfg := oneOf(h, m{}, m{"deliver_policy": "last"}, m{"deliver_policy": "last_per_subject"},
		m{"deliver_policy": "by_start_sequence", "opt_start_seq": h.seq()},
		m{"deliver_policy": "by_start_time", "opt_start_time": since})
	cfg["filter_subject"] = oneOf(h, ">", h.filter())
	h.createConsumer("C", cfg)
	for _, name := range []string{"C", "F"} {
		h.call("CONSUMER.MSG.NEXT.H."+name, m{"batch": 10, "no_wait": true})
		h.note("%s has %d pending", name, must[jsapi.ConsumerInfo](h.node, "CONSUMER.INFO.H."+name, nil).NumPending)
	}
	must[jsapi.Response](h.node, "CONSUMER.DELETE.H.C", nil)
}

func (h *historyReads) createConsumer(name string, cfg m) {
	cfg["durable_name"], cfg["ack_policy"], cfg["ack_wait"] = name, "explicit", 24*time.Hour
	must[jsapi.Response](h.node, "CONSUMER.DURABLE.CREATE.H."+name, m{"stream_name": "H", "config": cfg})
}

// readAll ends all jobs, and notes all records and the lookup of every tenth job.
func (h *historyReads) readAll() {
	h.setHistory("UPDATE", m{"allow_direct": true})
	h.publish(300)
	for len(h.running) > 0 {
		h.finish()
	}
	h.FailOver()
	for _, msg := range (deadPair{h.node}).messages("H") {
		h.note("%d %d %s %q %s", msg.Seq, msg.Time, msg.Subject, msg.Header, msg.Payload)
	}
	for job := 1; job <= h.jobs; job += 10 {
		h.call("JOB.INFO.S", m{"seq": job})
	}
}

// checkRows expects each message row to hold a stored record, and the subject rows to be exactly those of the message rows.
func (h *historyReads) checkRows() {
	first, packs := h.state().FirstSeq, 0
	want, got := map[string]bool{}, map[string]bool{}
	err := h.Group.Store.ScanRows(h.id, 0, math.MaxUint64, func(key uint64, row []byte) bool {
		last := key
		if subject, err := record.MessageSubject(row); err == nil {
			want[fmt.Sprint(string(subject), key)] = true
		} else {
			packs++
			err := pack.Each(key, row, func(r pack.Record) bool {
				last, want[fmt.Sprint(r.Subject, key)] = r.Seq, true
				return true
			})
			if err != nil {
				h.T.Fatalf("row %d is malformed", key)
			}
		}
		if last < first {
			h.T.Fatalf("row %d is left, with the first sequence %d", key, first)
		}
		return true
	})
	h.packs = max(h.packs, packs)
	if err == nil {
		err = h.Group.Store.SubjectRows(h.id, "", 0, math.MaxUint64, func(subject string, seq uint64) bool {
			got[fmt.Sprint(subject, seq)] = true
			return true
		})
	}
	if err != nil || !maps.Equal(want, got) {
		h.T.Fatalf("subject rows (-want +got): %v\n%s", err, cmp.Diff(want, got))
	}
}

// jobRows counts the rows of H by their kind, except that of early removals.
func (h *historyReads) jobRows() map[byte]int {
	const kindAt = 4
	kinds := make(map[byte]int)
	_, err := h.Group.Store.JobRows(h.id, nil, []byte{0xff}, math.MaxInt32, func(key, _ []byte) bool {
		kinds[key[kindAt]]++
		return true
	})
	if delete(kinds, rowkind.HistoryEvicted); err != nil {
		h.T.Fatal(err)
	}
	return kinds
}

// Jobs end in random order, so that each segment of the history has jobs of every bucket.
func TestAFullHistoryKeepsFewRowsAndFindsEveryRecord(t *testing.T) {
	t.Parallel()
	const count, kept, together = 5000, 3500, 250
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.setHistory("UPDATE", m{"max_msgs": kept})
		n.CreateConsumer("W", m{"max_ack_pending": count})
		row, _ := n.Directory().Row("A", "H")
		h := &historyReads{node: n, rand: rand.New(rand.NewPCG(1, 0)), id: row.ID}
		n.Burst(count, func(int) (string, string) { return "s.a", "" })
		jobs := n.Fetch(count)
		h.rand.Shuffle(count, func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
		jobs[count-kept].Subject = "the oldest record"
		for some := range slices.Chunk(jobs, together) {
			var fields []string
			for _, job := range some {
				body := "+ACK"
				if job.Subject != "s.a" {
					body = "+TERM"
				}
				fields = append(fields, job.Reply, "", body)
			}
			n.SendReplies("W", fields...)
		}
		n.FailOver()
		for i, seq := range n.Seqs(jobs) {
			if i%25 != 0 && i != count-kept-1 {
				continue
			}
			got := ingresstest.Request[jsapi.JobInfo](n.Node, "JOB.INFO.S", m{"seq": seq})
			if (got.Seq == seq) != (i >= count-kept) {
				t.Fatalf("job %d, which ended as number %d: %+v", seq, i+1, got)
			}
		}
		// Four segments have records. Three of them are full, with five buckets each.
		if h.checkRows(); h.packs > kept/100 || h.jobRows()[6] != 3*5 || h.jobRows()[1] != 0 {
			t.Errorf("%d packs, and further rows by kind: %v", h.packs, h.jobRows())
		}
		h.call("STREAM.PURGE.H", m{"filter": "done.>"})
		if h.checkRows(); h.state().Messages != 1 || h.jobRows()[6] != 5 {
			t.Errorf("%d records after the purge, and further rows by kind: %v", h.state().Messages, h.jobRows())
		}
	})
}

// unpackHistory stores the records of H as releases before 0.4.0 did, and returns how many were packed.
func (n *node) unpackHistory(b *storage.Batch) (count int) {
	const bySeq, firstOfPacks, lastOfPacks = 1, 5, 8 // the kinds of the stream's rows
	history, _ := n.Directory().Row("A", "H")
	queue, _ := n.Directory().Row("A", "S")
	first := (&historyReads{node: n, id: history.ID}).state().FirstSeq
	b.DeleteJobRows(history.ID, []byte{0, 0, 0, 0, firstOfPacks}, []byte{0, 0, 0, 0, lastOfPacks + 1})
	err := n.Group.Store.ScanRows(history.ID, 0, math.MaxUint64, func(key uint64, row []byte) bool {
		if !pack.Is(row) {
			return true
		}
		b.DeleteMessage(history.ID, key)
		_ = pack.Each(key, row, func(r pack.Record) bool { // checkRows has read the pack
			b.DeleteSubject(history.ID, r.Subject, key)
			return true
		})
		_ = pack.Each(key, row, func(r pack.Record) bool {
			if r.Seq < first {
				return true
			}
			serialized, _ := r.AppendMessage(nil)
			message, _ := record.ParseMessage(r.Seq, serialized)
			var job jsapi.JobInfo
			if err := errors.Join(json.Unmarshal(message.Payload, &job), b.PutMessage(history.ID, r.Seq, serialized)); err != nil {
				n.T.Fatal(err)
			}
			index := binary.BigEndian.AppendUint32([]byte{0, 0, 0, 0, bySeq}, uint32(queue.ID))
			b.PutJobRow(history.ID, binary.BigEndian.AppendUint64(index, job.Seq), binary.AppendUvarint(nil, r.Seq))
			count++
			return true
		})
		return true
	})
	if err != nil {
		n.T.Fatal(err)
	}
	return count
}
