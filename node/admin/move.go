package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// moveRoutes serves the routes of stream moves.
type moveRoutes struct{ view *cluster.View }

func (m moveRoutes) register(routes *router) {
	routes.handleRead("/moves", func(w http.ResponseWriter, r *http.Request) {
		replyJSON(w, http.StatusOK, m.view.Moves(r.Context()))
	})
	routes.handle("POST /move", m.onStart)
	routes.handleRead("/move", m.onStatus)
}

// onStart begins one move, and replies with its row, or with null if nothing is left to move. Of named streams it takes
// those that share a group with the first one which is not in the target yet.
func (m moveRoutes) onStart(w http.ResponseWriter, r *http.Request) {
	req, err := m.parseRequest(r.URL.Query())
	if err != nil {
		replyJSON(w, http.StatusBadRequest, Problem{Error: err.Error()})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	if !req.Empty {
		err = m.resolveSource(ctx, req)
	}
	var move *record.MoveRow
	if err == nil && req.From != 0 {
		move, err = m.view.StartMove(ctx, req)
	}
	if err != nil && !errors.Is(err, cluster.ErrNothingToMove) {
		replyResult(w, err)
		return
	}
	replyJSON(w, http.StatusOK, move)
}

func (m moveRoutes) parseRequest(q url.Values) (req *record.MoveRequest, err error) {
	req = &record.MoveRequest{Account: q.Get("account"), Streams: q["stream"], Empty: q.Has("from")}
	groupWithAccount := req.Empty && req.Account != ""
	if req.Empty == (len(req.Streams) > 0) || groupWithAccount {
		return nil, errors.New("give either stream, with an optional account, or from to move all streams of a group")
	}
	req.To, err = m.parseGroup(q, "to")
	if err == nil && req.Empty {
		req.From, err = m.parseGroup(q, "from")
	}
	return req, err
}

func (m moveRoutes) parseGroup(q url.Values, name string) (uint32, error) {
	groups := m.view.Layout().Groups
	group, err := strconv.ParseUint(q.Get(name), 10, 32)
	if err != nil || !slices.Contains(groups, uint32(group)) {
		return 0, fmt.Errorf("%s: %.64q is not a stream group; the cluster has %v", name, q.Get(name), groups)
	}
	return uint32(group), nil
}

// resolveSource sets the source and the account of a request, and keeps the streams of that source. From stays 0 if all
// streams are in the target.
func (m moveRoutes) resolveSource(ctx context.Context, req *record.MoveRequest) error {
	rows, err := m.findStreams(ctx, req.Account, req.Streams)
	if err != nil {
		return err
	}
	names := req.Streams
	req.Streams = nil
	for _, name := range names {
		row, found := rows[name]
		if !found {
			return fmt.Errorf("stream %.64q: %w", name, record.ErrNotFound)
		}
		if req.From == 0 && row.Group != req.To {
			req.From, req.Account = row.Group, row.Account
		}
		if row.Group == req.From && row.Account == req.Account {
			req.Streams = append(req.Streams, name)
		}
	}
	return nil
}

// findStreams returns the current directory rows of streams, by name. Without an account, each name must be unique.
func (m moveRoutes) findStreams(ctx context.Context, account string, names []string) (map[string]record.StreamRow, error) {
	err := m.view.ReadIndex(ctx, replication.Metadata)
	if err != nil {
		return nil, fmt.Errorf("reading the stream directory: %w", err)
	}
	rows := make(map[string]record.StreamRow)
	m.view.Meta.Scan(replication.StreamPrefix, func(r record.MetaRow) bool {
		var row record.StreamRow
		if json.Unmarshal(r.Value, &row) != nil {
			return true
		}
		otherAccount := account != "" && row.Account != account
		if otherAccount || !slices.Contains(names, row.Name) {
			return true
		}
		if other, taken := rows[row.Name]; taken {
			err = fmt.Errorf("accounts %q and %q both have a stream %q; give the account",
				other.Account, row.Account, row.Name)
		}
		rows[row.Name] = row
		return err == nil
	})
	return rows, err
}

// onStatus reports the progress or the outcome of a move. The query has id, from, to, account and one stream of its row,
// because only the source's leader remembers a move that has ended.
func (m moveRoutes) onStatus(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	from, errFrom := strconv.ParseUint(q.Get("from"), 10, 32)
	to, errTo := strconv.ParseUint(q.Get("to"), 10, 32)
	if errFrom != nil || errTo != nil || q.Get("id") == "" || q.Get("account") == "" || q.Get("stream") == "" {
		replyJSON(w, http.StatusBadRequest,
			Problem{Error: "give id, from, to, account and stream as POST /move returned them"})
		return
	}
	move := record.MoveRow{
		ID: q.Get("id"), From: uint32(from), To: uint32(to), Account: q.Get("account"), Streams: q["stream"],
	}
	status := m.view.MoveStatus(r.Context(), &move)
	if status.Phase == record.MoveInterrupted {
		m.readOutcome(r.Context(), &status)
	}
	replyJSON(w, http.StatusOK, status)
}

// readOutcome sets the phase of an interrupted move from the directory, if the move has ended.
func (m moveRoutes) readOutcome(ctx context.Context, status *record.MoveStatus) {
	if _, running := m.view.Meta.Get(record.MovePrefix + status.ID); running {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
	defer cancel()
	rows, err := m.findStreams(ctx, status.Account, status.Streams)
	switch _, running := m.view.Meta.Get(record.MovePrefix + status.ID); {
	case err != nil || running:
	case rows[status.Streams[0]].Group == status.To:
		status.Phase, status.Percent = record.MoveDone, 100
	default:
		status.Phase, status.Reason = record.MoveAborted, fmt.Sprintf("the leader of group %d has changed", status.From)
	}
}
