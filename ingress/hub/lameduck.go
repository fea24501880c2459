package hub

import (
	"context"
	"math"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// drainPoll is how often Drain checks whether all clients have left.
const drainPoll = 10 * time.Millisecond

// Drain sends the clients away before it ends the server: no new connections, clients are told to look for
// another server and are closed one by one over Config.LameDuck. It returns when the server has ended,
// which it does at once when the last client has left or ctx ends; the error then is ctx's.
func (h *Hub) Drain(ctx context.Context) error {
	h.beginStop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.srv.LameDuckShutdown()
	}()
	err := h.waitForClients(ctx)
	h.srv.Shutdown()
	h.srv.WaitForShutdown()
	<-done
	return err
}

// waitForClients returns when no client or leafnode is connected, or with ctx's error.
func (h *Hub) waitForClients(ctx context.Context) error {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	for h.srv.Running() && h.srv.NumClients()+h.srv.NumLeafNodes() > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// AnnounceStop sends every client the notice of lame duck mode, for a Stop that follows without a grace period.
func (h *Hub) AnnounceStop() {
	clients, err := h.srv.Connz(&server.ConnzOptions{Limit: math.MaxInt32})
	if err != nil {
		return
	}
	for _, c := range clients.Conns {
		_ = h.srv.LDMClientByID(c.Cid) // fails for a client that has left or takes no notices
	}
}
