package migrate

import (
	"cmp"
	"context"
	"iter"
	"sync"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Gets are pipelined in two ways. The sequences are split into ranges, of which several are read at once; that serves
// sparse streams. Within a range, consecutive sequences are requested at once for as long as most of them exist.
const (
	maxRanges = 8
	maxWindow = 16
	// A range is expected to hold at most rangeMessages and readBytes. A window and a block hold about readBytes.
	rangeMessages = 512
	readBytes     = 1 << 20
	// rangeBlocks is how many blocks of a range may wait for the writer.
	rangeBlocks = 4
)

// getFunc returns the first message at or above a sequence, or nil.
type getFunc func(ctx context.Context, seq uint64) (*jsapi.StoredMsg, error)

// block is some messages of a range, in order, or the error that ended it.
type block struct {
	messages []*jsapi.StoredMsg
	err      error
}

func messageSize(m *jsapi.StoredMsg) int { return len(m.Subject) + len(m.Header) + len(m.Data) }

// readMessages yields the messages above after and up to the last sequence of state, in order. The number of requests
// depends on the number of messages, not on the gaps between them.
func readMessages(
	ctx context.Context, get getFunc, after uint64, state *jsapi.StreamState,
) iter.Seq2[*jsapi.StoredMsg, error] {
	return func(yield func(*jsapi.StoredMsg, error) bool) {
		if state.Msgs == 0 {
			return
		}
		var readers sync.WaitGroup
		defer readers.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var ranges []chan block
		from, width := max(after+1, state.FirstSeq), rangeWidth(state)
		for from <= state.LastSeq || len(ranges) > 0 {
			for from <= state.LastSeq && len(ranges) < maxRanges {
				first := from
				last := from + min(width-1, state.LastSeq-from)
				out := make(chan block, rangeBlocks)
				readers.Go(func() { readRange(ctx, get, first, last, out) })
				ranges, from = append(ranges, out), last+1
			}
			if !yieldRange(ctx, ranges[0], yield) {
				return
			}
			ranges = ranges[1:]
		}
	}
}

func rangeWidth(state *jsapi.StreamState) uint64 {
	messages := min(readBytes/max(state.Bytes/state.Msgs, 1)+1, rangeMessages, state.Msgs)
	return max((state.LastSeq-state.FirstSeq+1)/state.Msgs, 1) * messages
}

// yieldRange yields the messages of one range, and reports whether to continue.
func yieldRange(ctx context.Context, blocks <-chan block, yield func(*jsapi.StoredMsg, error) bool) bool {
	for b := range blocks {
		if b.err != nil {
			yield(nil, b.err)
			return false
		}
		for _, m := range b.messages {
			if !yield(m, nil) {
				return false
			}
		}
	}
	if ctx.Err() != nil { // the range may be incomplete
		yield(nil, context.Cause(ctx))
		return false
	}
	return true
}

// readRange sends the messages from one sequence to another, and closes out.
func readRange(ctx context.Context, get getFunc, from, last uint64, out chan<- block) {
	defer close(out)
	var b block
	for window, bytes := 1, 0; from <= last && b.err == nil; {
		var replies []*jsapi.StoredMsg
		replies, b.err = getAll(ctx, get, from, min(uint64(window), last-from+1))
		found := 0
		largest := 1
		began := from
		for _, m := range replies {
			if m == nil || m.Sequence > last {
				from = last + 1
				break
			}
			if m.Sequence >= from { // the gets into a gap all return the message behind it
				b.messages, from = append(b.messages, m), m.Sequence+1
				found++
				largest = max(largest, messageSize(m))
				bytes += messageSize(m)
			}
		}
		window = min(nextWindow(found, from-began), max(readBytes/largest, 1))
		if from > last || b.err != nil || bytes >= readBytes || len(b.messages) >= rangeMessages {
			select {
			case out <- b:
				b.messages, bytes = nil, 0
			case <-ctx.Done():
				return
			}
		}
	}
}

// nextWindow returns how many sequences to request at once, after the last gets found so many messages in span sequences.
func nextWindow(found int, span uint64) int {
	if uint64(found) < span/2 {
		return max(found/2, 1)
	}
	return min(found+found/2+1, maxWindow)
}

// getAll gets n consecutive sequences at once.
func getAll(ctx context.Context, get getFunc, from, n uint64) ([]*jsapi.StoredMsg, error) {
	replies, errs := make([]*jsapi.StoredMsg, n), make([]error, n)
	var gets sync.WaitGroup
	for i := range n {
		gets.Go(func() { replies[i], errs[i] = get(ctx, from+i) })
	}
	gets.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	return replies, nil
}
