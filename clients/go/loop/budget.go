package loop

import (
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// pullBytes bounds the deliveries of one pull. Their leases run during the download, and the answers to renewals wait
	// behind it.
	pullBytes = 2 << 20

	statusPullFull     = "409 Message Size Exceeds MaxBytes"
	statusPullTooLarge = "409 Exceeded MaxRequestMaxBytes"
)

// A pullBudget chooses the max_bytes of a worker's pulls. The zero value is ready to use.
type pullBudget struct {
	doublings int
	rejected  bool   // by a limit of the consumer
	jobSize   int    // the mean of the last delivery
	backlog   uint64 // the jobs that it left in the queue
	delivered time.Time
}

// limit returns the max_bytes of a pull, or 0. A limit costs a status message, so a backlog of small jobs has none.
func (b *pullBudget) limit(batch int, now time.Time) int {
	hasSmallJobs := now.Sub(b.delivered) < time.Second && batch*b.jobSize <= pullBytes/4
	if batch == 1 || b.rejected || hasSmallJobs {
		return 0
	}
	return pullBytes << b.doublings
}

// sawBacklog reports whether a recent delivery has left at least so many jobs in the queue.
func (b *pullBudget) sawBacklog(jobs int, now time.Time) bool {
	return b.backlog >= uint64(jobs) && now.Sub(b.delivered) < time.Second
}

// noteDelivery records the mean size of the jobs in a delivery, and the backlog.
func (b *pullBudget) noteDelivery(s *shipment) {
	b.jobSize, b.backlog, b.delivered = s.bytes/max(s.count, 1), s.backlog, s.arrived
}

// noteStatus reports whether a pull has ended because of its max_bytes.
func (b *pullBudget) noteStatus(m *nats.Msg) bool {
	switch text := transport.StatusText(m); {
	case strings.HasPrefix(text, statusPullTooLarge):
		b.rejected = true
	case text != statusPullFull:
		return false
	case m.Header.Get("Nats-Pending-Bytes") == strconv.Itoa(pullBytes<<b.doublings): // a single job is larger
		b.doublings++
	}
	return true
}
