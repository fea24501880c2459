package metaapi

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Where a node may lack a group, it sends a query to the group's leader instead of reading a replica.

type queryKind uint8

const (
	queryStreams queryKind = iota + 1
	queryUsage
	queryReservations
)

type query struct {
	Kind queryKind
	IDs  []record.StreamID
}

type queryReply struct {
	// Streams are those that the group has of the first Read IDs.
	Streams      []storedStream
	Read         int
	Usage        usage
	Reservations []quota.Reservation
}

const (
	// replyBytes keeps a reply small, because it shares its connection with Raft. It holds at least one stream.
	replyBytes = 4 << 20
	// electionWait is how long a list or an account's usage waits for the leader of a group.
	electionWait = 2 * time.Second
)

// ServeQuery replies to a query from this node's replica. The caller has checked that this node leads the group.
func (s *Service) ServeQuery(group uint32, encoded []byte) ([]byte, error) {
	var q query
	err := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&q)
	if err != nil {
		return nil, fmt.Errorf("decoding a query: %w", err)
	}
	var reply queryReply
	switch q.Kind {
	case queryStreams:
		err = s.readPage(group, q.IDs, &reply)
	case queryUsage:
		reply.Usage, err = s.usageIn(group, q.IDs)
	case queryReservations:
		reply.Reservations, err = s.cfg.Quota.Reservations(group)
	default:
		err = fmt.Errorf("%w: query of kind %d", record.ErrFormat, q.Kind)
	}
	if err != nil {
		return nil, err
	}
	return encodeGob(&reply)
}

func (s *Service) readPage(group uint32, ids []record.StreamID, reply *queryReply) error {
	for size := 0; reply.Read < len(ids) && size < replyBytes; reply.Read++ {
		switch st, err := s.readStream(group, ids[reply.Read]); {
		case err == nil:
			reply.Streams, size = append(reply.Streams, st), size+len(st.Description)
		case !errors.Is(err, record.ErrNotFound):
			return err
		}
	}
	return nil
}

func encodeGob(v any) ([]byte, error) {
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(v)
	return b.Bytes(), err
}

// placed reports whether the leaders must be asked.
func (s *Service) placed() bool { return s.cfg.Layout().Placed }

// ask sends a query to the leader of a group, again and again until one replies or ctx ends.
func (s *Service) ask(ctx context.Context, group uint32, q query) (*queryReply, error) {
	encoded, err := encodeGob(&q)
	if err != nil {
		return nil, err
	}
	for {
		b, err := s.cfg.AskLeader(ctx, group, encoded)
		if err == nil {
			reply := new(queryReply)
			return reply, gob.NewDecoder(bytes.NewReader(b)).Decode(reply)
		}
		if !scope.Sleep(ctx, request.RetryEvery) {
			return nil, fmt.Errorf("group %d: %w", group, err)
		}
	}
}

// byGroup returns the IDs of streams by their group.
func byGroup(rows []record.StreamRow) map[uint32][]record.StreamID {
	ids := make(map[uint32][]record.StreamID)
	for i := range rows {
		ids[rows[i].Group] = append(ids[rows[i].Group], rows[i].ID)
	}
	return ids
}

// askEach sends a query about some streams to each of their groups at once, and calls use with one reply at a time.
func (s *Service) askEach(
	ctx context.Context, kind queryKind, streams map[uint32][]record.StreamID, use func(*queryReply),
) (failed error) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	for group, ids := range streams {
		calls.Go(func() {
			for more := true; more; {
				reply, err := s.ask(ctx, group, query{Kind: kind, IDs: ids})
				mu.Lock()
				failed = errors.Join(failed, err)
				if err == nil {
					use(reply)
				}
				mu.Unlock()
				more = err == nil && reply.Read > 0 && reply.Read < len(ids)
				if more {
					ids = ids[reply.Read:]
				}
			}
		})
	}
	calls.Wait()
	return failed
}

// fetchStreams asks the leaders for some streams. The result lacks those that are gone, and on an error those of the
// groups that did not reply.
func (s *Service) fetchStreams(ctx context.Context, rows []record.StreamRow) (map[record.StreamID]storedStream, error) {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	found := make(map[record.StreamID]storedStream, len(rows))
	keep := func(reply *queryReply) {
		for _, st := range reply.Streams {
			found[st.ID] = st
		}
	}
	err := s.askEach(ctx, queryStreams, byGroup(rows), keep)
	if err == nil && len(found) < len(rows) && s.relocate(rows) {
		err = s.askEach(ctx, queryStreams, byGroup(rows), keep)
	}
	return found, err
}

// relocate updates the groups of the rows whose streams have moved since they were read, and reports whether any has.
func (s *Service) relocate(rows []record.StreamRow) (moved bool) {
	for i := range rows {
		r := &rows[i]
		if now, _ := s.cfg.Dir.Row(r.Account, r.Name); now.ID == r.ID && now.Group != r.Group {
			r.Group, moved = now.Group, true
		}
	}
	return moved
}
