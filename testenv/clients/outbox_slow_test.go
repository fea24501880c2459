package clients

import (
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// The page fits the socket buffers, and takes longer than the relay waits for a PubAck, or for any reply of the cluster.
func TestOutboxSendsEachRowOnceOverASlowLink(t *testing.T) {
	t.Parallel()
	const rows, size = 100, 10_000
	x := startOutboxTest(t, 1)
	x.exec("INSERT INTO "+outboxSQL+" (subject, payload_text) SELECT 'q.a', repeat('x', $1) FROM generate_series(1, $2)", size, rows)
	link := proxy.Start(t, x.js.Conn().ConnectedAddr())
	link.Limit(100_000, 0)
	x.relay("--server", link.Addr())
	x.awaitRows(0)
	queue, err := x.js.Stream(bounded(t), "Q")
	check(t, err)
	if up, _ := link.Bytes(); up > rows*size*5/4 || queue.CachedInfo().State.Msgs != rows {
		t.Errorf("%d jobs were stored, with %d bytes on the wire", queue.CachedInfo().State.Msgs, up)
	}
}
