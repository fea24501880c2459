package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/jepsen"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	bucket    = "CAS"
	kvClients = 4
	// opsPerKey is how many operations are recorded before the clients move to a new key. It bounds the checker's search.
	opsPerKey = 1000
	// kvPause is the longest pause between two operations of a client.
	kvPause = 10 * time.Millisecond
)

// kvHistory is what the Key-Value clients saw. An update always expects a revision that a get has returned, and every
// key is read at the end, so each update that took effect shows in values.
type kvHistory struct {
	began time.Time

	mu         sync.Mutex
	ops        []jepsen.RegisterOp
	values     []jepsen.Entry // returned by gets
	failedGets int
}

// kvResult is the result of checking a kvHistory.
type kvResult struct {
	summary  string
	problems []string
}

func createBucket(ctx context.Context, js jetstream.JetStream) error {
	_, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket})
	return err
}

func (l *Load) startKV(ctx context.Context) error {
	l.kv.began = time.Now()
	for i := range kvClients {
		nc, js, err := l.connect(fmt.Sprint("kv-", i))
		if err != nil {
			return err
		}
		kv, err := js.KeyValue(ctx, bucket)
		if err != nil {
			nc.Close()
			return fmt.Errorf("opening the bucket: %w", err)
		}
		l.wg.Go(func() {
			defer nc.Close()
			l.kv.run(ctx, kv, i)
		})
	}
	return nil
}

// run is one client. It pauses between a get and its update, so that the clients compete.
func (h *kvHistory) run(ctx context.Context, kv jetstream.KeyValue, client int) {
	for n := 0; ctx.Err() == nil; n++ {
		key := keyName(h.lastKey())
		revision, err := h.get(ctx, kv, key)
		pause(ctx, rand.N(kvPause))
		if err == nil {
			h.update(ctx, kv, jepsen.RegisterOp{Subject: key, ID: fmt.Sprintf("%d-%d", client, n), Expected: revision})
		}
	}
}

func keyName(i int) string { return fmt.Sprint("key-", i) }

func (h *kvHistory) lastKey() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops) / opsPerKey
}

// get returns the revision of a key, 0 if it has none.
func (h *kvHistory) get(ctx context.Context, kv jetstream.KeyValue, key string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout) // long enough to be held for the next leader
	defer cancel()
	op := jepsen.RegisterOp{Subject: key, Invoke: time.Since(h.began), Outcome: jepsen.Acked}
	e, err := kv.Get(ctx, key)
	op.Return = time.Since(h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		op.Seq = e.Revision()
		h.values = append(h.values, jepsen.Entry{Seq: op.Seq, ID: string(e.Value())})
	case !errors.Is(err, jetstream.ErrKeyNotFound):
		h.failedGets++
		return 0, err
	}
	h.ops = append(h.ops, op)
	return op.Seq, nil
}

func (h *kvHistory) update(ctx context.Context, kv jetstream.KeyValue, op jepsen.RegisterOp) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	op.Invoke = time.Since(h.began)
	revision, err := kv.Update(ctx, op.Subject, []byte(op.ID), op.Expected)
	op.Return, op.Seq, op.Outcome = time.Since(h.began), revision, jepsen.Acked
	if err != nil {
		op.Outcome = jepsen.Unknown
		_, current, _ := strings.Cut(err.Error(), "wrong last sequence: ")
		if _, err := fmt.Sscanf(current, "%d", &op.Seq); err == nil {
			op.Outcome = jepsen.Refused
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}

// finish reads every key and checks the history. The clients must have stopped.
func (h *kvHistory) finish(ctx context.Context, js jetstream.JetStream) (kvResult, error) {
	keys := h.lastKey() + 1
	err := process.Until(ctx, func() error {
		try, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		kv, err := js.KeyValue(try, bucket)
		for i := 0; err == nil && i < keys; i++ {
			_, err = h.get(ctx, kv, keyName(i))
		}
		return err
	})
	return h.check(), err
}

func (h *kvHistory) check() kvResult {
	var res kvResult
	writes, outcomes := make(map[string]jepsen.RegisterOp), make(map[jepsen.Outcome]int)
	for _, op := range h.ops {
		if op.ID != "" {
			writes[op.ID] = op
			outcomes[op.Outcome]++
		}
	}
	for _, e := range h.values {
		if w, ok := writes[e.ID]; !ok || w.Outcome == jepsen.Refused || (w.Outcome == jepsen.Acked && w.Seq != e.Seq) {
			res.problems = append(res.problems, fmt.Sprintf("Key-Value: %q was not written as revision %d", e.ID, e.Seq))
			break
		}
	}
	v := jepsen.CheckRegisters(h.ops, h.values)
	switch {
	case v.Nonlinear.Count > 0:
		res.problems = append(res.problems, fmt.Sprintf("Key-Value: not linearizable: %v", v.Nonlinear.Examples))
	case v.Undetermined > 0:
		res.problems = append(res.problems, fmt.Sprintf("Key-Value: the check of %d keys timed out", v.Undetermined))
	case outcomes[jepsen.Acked] == 0:
		res.problems = append(res.problems, "Key-Value: no update succeeded, so nothing was tested")
	}
	res.summary = fmt.Sprintf("Key-Value: %d keys, not linearizable %d; gets %d, failed %d; "+
		"updates %d, rejected %d, unknown %d", v.Subjects, v.Nonlinear.Count, v.Reads, h.failedGets,
		outcomes[jepsen.Acked], outcomes[jepsen.Refused], outcomes[jepsen.Unknown])
	return res
}
