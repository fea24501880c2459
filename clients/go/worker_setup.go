package holdfast

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
)

// A queueSetup lists what a client has set up in a queue, so that its worker can warn when that is gone.
type queueSetup struct {
	mu                  sync.Mutex
	ofQueue, ofConsumer nameSet
}

type nameSet map[string]bool

func (s *nameSet) set(name string, present bool) {
	switch {
	case !present:
		delete(*s, name)
	case *s == nil:
		*s = nameSet{name: true}
	case len(*s) < maxDeclared:
		(*s)[name] = true
	}
}

// record takes a SCHEDULE or CONFIGURE request that has succeeded.
func (s *queueSetup) record(request *apiRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if request.Name != "" {
		s.ofQueue.set("the schedule "+request.Name, request.Action != "delete")
	}
	if len(request.History) > 0 {
		s.ofQueue.set("the setting history", true)
	}
	if len(request.Tenants) > 0 || request.TenantMaxJobs != 0 {
		s.ofQueue.set("the settings of tenants", true)
	}
	for name, change := range request.Limits {
		s.ofQueue.set("the limit "+name, change != nil)
	}
	for key, value := range request.Consumer {
		name := strings.NewReplacer("holdfast.", "", "max_ack_pending", "max_running").Replace(key)
		s.ofConsumer.set("the setting "+name, value != nil)
	}
	if request.Paused != nil {
		s.ofConsumer.set("the pause", *request.Paused)
	}
}

func (s *queueSetup) list() (ofQueue, ofConsumer []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.ofQueue)), slices.Sorted(maps.Keys(s.ofConsumer))
}

// warnOfLostSetup compares a declaration with the worker's earlier ones. It sets nothing up again, because a schedule would
// keep a restore from replacing the empty queue.
func (w *worker) warnOfLostSetup(ctx context.Context, current *queueInfo) {
	const maxListed = 20
	previous := w.info.Load()
	w.firstCreated = cmp.Or(w.firstCreated, current.QueueCreated)
	if previous == nil {
		return
	}
	// The first queue may be restored.
	isNewQueue := current.QueueCreated != previous.QueueCreated && current.QueueCreated != w.firstCreated
	deleted := "consumer"
	ofQueue, lost := w.local.setup.list()
	if isNewQueue {
		deleted, lost = "queue", append(lost, ofQueue...)
	}
	if len(lost) > maxListed {
		lost = append(lost[:maxListed], "...")
	}
	if len(lost) > 0 && (isNewQueue || current.NewConsumer) {
		w.client.log().WarnContext(ctx, "holdfast: the "+deleted+" was deleted and declared again, so what this process "+
			`had set up is gone; restart the process, or run "holdfast queue restore --replace-empty"`,
			"queue", w.queue, "gone", strings.Join(lost, ", "))
	}
}
