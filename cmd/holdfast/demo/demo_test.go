package demo

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// newAckedDemo makes a demo in which two publishers of each stream had so many messages acked.
func newAckedDemo(t *testing.T, acked int64) (*demo, *bytes.Buffer) {
	t.Helper()
	var out bytes.Buffer
	d := &demo{env: &shell.Env{Context: t.Context(), Stdout: &out}, queue: newTally(), logged: newTally()}
	for i := range 4 {
		p := &publisher{number: i, subject: queueSubject + ".x", withID: i/2 == 0}
		if i%2 == 1 {
			p.subject = logSubject + ".x"
		}
		p.acked.Store(acked)
		d.pubs = append(d.pubs, p)
	}
	return d, &out
}

// results counts as verifyStreams does, with all that was read in one tally.
func (d *demo) results(read *tally) []count {
	var out []count
	for _, k := range []struct{ queue, id bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		out = append(out, d.countMessages(fmt.Sprint(k), read,
			func(p *publisher) bool { return p.onQueue() == k.queue && p.withID == k.id }))
	}
	return out
}

func TestDemoCounts(t *testing.T) {
	t.Parallel()
	whole := func() *tally {
		read := newTally()
		seq := uint64(0)
		for pub := range 4 {
			for n := range 3 {
				seq++
				read.recordDelivery(seq, fmt.Appendf(nil, "%d/%d    ", pub, n))
			}
		}
		return read
	}
	for _, tt := range []struct {
		name    string
		acked   int64
		change  func(*tally)
		problem string
		text    string
	}{
		{"all there", 3, func(*tally) {}, "", "12 acked, 12 read back"},
		{
			"delivered again is not stored twice", 3, func(r *tally) { r.recordDelivery(1, []byte("0/0 ")) }, "",
			"12 acked",
		},
		{"twice without id", 3, func(r *tally) { r.recordDelivery(99, []byte("2/1 ")) }, "", "12 acked"},
		{
			"twice with id", 3, func(r *tally) { r.recordDelivery(99, []byte("0/1 ")) },
			"1 messages with a Nats-Msg-Id were stored twice", "",
		},
		{
			"stored without an ack", 3, func(r *tally) { r.recordDelivery(99, []byte("0/3 ")) }, "",
			"stored without an ack: 1.",
		},
		{"one lost at the end", 4, func(r *tally) {
			for pub := range 3 {
				r.recordDelivery(uint64(100+pub), fmt.Appendf(nil, "%d/3 ", pub))
			}
		}, "1 acked messages are LOST", ""},
		{"lost with a gap", 3, func(r *tally) { r.mu.copies[1][1] = 0 }, "1 acked messages are LOST", ""},
		{
			"a publisher that nobody read", 3, func(r *tally) { delete(r.mu.copies, 3) },
			"3 acked messages are LOST", "",
		},
		{"nothing acked", 0, func(r *tally) { clear(r.mu.copies) }, "nothing was acked", ""},
	} {
		d, out := newAckedDemo(t, tt.acked)
		read := whole()
		tt.change(read)
		err := d.printResult(d.results(read))
		switch {
		case tt.problem == "" && err != nil, tt.problem != "" &&
			(err == nil || !strings.HasPrefix(err.Error(), tt.problem)):
			t.Errorf("%s: %v, want %q", tt.name, err, tt.problem)
		case !strings.Contains(out.String(), tt.text):
			t.Errorf("%s: %q does not say %q", tt.name, out, tt.text)
		}
	}
}

func TestTally(t *testing.T) {
	t.Parallel()
	r := newTally()
	r.recordDelivery(1, []byte("0/0 "))
	r.recordDelivery(1, []byte("0/0 "))
	r.recordAck(1)
	r.recordDelivery(1, []byte("0/0 "))
	r.recordDelivery(2, []byte("0/5 "))
	if r.mu.redelivered != 2 || r.mu.afterAck != 1 || r.mu.confirmed != 1 || r.countDistinct() != 2 ||
		len(r.mu.copies[0]) != 6 {
		t.Errorf("again %d, after ack %d, confirmed %d, distinct %d, copies %v", r.mu.redelivered, r.mu.afterAck,
			r.mu.confirmed,
			r.countDistinct(), r.mu.copies)
	}
	for _, bad := range []string{"", "x/1 ", "1/y ", "1 "} {
		r.mu.unexpected = nil
		if r.recordDelivery(3, []byte(bad)); r.mu.unexpected == nil {
			t.Errorf("%q was taken for a message of the demo", bad)
		}
	}
}

func TestMessageIdentity(t *testing.T) {
	t.Parallel()
	p := &publisher{number: 63}
	pub, n, err := parseID([]byte(p.messageID(1 << 40)))
	if pub != 63 || n != 1<<40 || err != nil {
		t.Errorf("%d/%d, %v", pub, n, err)
	}
}
