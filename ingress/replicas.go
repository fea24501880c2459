package ingress

import (
	"context"
	"sync"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// clustered returns c unless it describes a single node. Replies other than infos show only that, as in JetStream.
func clustered(c *jsapi.ClusterInfo) *jsapi.ClusterInfo {
	if c == nil || len(c.Replicas) == 0 {
		return nil
	}
	return c
}

// clusters describes the groups of the rows as their leaders see them, by group.
func (s *Server) clusters(ctx context.Context, rows ...record.StreamRow) map[uint32]*jsapi.ClusterInfo {
	var mu sync.Mutex
	var calls sync.WaitGroup
	out, asked := make(map[uint32]*jsapi.ClusterInfo), make(map[uint32]bool)
	for _, r := range rows {
		if s.cfg.LeaderCluster == nil || asked[r.Group] {
			continue
		}
		asked[r.Group] = true
		calls.Go(func() {
			c := clustered(s.cfg.LeaderCluster(ctx, r.Group))
			mu.Lock()
			defer mu.Unlock()
			out[r.Group] = c
		})
	}
	calls.Wait()
	return out
}
