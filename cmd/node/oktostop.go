package node

import (
	"cmp"
	"net/http"
)

func (n *Node) onOKToStop(w http.ResponseWriter, r *http.Request) {
	id := cmp.Or(r.URL.Query().Get("node"), n.cfg.NodeID)
	check := StopCheck{Node: id, Reasons: n.surveyor.StopObstacles(r.Context(), id)}
	status := http.StatusServiceUnavailable
	if check.OK = len(check.Reasons) == 0; check.OK {
		status = http.StatusOK
	}
	answer(w, status, check)
}
