package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	// stampSize is the head of a payload: the message's number and its time of publishing, 64 bits each.
	stampSize = 16
	prefetch  = 500
	// stall is the longest wait for a confirm, a delivery or the expected queue length.
	stall = 30 * time.Second
	// payloadPool is how many random bytes the payloads are cut from.
	payloadPool = 1 << 20
)

// A load is one run against a new queue.
type load struct {
	c     *config
	queue string
	began time.Time
}

func (l *load) open() (*amqp.Connection, *amqp.Channel, error) {
	conn, err := amqp.Dial(l.c.url)
	if err != nil {
		return nil, nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, ch, nil
}

func measure(ctx context.Context, c *config) (_ *result, err error) {
	l := &load{c: c, queue: "bench-" + rand.Text()}
	conn, ch, err := l.open()
	if err != nil {
		return nil, err
	}
	defer func() {
		_, deleteErr := ch.QueueDelete(l.queue, false, false, false)
		err = errors.Join(err, deleteErr, conn.Close())
	}()
	args := amqp.Table{"x-queue-type": "quorum", "x-quorum-initial-group-size": c.replicas}
	if _, err := ch.QueueDeclare(l.queue, true, false, false, false, args); err != nil {
		return nil, err
	}
	before, err := cpuSeconds(c.pids)
	if err != nil {
		return nil, err
	}
	l.began = time.Now()
	work, remaining := l.publish, 0
	if c.mode == "workq" {
		work = l.publishAndConsume
	}
	latencies, err := work(ctx, ch)
	took, n := time.Since(l.began), len(latencies)
	if err != nil {
		return nil, err
	}
	if c.mode != "workq" {
		remaining = n
	}
	if err := l.awaitLength(ctx, ch, remaining); err != nil {
		return nil, err
	}
	after, err := cpuSeconds(c.pids)
	slices.Sort(latencies)
	return &result{
		Msgs: n, Rate: float64(n) / took.Seconds(), ServerCPU: (after - before) * 1e6 / float64(n),
		P50: latencies[(n-1)/2].Seconds() * 1e6, P99: latencies[(n-1)*99/100].Seconds() * 1e6,
	}, err
}

// publish publishes at least one message, and returns how long each waited for its confirm.
func (l *load) publish(ctx context.Context, ch *amqp.Channel) ([]time.Duration, error) {
	if err := ch.Confirm(false); err != nil {
		return nil, err
	}
	confirms := ch.NotifyPublish(make(chan amqp.Confirmation, l.c.window)) // in the order of publishing
	pool, body := make([]byte, payloadPool+l.c.size), make([]byte, l.c.size)
	rand.Read(pool)
	var times []time.Duration // of publishing; the latency once confirmed
	for confirmed := 0; ; {
		now, n := time.Since(l.began), len(times)
		more := n == 0 || (n < l.c.msgs && now < l.c.duration)
		if more && n-confirmed < l.c.window && len(confirms) == 0 {
			copy(body, pool[n*4099%payloadPool:])
			binary.BigEndian.PutUint64(body, uint64(n))
			binary.BigEndian.PutUint64(body[8:], uint64(now))
			m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}
			if err := ch.PublishWithContext(ctx, "", l.queue, false, false, m); err != nil {
				return nil, err
			}
			times = append(times, now)
			continue
		}
		if confirmed == n {
			return times, nil
		}
		select {
		case c := <-confirms:
			if !c.Ack {
				return nil, fmt.Errorf("message %d was rejected, or the channel closed", confirmed)
			}
			times[confirmed] = time.Since(l.began) - times[confirmed]
			confirmed++
		case <-time.After(stall):
			return nil, fmt.Errorf("no confirm for %v", stall)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// publishAndConsume returns how long each message took from its publish to its first delivery.
func (l *load) publishAndConsume(ctx context.Context, publisher *amqp.Channel) (_ []time.Duration, err error) {
	conn, ch, err := l.open()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return nil, err
	}
	deliveries, err := ch.Consume(l.queue, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	var confirmed []time.Duration
	published := make(chan error, 1)
	go func() {
		var err error
		confirmed, err = l.publish(ctx, publisher)
		published <- err
	}()
	var latencies []time.Duration
	seen := make([]bool, l.c.msgs)
	for want := -1; len(latencies) != want; {
		select {
		case err := <-published:
			if err != nil {
				return nil, err
			}
			want = len(confirmed)
		case d, ok := <-deliveries:
			if !ok {
				return nil, errors.New("the consumer's channel closed")
			}
			if n := binary.BigEndian.Uint64(d.Body); !seen[n] {
				seen[n] = true
				latencies = append(latencies, time.Since(l.began)-time.Duration(binary.BigEndian.Uint64(d.Body[8:])))
			}
			if err := d.Ack(false); err != nil {
				return nil, err
			}
		case <-time.After(stall):
			return nil, fmt.Errorf("no delivery for %v after %d messages", stall, len(latencies))
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return latencies, ch.Close() // after the acks, which closing the connection could overtake
}

// awaitLength waits until the queue holds exactly want messages.
func (l *load) awaitLength(ctx context.Context, ch *amqp.Channel, want int) error {
	ctx, cancel := context.WithTimeout(ctx, stall)
	defer cancel()
	for {
		q, err := ch.QueueDeclarePassive(l.queue, true, false, false, false, nil)
		if err != nil || q.Messages == want {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the queue holds %d messages, want %d", q.Messages, want)
		}
	}
}
