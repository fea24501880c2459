package holdfast

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// startupTime is how long after a worker's start its client may still declare schedules.
	startupTime = 3 * time.Second
	// maxDeclared is the most schedules that the server checks.
	maxDeclared = 1000
)

// localQueue holds the settings and schedule names that the application has given a client for a queue. Workers read them.
type localQueue struct {
	concurrency atomic.Int64 // 0 until [Queue.SetConcurrency]
	setup       queueSetup

	mu        sync.Mutex
	schedules []string
}

func (c *Client) localQueue(name string) *localQueue {
	value, _ := c.localQueues.LoadOrStore(name, &localQueue{})
	local, _ := value.(*localQueue)
	return local
}

func (l *localQueue) addSchedule(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.schedules) < maxDeclared && !slices.Contains(l.schedules, name) {
		l.schedules = append(l.schedules, name)
	}
}

func (l *localQueue) scheduleNames() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.schedules)
}

// reportLeftovers sends the server the names of the code's tasks and schedules. It logs the server's warnings about stored
// schedules and service tasks that the code no longer has.
func (w *worker) reportLeftovers(ctx context.Context) {
	ask := func() []string {
		tasks := slices.Sorted(maps.Keys(w.handlers))
		request := apiRequest{
			TenantToken: w.client.tenantTokens[w.queue],
			Code:        map[string][]string{"tasks": tasks, "schedules": w.local.scheduleNames()},
		}
		if w.Service != "" {
			request.Service, request.Tasks = w.Service, tasks
		}
		var reply struct{ Warnings []string }
		_ = w.client.callAPI(ctx, "DECLARE", w.queue, &request, &reply) // the worker reports an outage by itself
		return reply.Warnings
	}
	if len(w.local.scheduleNames()) > 0 {
		ask() // the worker may not live until the second request
	}
	if transport.Sleep(ctx, startupTime) {
		for _, warning := range ask() {
			w.client.log().WarnContext(ctx, "holdfast: "+warning, "queue", w.queue)
		}
	}
}
