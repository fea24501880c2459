package demo

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// publishWait is how long a publisher waits for its ack before it sends the message again.
	publishWait = 2 * time.Second
	// publishPause is the pause before a retry.
	publishPause = 50 * time.Millisecond
	// payloadSize is the size of a message, in bytes.
	payloadSize = 128
	// ackWait is how long a worker waits for the confirmation of its ack.
	ackWait = 2 * time.Second
	// queueWorkers share the work queue.
	queueWorkers = 4
)

// publisher sends numbered messages, and retries each until it is acked.
type publisher struct {
	number  int
	subject string
	withID  bool
	acked   atomic.Int64 // messages 0 to acked-1 are acked
	retries atomic.Int64 // sends beyond the first
	watch   atomic.Pointer[leaderKill]
}

// onQueue reports whether p publishes to the work queue.
func (p *publisher) onQueue() bool { return strings.HasPrefix(p.subject, queueSubject) }

// messageID is the text that identifies a message: publisher/number.
func (p *publisher) messageID(n int64) string { return fmt.Sprintf("%d/%d", p.number, n) }

// parseID reads the ID at the start of a payload.
func parseID(payload []byte) (pub int, n int64, err error) {
	text, _, _ := strings.Cut(string(payload), " ")
	a, b, ok := strings.Cut(text, "/")
	pub, errPub := strconv.Atoi(a)
	n, errN := strconv.ParseInt(b, 10, 64)
	if !ok || errPub != nil || errN != nil {
		return 0, 0, fmt.Errorf("unexpected message in the demo: %q", payload)
	}
	return pub, n, nil
}

// run publishes until quit is closed. It finishes its current message unless ctx ends.
func (p *publisher) run(ctx context.Context, quit <-chan struct{}, js jetstream.JetStream) {
	for n := int64(0); ; n++ {
		select {
		case <-quit:
			return
		default:
		}
		if !p.publishMessage(ctx, js, n) {
			return
		}
		p.acked.Add(1)
		if k := p.watch.Swap(nil); k != nil {
			select {
			case k.acked <- time.Now():
			default:
			}
		}
	}
}

// publishMessage sends message n until it is acked. It returns false if ctx ends first.
func (p *publisher) publishMessage(ctx context.Context, js jetstream.JetStream, n int64) bool {
	id := p.messageID(n)
	msg := &nats.Msg{Subject: p.subject, Data: []byte(id + strings.Repeat(" ", payloadSize-len(id)))}
	opts := []jetstream.PublishOpt{jetstream.WithRetryAttempts(0)}
	if p.withID {
		opts = append(opts, jetstream.WithMsgID("demo-"+id))
	}
	for {
		try, cancel := context.WithTimeout(ctx, publishWait)
		_, err := js.PublishMsg(try, msg, opts...)
		cancel()
		if err == nil {
			return true
		}
		pause := time.NewTimer(publishPause)
		select {
		case <-ctx.Done():
			pause.Stop()
			return false
		case <-pause.C:
		}
		p.retries.Add(1)
	}
}

// tally counts the messages read from one stream.
type tally struct {
	lock sync.Mutex
	mu   struct { // guarded by lock
		seqs        map[uint64]time.Time // stream sequences seen; when their ack was confirmed, zero until then
		copies      map[int][]uint16     // by publisher and number: under how many sequences it was seen
		distinct    int
		redelivered int // deliveries of a sequence that was seen before
		afterAck    int // those of them after its ack was confirmed
		confirmed   int
		unexpected  error
	}
}

func newTally() *tally {
	t := &tally{}
	t.mu.seqs, t.mu.copies = make(map[uint64]time.Time), make(map[int][]uint16)
	return t
}

// recordDelivery counts a delivery.
func (t *tally) recordDelivery(seq uint64, payload []byte) {
	pub, n, err := parseID(payload)
	t.lock.Lock()
	defer t.lock.Unlock()
	if err != nil {
		t.mu.unexpected = err
		return
	}
	if confirmed, before := t.mu.seqs[seq]; before {
		t.mu.redelivered++
		if !confirmed.IsZero() {
			t.mu.afterAck++
		}
		return
	}
	t.mu.seqs[seq] = time.Time{}
	list := t.mu.copies[pub]
	for int64(len(list)) <= n {
		list = append(list, 0)
	}
	list[n]++
	if list[n] == 1 {
		t.mu.distinct++
	}
	t.mu.copies[pub] = list
}

