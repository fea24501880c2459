package natsclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"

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
	messages := s.getRecords(ctx, from, end)
	if messages == nil {
		var err error
		if messages, err = s.getEach(ctx, from, end); err != nil {
			return false, err
		}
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

// getRecords reads a short range of a history with one direct get, which is much faster than getEach. The messages have
// no headers or times, which a record does not need. It returns nil if the stream does not allow that, or the batch is
// incomplete.
func (s *scanner) getRecords(ctx context.Context, from, end uint64) (records []*jsapi.StoredMsg) {
	c, cfg := s.client, &s.Stream.Config
	if cfg.HistoryFor() == "" || !cfg.AllowDirect {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Flags.Timeout)
	defer cancel()
	replies, err := c.Conn.SubscribeSync(c.Conn.NewInbox())
	if err != nil {
		return nil
	}
	defer func() { _ = replies.Unsubscribe() }() // it fails only if the connection is closed
	body := fmt.Appendf(nil, `{"seq":%d,"batch":%d}`, from, end-from)
	if c.Conn.PublishRequest(c.Subject(jsapi.VerbDirectGet, cfg.Name), replies.Subject, body) != nil {
		return nil
	}
	for previous := uint64(0); previous+1 < end; {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return nil
		}
		// A status has no sequence. Each message names its predecessor in the batch, which reveals a lost or repeated one.
		seq, err := strconv.ParseUint(m.Header.Get(nats.JSSequence), 10, 64)
		if err != nil || m.Header.Get(nats.JSLastSequence) != strconv.FormatUint(previous, 10) {
			return nil
		}
		if previous = seq; seq < end {
			records = append(records, &jsapi.StoredMsg{Subject: m.Header.Get(nats.JSSubject), Sequence: seq, Data: m.Data})
		}
	}
	return records
}

// getEach reads a short range with one request per sequence. Missing messages are nil.
func (s *scanner) getEach(ctx context.Context, from, end uint64) ([]*jsapi.StoredMsg, error) {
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
	return messages, cmp.Or(errs...)
}
