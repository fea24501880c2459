package source

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// cursor is a position in an origin.
type cursor struct {
	seq      uint64 // the origin has no wanted message up to it that is not copied; 0 if only the time counts
	time     int64  // of the last copied message; 0 if unknown
	identity string // changes when the origin is recreated; empty if unknown
}

// entry is the cursor of one origin in the cursor row.
type entry struct {
	cursor

	key uint64
}

const (
	// mirrorKey is the key of a mirror's origin.
	mirrorKey = 0
	// maxEntries and maxIdentity keep the row below the 64 KiB of a sweep row.
	maxEntries, maxIdentity = 1400, 16
)

func (e *entry) appendTo(row []byte) []byte {
	row = binary.BigEndian.AppendUint64(row, e.key)
	return codec.AppendField(codec.AppendUvarints(row, e.seq, uint64(e.time)), e.identity)
}

func parseEntries(row []byte) (entries []entry, err error) {
	r := codec.Reader{Rest: row}
	for len(r.Rest) > 0 {
		key := r.BigEndian(8)
		entries = append(entries, entry{cursor{r.Uvarint(), int64(r.Uvarint()), r.Text()}, key})
	}
	if r.Failed {
		return nil, fmt.Errorf("%w: corrupt cursors of sources", record.ErrFormat)
	}
	return entries, nil
}

// firstWindow is how many of the newest sequences findCopies reads first.
const firstWindow = 1024

// findCopies returns the last sequence that a stream holds from each of the wanted origins, by the Nats-Stream-Source
// headers of its messages. It reads backwards in growing windows until it has found all, and must not run on the engine.
func findCopies(
	ctx context.Context, store plan.Store, id record.StreamID, state record.StreamState, wanted map[uint64]bool,
) (map[uint64]uint64, error) {
	found := make(map[uint64]uint64)
	for high, width := state.LastSeq, uint64(firstWindow); high >= state.FirstSeq && len(found) < len(wanted); width *= 2 {
		low := high - min(high-state.FirstSeq, width)
		window := make(map[uint64]uint64)
		var failed error
		err := store.Scan(id, low, func(seq uint64, body []byte) bool {
			if seq > high {
				return false
			}
			var m record.Message
			m, failed = record.ParseMessage(seq, body)
			if key, from := parseSourceHeader(m.Header); wanted[key] && found[key] == 0 {
				window[key] = from
			}
			return failed == nil && ctx.Err() == nil
		})
		if err := errors.Join(err, failed, ctx.Err()); err != nil {
			return nil, err
		}
		maps.Copy(found, window)
		high = low - 1
	}
	return found, nil
}

// parseSourceHeader returns the key of the origin and the sequence there, or zeros for a message that was not sourced.
func parseSourceHeader(header []byte) (key, seq uint64) {
	value, _ := jsapi.HeaderGet(header, jsapi.HdrStreamSource)
	fields := strings.Split(string(value), " ")
	if len(fields) < 4 {
		return 0, 0
	}
	seq, _ = strconv.ParseUint(fields[1], 10, 64)
	return keyOf(fields[0], fields[2]+" "+fields[3]), seq
}
