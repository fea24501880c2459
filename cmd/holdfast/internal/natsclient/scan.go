package natsclient

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxParallelGets and maxParallelBytes limit the reads in flight. The server disconnects a client that it has too many
	// bytes for.
	maxParallelGets  = 32
	maxParallelBytes = 2 << 20
	// getsPerReader is the number of sequences that each parallel reader takes from a short range.
	getsPerReader = 8
)

// Scan is a read of the messages that a stream held when its info was taken. It creates no consumer.
type Scan struct {
	Stream *jsapi.StreamInfo
	// Filter is a subject, which may have wildcards. From and To bound the sequences, inclusively. All are optional.
	Filter   string
	From, To uint64
	// NewestFirst reverses the order.
	NewestFirst bool
}

// Scan calls visit for each message until it returns false.
func (c *Client) Scan(ctx context.Context, scan Scan, visit func(*jsapi.StoredMsg) bool) error {
	state := &scan.Stream.State
	readers := min(max(maxParallelBytes/(state.Bytes/max(state.Msgs, 1)+1), 1), maxParallelGets)
	s := &scanner{Scan: scan, client: c, readers: readers, visit: visit}
	_, err := s.visitRange(ctx, max(scan.From, state.FirstSeq, 1), min(cmp.Or(scan.To, state.LastSeq), state.LastSeq)+1)
	return err
}

// scanner halves a range of sequences until it is empty or short, so a gap costs a few requests however long it is.
// JetStream has no request that reads backwards.
type scanner struct {
	Scan
	client  *Client
	readers uint64
	visit   func(*jsapi.StoredMsg) bool
}

// visitRange visits the messages with from <= sequence < end. It returns false if the scan is over.
func (s *scanner) visitRange(ctx context.Context, from, end uint64) (bool, error) {
	if from >= end {
		return true, nil
	}
	first, err := s.client.Next(ctx, s.Stream.Config.Name, s.Filter, from)
	if err != nil || first == nil || first.Sequence >= end {
		return err == nil, err
	}
	if from = first.Sequence; end-from <= s.readers*getsPerReader {
		return s.visitShortRange(ctx, from, end)
	}
	middle := from + (end-from)/2
	halves := [][2]uint64{{from, middle}, {middle, end}}
	if s.NewestFirst {
		slices.Reverse(halves)
	}
	for _, half := range halves {
		if more, err := s.visitRange(ctx, half[0], half[1]); !more {
			return false, err
		}
	}
	return true, nil
}

func (s *scanner) visitShortRange(ctx context.Context, from, end uint64) (bool, error) {
	messages, errs := make([]*jsapi.StoredMsg, end-from), make([]error, s.readers)
	var readers sync.WaitGroup
	for r := range s.readers {
		readers.Go(func() {
			for seq := from + r; seq < end && errs[r] == nil; seq += s.readers {
				messages[seq-from], errs[r] = s.client.Get(ctx, s.Stream.Config.Name, seq)
			}
		})
	}
	readers.Wait()
	if err := cmp.Or(errs...); err != nil {
		return false, err
	}
	if s.NewestFirst {
		slices.Reverse(messages)
	}
	for _, m := range messages {
		if m != nil && jsapi.SubjectMatches(cmp.Or(s.Filter, ">"), m.Subject) && !s.visit(m) {
			return false, nil
		}
	}
	return true, nil
}
