package chain

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// The memory of a replay does not grow with the states. The groups share memTableBytes, twice, and the cache includes that.
const (
	cacheBytes               = 96 << 20
	memTableBytes            = 32 << 20
	minMemTable, maxMemTable = 1 << 20, 16 << 20
	openFiles                = 256
)

// replay is one run of a Plan.
type replay struct {
	*Plan
	states      map[uint32]*storage.Store
	apply       map[uint32]func([]seglog.Entry) error // lacks the groups that have reached the moment
	done, total int64
	progress    func(done, total int64)
}

// Replay builds the state of every group in the directory scratch, and passes them to use. It reports its progress in bytes
// of objects.
func (p *Plan) Replay(
	ctx context.Context, scratch string, progress func(done, total int64), use func(map[uint32]*storage.Store) error,
) (err error) {
	r := &replay{
		Plan: p, progress: progress,
		states: make(map[uint32]*storage.Store), apply: make(map[uint32]func([]seglog.Entry) error),
	}
	links := slices.Concat(p.complete, p.partial)
	segments := make([]objectstore.Object, len(links))
	for i, link := range links {
		segments[i] = p.catalog.objects[link.key]
		r.total += segments[i].Size
	}
	for _, track := range p.floor.Tracks {
		for _, part := range p.catalog.partsOf(track.Base) {
			r.total += part.Size
		}
	}
	shared := storage.NewShared(cacheBytes, openFiles)
	defer func() {
		for _, state := range r.states {
			err = errors.Join(err, state.Close())
		}
		shared.Close()
	}()
	for _, group := range p.floor.groups() {
		state, err := storage.Open(storage.Config{
			Dir: filepath.Join(scratch, strconv.Itoa(int(group))), Shared: shared, MemTables: 2,
			MemTableSize: min(max(memTableBytes/len(p.floor.Tracks), minMemTable), maxMemTable),
		})
		if err != nil {
			return err
		}
		r.states[group] = state
		if err := r.loadBase(ctx, state, p.floor.Tracks[group].Base); err != nil {
			return err
		}
		r.apply[group] = replication.NewReplay(state)
	}
	err = r.fetch(ctx, segments, func(i int, object []byte) error { return r.applySegment(links[i], object, i) })
	if err != nil {
		return err
	}
	return use(r.states)
}

func (c *Catalog) partsOf(base *Base) (parts []objectstore.Object) {
	for number := range base.Parts {
		parts = append(parts, c.objects[base.partKey(c.Cluster, number)])
	}
	return parts
}

func (r *replay) fetch(ctx context.Context, objects []objectstore.Object, use func(i int, object []byte) error) error {
	return r.catalog.archive.fetchInOrder(ctx, objects, func(i int, object []byte) error {
		r.progress(r.done, r.total)
		r.done += objects[i].Size
		return use(i, object)
	})
}

// loadBase fills an empty store.
func (r *replay) loadBase(ctx context.Context, state *storage.Store, base *Base) error {
	if base.Name == "" {
		return nil
	}
	var head shipping.BaseHead
	parts, hash := r.catalog.partsOf(base), sha256.New()
	err := state.ImportRows(ctx, func(put func(key, value []byte) error) error {
		return r.fetch(ctx, parts, func(i int, object []byte) error {
			hash.Write(object)
			fields, err := r.catalog.archive.decodeObject(parts[i].Key, object)
			if err == nil && i == 0 {
				fields, err = shipping.CutJSON(fields, &head)
			}
			if head.RowFormat > storage.FormatVersion {
				return fmt.Errorf("%w: its rows have format %d", ErrNewer, head.RowFormat)
			}
			for err == nil && len(fields) > 0 {
				var page []byte
				page, fields, err = shipping.CutField(fields)
				err = errors.Join(err, shipping.EachRow(page, put))
			}
			if err != nil && !IsLoss(err) {
				return fmt.Errorf("loading %s: %w", parts[i].Key, err)
			}
			return err
		})
	})
	if err != nil {
		return err
	}
	if hex.EncodeToString(hash.Sum(nil)) != base.Hash {
		return corrupt(parts[0].Key, errors.New("the hash of its base differs from the one in the segments"))
	}
	batch := state.NewBatch()
	batch.SetApplied(head.Index, head.Term, head.Fence.Record(), head.Time)
	batch.SetConf(head.ConfIndex, head.Conf)
	return batch.Commit()
}

// applySegment applies the segment at a position of the plan.
func (r *replay) applySegment(link *Link, object []byte, position int) error {
	s, err := r.catalog.archive.decodeSegment(link, object)
	if err != nil {
		return err
	}
	for group, apply := range r.apply {
		track, tracked := s.Tracks[group]
		if !tracked || track.Breaks != r.floor.Tracks[group].Breaks { // the group's base is younger
			continue
		}
		entries, err := shipping.DecodeEntries(track.Entries)
		if err != nil {
			return corrupt(link.key, err)
		}
		late := slices.IndexFunc(entries, func(e seglog.Entry) bool { return s.isDatedAfter(e.AppendedAt, r.Moment) })
		if late >= 0 && position >= len(r.complete) {
			entries = entries[:late]
			delete(r.apply, group)
		}
		if err := apply(entries); err != nil {
			return fmt.Errorf("replaying group %d from %s: %w", group, link.key, err)
		}
		if r.apply[group] == nil || track.Last.Index != track.Position.Index ||
			track.Last.Index < r.floor.Tracks[group].Base.Index {
			continue
		}
		// A replay with a wrong fence would reject every envelope, and still give a valid backup.
		a := r.states[group].Applied()
		if a.Index != track.Position.Index || shipping.FenceOf(a.Fence) != track.Position.Fence {
			return corrupt(
				link.key,
				fmt.Errorf("group %d ends at entry %d with the fence %v, and its leader was at %d with %v",
					group, a.Index, a.Fence, track.Position.Index, track.Position.Fence.Record()),
			)
		}
	}
	return nil
}
