package admin

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
)

// groupRoutes serves the number of stream groups.
type groupRoutes struct{ view *cluster.View }

func (g groupRoutes) register(routes *router) {
	routes.handleRead("/groups", g.onGet)
	routes.handle("POST /groups", g.onSet)
}

func (g groupRoutes) onGet(w http.ResponseWriter, _ *http.Request) {
	layout := g.view.Layout()
	replyJSON(w, http.StatusOK, struct {
		Wanted int      `json:"wanted"`
		Open   []uint32 `json:"open"`
	}{max(layout.Wanted, g.view.ClusterRow().Groups), append([]uint32{}, layout.Open...)})
}

func (g groupRoutes) onSet(w http.ResponseWriter, r *http.Request) {
	text, least := r.URL.Query().Get("count"), max(g.view.ClusterRow().Groups, 1)
	count, err := strconv.Atoi(text)
	if err != nil || count < least || count > replication.MaxGroups {
		replyJSON(w, http.StatusBadRequest, Problem{Error: fmt.Sprintf(
			"count: is %.64q; give a number from %d, the cluster's --groups, to %d", text, least, replication.MaxGroups)})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	replyResult(w, cluster.SetGroups(ctx, g.view, count))
}
