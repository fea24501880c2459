package node

import (
	"bytes"
	"context"
	"encoding/gob"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/replication"
)

// pauseClient implements ingress.Config.PauseClient. It tells every hub, because the client may be connected to any. A
// node that does not receive the call, or an earlier release, leaves its client to be rejected for overload instead.
func (n *Node) pauseClient(ctx context.Context, account, inbox string, issued time.Time, d time.Duration) {
	p := hub.ClientPause{Account: account, Inbox: inbox, From: n.cfg.NodeID, Issued: issued.UnixNano(), For: d}
	n.hub.PauseClient(p)
	peers, err := n.hub.RouteNames()
	var body bytes.Buffer
	if err != nil || len(peers) == 0 || gob.NewEncoder(&body).Encode(p) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, id := range peers {
		wg.Go(func() {
			_, _ = n.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallPauseClient, body.Bytes())
		})
	}
	wg.Wait()
}

// onPauseClient answers CallPauseClient.
func (n *Node) onPauseClient(_ context.Context, _ string, _ uint32, body []byte) ([]byte, error) {
	var p hub.ClientPause
	if err := gob.NewDecoder(bytes.NewReader(body)).Decode(&p); err != nil {
		return nil, err
	}
	n.hub.PauseClient(p)
	return nil, nil
}
