package scenarios_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TestUsageOfManyStreams: read in one go it is what it is one by one, and for a while it
// is not read again; the number of streams is always that of now.
func TestUsageOfManyStreams(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		create := func(i int) {
			t.Helper()
			storage := []string{"file", "memory"}[i%2]
			must[jsapi.StreamCreateResponse](n, fmt.Sprintf("STREAM.CREATE.U%d", i), m{
				"name": fmt.Sprintf("U%d", i), "subjects": []string{fmt.Sprintf("u.%d", i)}, "retention": "limits",
				"storage": storage, "max_bytes": 1 << 20,
			})
			n.Publish(fmt.Sprintf("u.%d", i), "", "x")
		}
		for i := range manyStreams {
			create(i)
		}
		for i := range 3 {
			must[jsapi.ConsumerResponse](n, fmt.Sprintf("CONSUMER.DURABLE.CREATE.U%d.C", i), m{
				"stream_name": fmt.Sprintf("U%d", i), "config": m{"durable_name": "C", "ack_policy": "explicit"},
			})
		}
		info := func() jsapi.AccountInfo {
			t.Helper()
			in := must[jsapi.AccountInfoResponse](n, "INFO", nil).AccountInfo
			in.API = jsapi.APIStats{}
			return *in
		}
		each := info()
		size := uint64(30 + len("u.100") + 1)
		if each.Streams != manyStreams || each.Consumers != 3 || each.Store == 0 || each.Store > size*manyStreams/2 ||
			each.ReservedStore != manyStreams/2<<20 || each.ReservedMemory != each.ReservedStore {
			t.Fatalf("usage %+v", each)
		}
		create(manyStreams)
		want := each // which was read stream by stream
		want.Streams++
		want.Store += size
		want.ReservedStore += 1 << 20
		if all := info(); !reflect.DeepEqual(all, want) {
			t.Fatalf("usage %+v with one more stream, want %+v", all, want)
		}
	})
}
