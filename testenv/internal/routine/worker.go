package routine

import (
	"context"
	"fmt"
	"time"
)

// A Worker runs the jobs of the queue one at a time. It sleeps for a job's length while it reports progress, and then
// retries the ack until it is confirmed. It must record Started and Finished; the other actions refine the findings.
type Worker interface {
	// Drain stops pulling, as a deploy does, and returns at once.
	Drain()
	// Wait returns when the drained worker has finished its jobs and closed its connection.
	Wait()
}

// A StartWorker starts a worker and returns when it is connected. The end of ctx aborts the worker and its jobs.
type StartWorker func(ctx context.Context, c WorkerConfig) (Worker, error)

// WorkerConfig is what a worker needs to know.
type WorkerConfig struct {
	URLs, Queue, Consumer string
	ReportEvery           time.Duration
	// Record must be called at each action. job and attempt are 0 for an action that concerns no job.
	Record func(a Action, job, attempt int)
}

// payloadFormat holds a job's ID and its length in milliseconds. It is a JSON string, because the library needs JSON.
const payloadFormat = `"job %d %d"`

func parsePayload(payload string) (id int, length time.Duration, err error) {
	var ms int64
	_, err = fmt.Sscanf(payload, payloadFormat, &id, &ms)
	return id, time.Duration(ms) * time.Millisecond, err
}
