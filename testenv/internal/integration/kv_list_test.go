package integration

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A client lists as many entries as the reply to its create calls pending, so a put in the same envelope must not
// lower that number.
func TestNewConsumerCountsEveryKeyOfABucketThatIsWritten(t *testing.T) {
	t.Parallel()
	const keys = 5
	js := testcluster.Connect(t, startWithFile(t, 1, "").Nodes[0].URL())
	kv, err := js.CreateKeyValue(bounded(t), jetstream.KeyValueConfig{Bucket: "B"})
	noError(t, err)
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range keys {
		_, err := kv.Put(bounded(t), fmt.Sprint("k", i), nil)
		noError(t, err)
		wg.Go(func() {
			for ctx.Err() == nil {
				_, _ = kv.Put(ctx, fmt.Sprint("k", i), nil) // the last one is canceled
			}
		})
	}
	for range 40 {
		c, err := js.CreateConsumer(bounded(t), "KV_B", jetstream.ConsumerConfig{
			DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "$KV.B.>",
		})
		noError(t, err)
		if got := c.CachedInfo().NumPending; got != keys {
			t.Fatalf("%d pending, want %d", got, keys)
		}
	}
}
