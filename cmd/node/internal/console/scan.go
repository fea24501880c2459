package console

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// parallelGets is how many messages one request reads at once.
const parallelGets = 16

// reverseScan reads a stream newest first, which JetStream cannot do. It halves a range of sequences until the range is
// empty or short, so gaps and other subjects cost a few requests however long they are.
type reverseScan struct {
	api    *api
	target target
	filter string
	// visit returns false to end the scan.
	visit func(*jsapi.StoredMsg) bool
}

// run visits the messages with from <= sequence < to. It returns false if the scan has ended.
func (s *reverseScan) run(ctx context.Context, from, to uint64) (bool, error) {
	if from >= to {
		return true, nil
	}
	first, err := s.api.get(ctx, s.target, jsapi.MsgGetRequest{Seq: from, NextFor: s.filter})
	if err != nil || first == nil || first.Sequence >= to {
		return err == nil, err
	}
	var more bool
	if from = first.Sequence + 1; to-from <= parallelGets {
		more, err = s.runShort(ctx, from, to)
	} else if more, err = s.run(ctx, from+(to-from)/2, to); more {
		more, err = s.run(ctx, from, from+(to-from)/2)
	}
	return more && s.visit(first), err
}

func (s *reverseScan) runShort(ctx context.Context, from, to uint64) (bool, error) {
	var group errgroup.Group
	messages := make([]*jsapi.StoredMsg, to-from)
	for i := range messages {
		group.Go(func() (err error) {
			messages[i], err = s.api.get(ctx, s.target, jsapi.MsgGetRequest{Seq: to - 1 - uint64(i)})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return false, err
	}
	for _, m := range messages {
		if m != nil && jsapi.SubjectMatches(s.filter, m.Subject) && !s.visit(m) {
			return false, nil
		}
	}
	return true, nil
}
