package holdfast

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// maxUnsharedWaits is how many waits for the jobs of a queue have a request of their own.
	maxUnsharedWaits = 16
	jobsPerRequest   = 256
	// While manyRequests are open, the next request first collects waits for waitLinger.
	manyRequests = 64
	waitLinger   = 10 * time.Millisecond
)

// resultWaits lets the calls of [Ref.Result] for many jobs of a queue share INFO requests.
type resultWaits struct {
	client *Client
	queue  string
	// unshared counts the waits that have a request of their own, and requests counts the open shared requests.
	unshared, requests atomic.Int32

	mu     sync.Mutex
	unsent map[string][]sharedWait // by queue ID
}

// A sharedWait is one caller's wait for a job. abandoned returns an error once the caller has stopped waiting.
type sharedWait struct {
	origin

	abandoned func() error
	ended     chan *jobInfo
}

func (c *Client) waitsOf(queue string) *resultWaits {
	value, ok := c.waits.Load(queue)
	if !ok {
		value, _ = c.waits.LoadOrStore(queue, &resultWaits{client: c, queue: queue})
	}
	waits, _ := value.(*resultWaits)
	return waits
}

func (w *resultWaits) shouldShare() bool {
	return w.unshared.Load() >= maxUnsharedWaits && !w.client.isTestClient()
}

// await returns a job's info once it has ended. It returns nil when ctx ends, or if the caller must send its own request.
func (w *resultWaits) await(ctx context.Context, job origin) *jobInfo {
	wait := sharedWait{job, ctx.Err, make(chan *jobInfo, 1)}
	w.add(context.WithoutCancel(ctx), wait)
	select {
	case info := <-wait.ended:
		return info
	case <-ctx.Done():
		return nil
	}
}

func (w *resultWaits) add(ctx context.Context, waits ...sharedWait) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.unsent) == 0 && len(waits) > 0 {
		w.unsent = map[string][]sharedWait{}
		go w.flush(ctx)
	}
	for _, wait := range waits {
		w.unsent[wait.queueID] = append(w.unsent[wait.queueID], wait)
	}
}

func (w *resultWaits) flush(ctx context.Context) {
	if w.requests.Load() >= manyRequests {
		transport.Sleep(ctx, waitLinger)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ofQueue := range w.unsent {
		for waits := range slices.Chunk(ofQueue, jobsPerRequest) {
			w.requests.Add(1)
			go w.sendRequest(ctx, waits)
		}
	}
	w.unsent = nil
}

// sendRequest sends one long poll for several waits, and queues again those whose jobs have not ended.
func (w *resultWaits) sendRequest(ctx context.Context, waits []sharedWait) {
	request := apiRequest{Wait: resultWait.String()}
	for _, wait := range waits {
		request.Seqs = append(request.Seqs, wait.seq)
	}
	request.origin = origin{queueID: waits[0].queueID, seq: slices.Max(request.Seqs)}
	var reply struct{ Outcomes []*jobInfo }
	err := w.client.callAPI(ctx, "INFO", w.queue, &request, &reply)
	w.requests.Add(-1)
	ended := make(map[uint64]*jobInfo, len(reply.Outcomes))
	for _, info := range reply.Outcomes {
		info.QueueID = request.origin.queueID
		ended[info.For] = info
	}
	stillWaiting := slices.DeleteFunc(waits, func(wait sharedWait) bool {
		switch info := ended[wait.seq]; {
		case info != nil && info.State != "":
			wait.ended <- info
		case info != nil, err != nil && !errors.Is(err, ErrUnconfirmed):
			wait.ended <- nil
		default:
			return wait.abandoned() != nil
		}
		return true
	})
	w.add(ctx, stillWaiting...)
}
