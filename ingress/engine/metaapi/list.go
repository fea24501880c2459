package metaapi

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/source"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// streamNames answers STREAM.NAMES from the directory.
func (s *Service) streamNames(ac *api.Call, c *request.Call) {
	rows, page, ok := s.listPage(ac, c, jsapi.NamesLimit)
	if !ok {
		return
	}
	var names []string
	for _, r := range rows {
		names = append(names, r.Name)
	}
	ac.Answer(jsapi.StreamNamesResponse{Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Streams: names})
}

// streamList answers STREAM.LIST.
func (s *Service) streamList(ctx context.Context, c *request.Call, ac *api.Call) {
	rows, page, ok := s.listPage(ac, c, jsapi.ListLimit)
	if !ok {
		return
	}
	streams, err := s.currentStreams(ctx, rows)
	if err != nil && !s.placed() { // otherwise only the streams of a group without a leader are missing
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	resp := jsapi.StreamListResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), Paged: page, Streams: []*jsapi.StreamInfo{},
	}
	clusters := s.leaderClusters(ctx, rows...)
	for _, r := range rows {
		v, err := s.view(streams[r.ID])
		if err != nil {
			resp.Missing = append(resp.Missing, r.Name)
			continue
		}
		v.Cluster = clusters[r.Group]
		resp.Streams = append(resp.Streams, v.Info(time.Now().UTC()))
	}
	s.addSourceInfos(ctx, c.Account.Name, resp.Streams)
	ac.Answer(resp)
}

// listPage returns a page of the live streams of an account that a list request selects.
func (s *Service) listPage(ac *api.Call, c *request.Call, limit int) ([]record.StreamRow, jsapi.Paged, bool) {
	req := new(jsapi.StreamListRequest)
	if bad := jsapi.DecodeOptional(ac.Body, req); bad != nil {
		ac.Error(bad)
		return nil, jsapi.Paged{}, false
	}
	var keep func(*record.StreamRow) bool
	if req.Subject != "" {
		keep = func(r *record.StreamRow) bool {
			return slices.ContainsFunc(r.Subjects, func(s string) bool { return jsapi.SubjectsOverlap(s, req.Subject) })
		}
	}
	rows, total := s.cfg.Dir.Page(c.Account.Name, keep, max(req.Offset, 0), limit)
	page, _, _ := jsapi.Page(total, req.Offset, limit)
	return rows, page, true
}

// awaitReplicas waits until this node's replicas have caught up with the leaders of the rows' groups.
func (s *Service) awaitReplicas(ctx context.Context, rows []record.StreamRow) error {
	seen := make(map[uint32]bool)
	for _, r := range rows {
		if seen[r.Group] {
			continue
		}
		seen[r.Group] = true
		if err := s.cfg.ReadIndex(ctx, r.Group); err != nil {
			return err
		}
	}
	return nil
}

// storedStream is what a list needs of a stream's rows.
type storedStream struct {
	ID          record.StreamID
	Description []byte
	State       record.StreamState
	Consumers   int
}

// currentStreams returns streams as the leaders of their groups have applied them. It leaves out those that it cannot
// read.
func (s *Service) currentStreams(ctx context.Context, rows []record.StreamRow) (map[record.StreamID]storedStream, error) {
	if s.placed() {
		return s.fetchStreams(ctx, rows)
	}
	if err := s.awaitReplicas(ctx, rows); err != nil {
		return nil, err
	}
	found := make(map[record.StreamID]storedStream, len(rows))
	for i := range rows {
		if st, err := s.readStream(rows[i].Group, rows[i].ID); err == nil {
			found[st.ID] = st
		}
	}
	return found, nil
}

// IsStored reports whether this node has a replica of a stream's group, with the stream in it.
func (s *Service) IsStored(row *record.StreamRow) bool {
	_, err := s.readStream(row.Group, row.ID)
	return err == nil
}

// errNotHeld means that this node has no replica of a group.
var errNotHeld = errors.New("this node holds no replica of the group")

// readStream reads a stream from this node's replica of a group.
func (s *Service) readStream(group uint32, id record.StreamID) (st storedStream, err error) {
	store := s.cfg.Read(group)
	if store == nil {
		return st, errNotHeld
	}
	stored, err := store.Stream(id)
	st.ID, st.Description, st.State = id, stored.Description, stored.State
	if err != nil {
		return st, err
	}
	err = store.Consumers(id, func(found record.StoredConsumer) bool {
		if cd, err := plan.ParseConsumerDescription(found.Description); err == nil && !cd.Config.Direct {
			st.Consumers++
		}
		return true
	})
	return st, err
}

// view decodes a stream. The zero value is not found.
func (s *Service) view(st storedStream) (*api.View, error) {
	if st.ID == 0 {
		return nil, record.ErrNotFound
	}
	d, err := plan.ParseStreamDescription(st.Description)
	if err != nil {
		return nil, err
	}
	v := &api.View{Config: d.Config, Created: d.Created, State: st.State, Consumers: st.Consumers, Domain: s.cfg.Domain}
	v.Origins = (*source.Set)(nil)
	return v, nil
}

// leaderClusters describes the groups of the rows as their leaders see them, by group.
func (s *Service) leaderClusters(ctx context.Context, rows ...record.StreamRow) map[uint32]*jsapi.ClusterInfo {
	var mu sync.Mutex
	var calls sync.WaitGroup
	out, asked := make(map[uint32]*jsapi.ClusterInfo), make(map[uint32]bool)
	for _, r := range rows {
		if asked[r.Group] {
			continue
		}
		asked[r.Group] = true
		calls.Go(func() {
			c := Clustered(s.cfg.DescribeFromLeader(ctx, r.Group))
			mu.Lock()
			defer mu.Unlock()
			out[r.Group] = c
		})
	}
	calls.Wait()
	return out
}
