package jobclient

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxParallelGets and maxParallelBytes limit the reads in flight. The server disconnects a client that has too many
	// bytes pending.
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
	// Labels needs the dead-letter or history stream of a queue that exists. The scan then reads only the jobs that have
	// them, and that have Tenant if that is set too.
	Labels jsapi.Labels
	Tenant string
	// NewestFirst reverses the order.
	NewestFirst bool
	// MaxReadAhead, if set, lowers the number of messages that are read together and held in memory.
	MaxReadAhead uint64
	// Passed, if set, is called now and then with the oldest message that a search for a text has covered. It returns
	// false to end the scan.
	Passed func(*jsapi.StoredMsg) bool
}

// RecordReader is a Transport with a faster way to read a history stream that allows direct gets.
type RecordReader interface {
	// ReadRecords returns the messages with from <= sequence < end in order, possibly without headers and times. If it
	// returns nil, the scan reads them one by one.
	ReadRecords(ctx context.Context, stream string, from, end uint64) []*jsapi.StoredMsg
}

// ScanStream calls visit for each message of a scan, until visit returns false.
func (c Client) ScanStream(ctx context.Context, scan Scan, visit func(*jsapi.StoredMsg) bool) error {
	state := &scan.Stream.State
	readers := min(max(maxParallelBytes/(state.Bytes/max(state.Msgs, 1)+1), 1), maxParallelGets)
	s := &scanner{Scan: scan, client: c, readers: readers, shortRange: readers * getsPerReader, visit: visit}
	if scan.MaxReadAhead > 0 {
		s.shortRange = min(s.shortRange, scan.MaxReadAhead)
	}
	_, err := s.visitRange(ctx, max(scan.From, state.FirstSeq, 1), min(cmp.Or(scan.To, state.LastSeq), state.LastSeq)+1)
	return err
}

// scanner halves a range of sequences until it is empty or short, because JetStream has no request that reads backwards.
// One request shows that a range is empty, so even a very long gap costs few requests.
type scanner struct {
	Scan
	client Client
	// A range of at most shortRange sequences is read whole, by this many parallel readers.
	shortRange, readers uint64
	visit               func(*jsapi.StoredMsg) bool
	// smallInARow counts the latest messages that a preview would not truncate.
	smallInARow int
}

// visitRange visits the messages with from <= sequence < end. It returns false if the scan is over.
func (s *scanner) visitRange(ctx context.Context, from, end uint64) (more bool, err error) {
	if from >= end {
		return true, nil
	}
	if s.Labels != "" {
		return s.visitLabelled(ctx, from, end)
	}
	first, err := s.client.GetNextMessage(ctx, s.Stream.Config.Name, s.Filter, from)
	if err != nil || first == nil || first.Sequence >= end {
		return err == nil, err
	}
	if s.client.text != "" {
		return s.visitMatches(ctx, first, end)
	}
	if !s.NewestFirst && !s.visit(first) {
		return false, nil
	}
	from = first.Sequence + 1
	if end-from <= s.shortRange {
		more, err = s.visitShortRange(ctx, from, end)
	} else {
		more, err = s.visitHalves(ctx, from, end)
	}
	if more && s.NewestFirst {
		more = s.visit(first)
	}
	return more, err
}

func (s *scanner) visitHalves(ctx context.Context, from, end uint64) (bool, error) {
	middle := from + (end-from)/2
	halves := [][2]uint64{{from, middle}, {middle, end}}
	if s.NewestFirst {
		slices.Reverse(halves)
	}
	if more, err := s.visitRange(ctx, halves[0][0], halves[0][1]); !more {
		return false, err
	}
	return s.visitRange(ctx, halves[1][0], halves[1][1])
}

func (s *scanner) visitShortRange(ctx context.Context, from, end uint64) (bool, error) {
	messages, err := s.readRange(ctx, from, end)
	if err != nil {
		return false, err
	}
	if s.NewestFirst {
		slices.Reverse(messages)
	}
	for _, m := range messages {
		s.smallInARow++
		if m != nil && PayloadSize(m) > int(s.client.maxData) {
			s.smallInARow = 0
		}
		if m != nil && jsapi.SubjectMatches(cmp.Or(s.Filter, ">"), m.Subject) && !s.visit(m) {
			return false, nil
		}
	}
	return true, nil
}

// readRange reads a short range, with one request per sequence unless a RecordReader can. Missing messages may be nil.
func (s *scanner) readRange(ctx context.Context, from, end uint64) ([]*jsapi.StoredMsg, error) {
	const manySmall = 256 // a RecordReader has no previews, so it is used for those only while they make no difference
	cfg, readsWhole := &s.Stream.Config, s.client.maxData == 0 || s.smallInARow >= manySmall
	fast, ok := s.client.Transport.(RecordReader)
	if ok && readsWhole && from < end && cfg.HistoryFor() != "" && cfg.AllowDirect {
		if records := fast.ReadRecords(ctx, cfg.Name, from, end); records != nil {
			return records, nil
		}
	}
	messages, errs := make([]*jsapi.StoredMsg, end-from), make([]error, s.readers)
	var readers sync.WaitGroup
	for r := range s.readers {
		readers.Go(func() {
			for seq := from + r; seq < end && errs[r] == nil; seq += s.readers {
				messages[seq-from], errs[r] = s.client.GetMessage(ctx, cfg.Name, seq)
			}
		})
	}
	readers.Wait()
	return messages, cmp.Or(errs...)
}
