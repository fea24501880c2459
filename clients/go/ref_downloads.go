package holdfast

import (
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// hdrMaxResult has the server report only the size of a result above maxInlineResult. Otherwise the results of many jobs
	// could arrive at once, and the server would drop the connection as too slow.
	hdrMaxResult    = "X-Holdfast-Max-Result"
	maxInlineResult = "65536"
	// maxDownloads is how many bytes of larger results a client fetches at once.
	maxDownloads = 8 << 20
)

// downloads bounds the bytes of the results that a client is fetching. The zero value is ready to use.
type downloads struct {
	mu      sync.Mutex
	bytes   int
	waiting []func() // each lets its caller start, oldest first
}

// begin waits until a download may start, or ctx has ended. The caller calls end once it no longer downloads.
func (d *downloads) begin(ctx context.Context, size int) (end func()) {
	started, ended := make(chan struct{}), false
	d.update(func() {
		d.waiting = append(d.waiting, func() {
			if !ended {
				d.bytes += size
				close(started)
			}
		})
	})
	select {
	case <-started:
	case <-ctx.Done():
	}
	return func() {
		d.update(func() {
			ended = true
			select {
			case <-started:
				d.bytes -= size
			default:
			}
		})
	}
}

// update makes a change, and then starts the downloads that have space.
func (d *downloads) update(change func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change()
	for len(d.waiting) > 0 && d.bytes < maxDownloads {
		d.waiting[0]()
		d.waiting = d.waiting[1:]
	}
}

// addResult fetches the result of a job if its info has only the size.
func (r *Ref[A, R]) addResult(ctx context.Context, info *jobInfo) error {
	if info.ResultSize == 0 {
		return nil
	}
	end := r.client.downloads.begin(ctx, info.ResultSize)
	defer end()
	var whole jobInfo
	request := apiRequest{withResult: true, extraTime: transport.TimeFor(info.ResultSize)}
	if err := r.task.byOrigin(r.client, info.origin()).call(ctx, "INFO", request, &whole); err != nil {
		return err
	}
	info.Result, info.ResultTruncated, info.ResultSize = whole.Result, whole.ResultTruncated, 0
	return nil
}
