package directory

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// TakeIDs assigns count consecutive stream IDs, all higher than above, and returns the first. After record.ErrConflict
// the caller may try again.
func (d *Directory) TakeIDs(ctx context.Context, count int, above record.StreamID) (record.StreamID, error) {
	ids, _ := d.meta.Get(idKey)
	last, err := strconv.ParseUint(cmp.Or(string(ids.Value), "0"), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("row %s: %w", idKey, err)
	}
	last = max(last, uint64(above))
	if last > math.MaxInt32 {
		return 0, fmt.Errorf("%w: stream ID %d", record.ErrFormat, last)
	}
	var entry metaEntry
	entry.put(idKey, ids.Version, strconv.AppendUint(nil, last+uint64(count), 10))
	return record.StreamID(last + 1), d.meta.Write(ctx, entry.conds, entry.writes)
}

// An Arrival is a stream that its group stores before it has a directory row.
type Arrival struct {
	ID     record.StreamID
	Config *jsapi.StreamConfig
	// Replaces is the stream that has the name now, or 0.
	Replaces record.StreamID
}

// Install returns a write of group 0 that makes streams live at once. They pass the checks of Reserve, whose failures wrap
// a *jsapi.Error. Both Install and the write fail with record.ErrConflict after a concurrent change.
func (d *Directory) Install(
	ctx context.Context, account string, group uint32, streams []Arrival,
) ([]record.MetaCond, []record.MetaWrite, error) {
	names := make([]string, len(streams))
	for i := range streams {
		names[i] = streams[i].Config.Name
	}
	ids, _ := d.meta.Get(idKey)
	gate := d.gate(ctx, account)
	conds, writes, err := d.Rewrite(account, names, func(i int, row *record.StreamRow) error {
		s := streams[i]
		if row.ID != s.Replaces || row.Request != nil {
			return record.ErrConflict
		}
		if other := d.Overlap(account, names[i], s.Config.Subjects); other != "" {
			return fmt.Errorf("stream %q: %w", names[i], jsapi.ErrSubjectOverlap(other))
		}
		asked := record.StreamRow{ // a replacement counts as an update
			ID: s.Replaces, Account: account, Phase: cmp.Or(row.Phase, record.StreamCreating),
			Request: &record.Request{Body: jsapi.MustMarshal(s.Config)},
		}
		if err := gate.check(&asked); err != nil {
			return fmt.Errorf("stream %q does not pass the quotas of account %q: %w", names[i], account, err)
		}
		gate.add(&asked)
		*row = record.StreamRow{
			ID: s.ID, Group: group, Account: account, Name: names[i], Subjects: s.Config.Subjects, Phase: record.StreamLive,
		}
		return nil
	})
	entry := metaEntry{conds, writes}
	entry.put(idKey, ids.Version, ids.Value)
	return entry.conds, entry.writes, err
}
