package monitor

import (
	"context"
	"net/http"
	"time"
)

const (
	// maxBuilding bounds the replies of one route that are built at the same time, and with them its CPU use.
	maxBuilding = 2
	// writeTimeout bounds how long a slow client keeps a reply in memory.
	writeTimeout = 30 * time.Second
)

// slots admits the requests of one route.
type slots chan struct{}

func newSlots() slots { return make(slots, maxBuilding) }

// runInSlot calls build once a slot is free, and then starts the write timeout. If no slot becomes free in time, it replies
// with 503 and returns false.
func (s slots) runInSlot(w http.ResponseWriter, r *http.Request, build func(context.Context)) bool {
	ctx, cancel := context.WithTimeout(r.Context(), reportTimeout)
	defer cancel()
	select {
	case s <- struct{}{}:
	case <-ctx.Done():
		http.Error(w, "too many requests for "+r.URL.Path+"; retry later", http.StatusServiceUnavailable)
		return false
	}
	defer func() { <-s }()
	build(r.Context())
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeTimeout)) // not every writer has one
	return true
}
