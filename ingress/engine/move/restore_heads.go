package move

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// pauseYears is the length of a pause without an end, which JetStream does not have.
const pauseYears = 100

// restoredStream is a SavedStream with its rows decoded.
type restoredStream struct {
	*SavedStream
	description *plan.StreamDescription
	state       record.StreamState
	replaces    existingStream // as findReplaced saw it last
}

func (r *restore) parseStreams() error {
	for i := range r.queue.Streams {
		saved := &r.queue.Streams[i]
		d, errDescription := plan.ParseStreamDescription(saved.Description.Value)
		state, errState := record.ParseStreamState(saved.State.Value)
		if err := cmp.Or(errDescription, errState); err != nil {
			return rejectf("stream %.64q of the backup: %v", saved.Name, err)
		}
		if d.Account != r.Account || d.Config.Name != saved.Name || unitName(saved.Name, d.Config) != r.queue.Name {
			return rejectf("stream %.64q of the backup does not belong to the queue", saved.Name)
		}
		r.streams = append(r.streams, restoredStream{SavedStream: saved, description: d, state: state})
	}
	if n := len(r.streams); n == 0 || n > MaxStreams || !r.streams[n-1].description.Config.IsJobQueue() {
		return rejectf("%.64q is not a job queue with at most %d streams", r.queue.Name, MaxStreams)
	}
	return nil
}

// assignIDs gives the streams IDs that this cluster has never used. They exceed those of the backup, which may come from
// another cluster, so that no later queue has an ID that the records of the history name.
func (r *restore) assignIDs(ctx context.Context) error {
	var highest record.StreamID
	for _, s := range r.streams {
		highest = max(highest, s.ID)
	}
	first, err := r.m.cfg.Dir.TakeIDs(ctx, len(r.streams), highest)
	if err != nil {
		return fmt.Errorf("assigning stream IDs: %w", err)
	}
	r.ids = make(map[record.StreamID]record.StreamID)
	for i, s := range r.streams {
		r.ids[s.ID] = first + record.StreamID(i)
		r.List = append(r.List, Stream{ID: r.ids[s.ID], Name: s.Name})
		s.description.FirstID = cmp.Or(s.description.FirstID, s.ID)
	}
	for _, s := range r.streams {
		for _, head := range slices.Concat([]record.RowChange{s.Description, s.State}, s.Consumers) {
			if err := r.renumber(head); err != nil {
				return err
			}
		}
	}
	_, err = r.encodeHeads() // so that invalid rows are rejected before the copy
	return err
}

// encodeHeads returns the rows that make the store list the streams: their descriptions and states, and their paused
// consumers.
func (r *restore) encodeHeads() (heads []record.RowChange, _ error) {
	for i := range r.streams {
		s := &r.streams[i]
		description := s.Description
		description.Value = r.describe(s).Encode()
		heads = append(heads, description)
		if !r.merge.has(s) {
			heads = append(heads, s.State)
		}
		for _, row := range s.Consumers {
			d, err := plan.ParseConsumerDescription(row.Value)
			if err != nil {
				return nil, rejectf("stream %q of the backup: %v", s.Name, err)
			}
			d.Config.PauseUntil = new(time.Now().UTC().AddDate(pauseYears, 0, 0))
			d.Config = d.Config.WithStaticMetadata()
			row.Value = d.Encode()
			heads = append(heads, row)
		}
	}
	return heads, nil
}

// describe returns the description of a restored stream, which reuses no sequence unless the command asks for that.
func (r *restore) describe(s *restoredStream) *plan.StreamDescription {
	d := *s.description
	if r.queue.KeepSequences {
		d.RewindToBackup(s.state.LastSeq, time.Now())
		return &d
	}
	d.SkipAfterBackup(s.state.LastSeq, time.Since(r.queue.Created))
	if old := s.replaces.description; old != nil && d.Skipped.Last != 0 {
		d.Skipped.Last = max(d.Skipped.Last, old.Skipped.Last, s.replaces.state.LastSeq)
	}
	return &d
}