// recordAck counts a confirmed ack.
func (t *tally) recordAck(seq uint64) {
	t.lock.Lock()
	defer t.lock.Unlock()
	t.mu.seqs[seq] = time.Now()
	t.mu.confirmed++
}

func (t *tally) countDistinct() int {
	t.lock.Lock()
	defer t.lock.Unlock()
	return t.mu.distinct
}

// clients holds the goroutines and connections of the publishers and workers.
type clients struct {
	quit       chan struct{} // closed to make the publishers finish their message and exit
	publishers sync.WaitGroup
	workers    sync.WaitGroup
	cancel     context.CancelFunc // stops all clients
	conns      []*nats.Conn
}

// stop stops all clients and closes their connections.
func (c *clients) stop() {
	if c.cancel != nil {
		c.cancel()
	}
	c.publishers.Wait()
	c.workers.Wait()
	for _, nc := range c.conns {
		nc.Close()
	}
}

// startClients starts publishers and workers, each on a connection of its own.
func (d *demo) startClients(ctx context.Context, publishers int, c *clients) error {
	ctx, c.cancel = context.WithCancel(ctx)
	c.quit = make(chan struct{})
	connect := func(name string) (jetstream.JetStream, error) {
		js, err := d.connectClient(name)
		if err != nil {
			return nil, err
		}
		c.conns = append(c.conns, js.Conn())
		return js, nil
	}
	for i := range publishers {
		p := &publisher{number: i, withID: i/2%2 == 0, subject: queueSubject + "." + strconv.Itoa(i)}
		if i%2 == 1 {
			p.subject = logSubject + "." + strconv.Itoa(i)
		}
		js, err := connect("demo-publisher-" + strconv.Itoa(i))
		if err != nil {
			return err
		}
		d.pubs = append(d.pubs, p)
		c.publishers.Go(func() { p.run(ctx, c.quit, js) })
	}
	for i := range queueWorkers + 1 {
		js, err := connect("demo-worker-" + strconv.Itoa(i))
		if err != nil {
			return err
		}
		w := &worker{stream: queueName, to: d.queue, confirm: true, quit: c.quit}
		if i == queueWorkers {
			w = &worker{stream: logName, to: d.logged, quit: c.quit}
		}
		consuming, err := w.start(ctx, js)
		if err != nil {
			return err
		}
		d.workers = append(d.workers, w)
		c.workers.Go(func() {
			<-ctx.Done()
			consuming.Stop()
			<-consuming.Closed()
		})
	}
	return nil
}

// worker is a Consume loop with default options. It measures its longest pause while the publishers run.
type worker struct {
	stream  string
	to      *tally
	confirm bool            // waits for the confirmation of each ack
	quit    <-chan struct{} // closed when the publishers stop

	mu      sync.Mutex
	last    time.Time
	longest time.Duration
}

func (w *worker) start(ctx context.Context, js jetstream.JetStream) (jetstream.ConsumeContext, error) {
	setup, cancel := context.WithTimeout(ctx, demoSetup)
	defer cancel()
	consumer, err := js.Consumer(setup, w.stream, workerName)
	if err != nil {
		return nil, fmt.Errorf("consumer of %s: %w", w.stream, err)
	}
	w.last = time.Now()
	return consumer.Consume(func(msg jetstream.Msg) { w.handleMessage(ctx, msg) })
}

// handleMessage counts and acknowledges a message. A message whose ack is lost is redelivered.
func (w *worker) handleMessage(ctx context.Context, msg jetstream.Msg) {
	meta, err := msg.Metadata()
	if err != nil {
		return
	}
	w.notePause()
	w.to.recordDelivery(meta.Sequence.Stream, msg.Data())
	if !w.confirm {
		_ = msg.Ack()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ackWait)
	defer cancel()
	if msg.DoubleAck(ctx) == nil {
		w.to.recordAck(meta.Sequence.Stream)
	}
}

// notePause ends the current pause.
func (w *worker) notePause() {
	select {
	case <-w.quit:
		return
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.longest, w.last = max(w.longest, now.Sub(w.last)), now
}

// longestPause is the longest time that any worker went without a message.
func (d *demo) longestPause() (longest time.Duration) {
	for _, w := range d.workers {
		w.mu.Lock()
		longest = max(longest, w.longest)
		w.mu.Unlock()
	}
	return longest
}
