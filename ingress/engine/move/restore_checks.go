package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const errDirectoryChanged waitError = "streams are being created, updated or deleted"

// existingStream is a stream that a restore replaces. The zero value stands for none.
type existingStream struct {
	id          record.StreamID
	description *plan.StreamDescription
	state       record.StreamState
}

// checkBeginning finds the reasons to reject a restore that are known before any row is copied.
func (r *restore) checkBeginning(ctx context.Context) error {
	if !r.queue.RepeatEnded { // a command or a node of release 0.9.0 expects the leader to skip jobs
		return rejectf(`this cluster's restores also repeat the jobs that have ended since the backup; use the ` +
			`command and a node of its release, or add --no-skip-ended`)
	}
	if err := r.m.catchUp(ctx); err != nil {
		return fmt.Errorf("group %d cannot read the metadata group: %w", r.m.cfg.Group, err)
	}
	if _, err := r.findReplaced(); err != nil {
		return err
	}
	if err := r.checkDrained(ctx); err != nil {
		return err
	}
	if err := checkClock(r.queue, r.m.cfg.Leader.Term.Now(), r.m.offset()); err != nil {
		return err
	}
	for _, s := range r.streams {
		for _, subject := range s.description.Config.Subjects {
			if err := r.m.cfg.CheckSubject(subject); err != nil {
				return rejectf("stream %q: %v", s.Name, err)
			}
		}
	}
	_, _, err := r.admit(ctx)
	return err
}

// checkClock rejects a queue whose stored times a group would misread. A higher offset than the backup's is harmless: the
// timers correct themselves, as they do when the offset of their own group rises.
func checkClock(queue *SavedQueue, now, offset int64) error {
	const remedy = `"holdfast restore" builds a cluster with the backup's clock`
	if late := time.Duration(queue.Offset - offset); late > maxSkew {
		return rejectf("the backup's clock has an offset of %v and this cluster's of %v, so set times would be %v late; %s",
			time.Duration(queue.Offset).Round(time.Second), time.Duration(offset).Round(time.Second),
			late.Round(time.Second), remedy)
	}
	switch ahead := time.Duration(queue.Time - now); {
	case ahead > stepTimeout:
		return rejectf("the backup is %v ahead of this cluster's clock; check the wall clocks, or wait; %s",
			ahead.Round(time.Second), remedy)
	case ahead > 0: // the time of a stream must not run backwards
		return waitError("the backup is slightly ahead of this cluster's clock")
	}
	return nil
}

// findReplaced returns the streams that have the names of the restored ones, or an error if they must stay.
func (r *restore) findReplaced() (*Streams, error) {
	replaced := &Streams{Move: r.Move, Account: r.Account}
	for i := range slices.Backward(r.streams) { // errors name the queue first
		s := &r.streams[i]
		s.replaces = existingStream{}
		row, version := r.m.cfg.Dir.Row(r.Account, s.Name)
		switch {
		case version == 0:
			continue
		case slices.Contains(r.queue.Earlier, row.ID):
			return nil, errRestored
		case row.Phase != record.StreamLive || row.Request != nil:
			return nil, errDirectoryChanged
		case s == r.queueStream() && r.wasRestored(&row):
			return nil, errRepeated
		case !r.queue.ReplaceEmpty:
			return nil, rejectf("%q exists, and a restore never overwrites a queue. Running workers and producers declare "+
				"a deleted queue again. Add --replace-empty to take its place as soon as it has no jobs. Its history "+
				"and its dead letters stay", s.Name)
		case row.Group != r.m.cfg.Group:
			return nil, fmt.Errorf("stream %q exists in group %d, and not in group %d", s.Name, row.Group, r.m.cfg.Group)
		}
		var err error
		s.replaces, err = r.readExisting(&row)
		if err != nil {
			return nil, err
		}
		replaced.List = append(replaced.List, Stream{row.ID, row.Name})
	}
	return replaced, nil
}

// wasRestored reports whether an earlier command has restored the queue in the same way, and this one cannot replace it.
func (r *restore) wasRestored(row *record.StreamRow) bool {
	state, errState := r.m.readRestored(row.ID)
	stored, errStored := r.m.cfg.Store.Stream(row.ID)
	isSame := state.Backup.Equal(r.queue.Created) && state.Options == r.queue.Options && !state.Used
	return cmp.Or(errState, errStored) == nil && isSame && (stored.State.Messages > 0 || !r.queue.ReplaceEmpty)
}

// readExisting reads a stream that may be replaced, because it is a part of the queue.
func (r *restore) readExisting(row *record.StreamRow) (existingStream, error) {
	stored, err := r.m.cfg.Store.Stream(row.ID)
	if err != nil {
		return existingStream{}, fmt.Errorf("reading stream %q: %w", row.Name, err)
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		return existingStream{}, err
	}
	isQueue := row.Name == r.queue.Name
	if isQueue != d.Config.IsJobQueue() || unitName(row.Name, d.Config) != r.queue.Name {
		err = rejectf("stream %q exists and is not a part of a job queue %q; delete it first", row.Name, r.queue.Name)
	}
	return existingStream{row.ID, d, stored.State}, err
}

// checkEmpty returns a waitError while the replacement would lose a message that findReplaced has seen.
func (r *restore) checkEmpty() error {
	if queue := r.streams[len(r.streams)-1]; queue.replaces.state.Messages > 0 {
		return waitError(fmt.Sprintf("the existing queue %q has jobs or schedules; its producers are slowed until its "+
			"workers have emptied it; otherwise raise --timeout, or restore into a temporary node", queue.Name))
	}
	return nil
}

// checkDrained is checkEmpty, but holds back the producers while the existing queue has jobs.
func (r *restore) checkDrained(ctx context.Context) error {
	existing := r.queueStream().replaces
	if existing.state.Messages > 0 {
		if err := r.m.cfg.Engine.HoldPublishes(ctx, existing.id); err != nil {
			return waitError(err.Error())
		}
	}
	return r.checkEmpty()
}

func (r *restore) checkSpace() error {
	if r.m.cfg.GroupFull(r.m.cfg.Group) {
		return rejectf("group %d is low on disk space; free some, or add disks", r.m.cfg.Group)
	}
	return nil
}

// admit checks the quotas and the subjects, and returns the write of group 0 that makes the streams live.
func (r *restore) admit(ctx context.Context) ([]record.MetaCond, []record.MetaWrite, error) {
	m := r.m
	open, err := m.checkOpen(m.cfg.Group)
	if err != nil {
		return nil, nil, err
	}
	var arrivals []directory.Arrival
	var growth []quota.Growth
	for _, s := range r.streams {
		id, config := r.ids[s.ID], s.description.Config // before the copy, there is no ID and so no saved state
		arrivals = append(arrivals, directory.Arrival{ID: id, Config: config, Replaces: s.replaces.id})
		size := s.state.Bytes + quota.SavedBytes(m.cfg.Store, id)
		growth = append(growth, quota.Growth{Config: config, Bytes: int64(size)})
		if s.replaces.id != 0 {
			freed := s.replaces.state.Bytes + quota.SavedBytes(m.cfg.Store, s.replaces.id)
			growth = append(growth, quota.Growth{Config: s.replaces.description.Config, Bytes: -int64(freed)})
		}
	}
	if err := m.cfg.Leader.Quota.CheckFit(r.Account, growth); err != nil {
		return nil, nil, rejectf("the queue does not fit into account %q: %v", r.Account, err)
	}
	conds, writes, err := m.cfg.Dir.Install(ctx, r.Account, m.cfg.Group, arrivals)
	switch {
	case errors.As(err, new(*jsapi.Error)):
		err = rejectedError(err.Error())
	case errors.Is(err, record.ErrConflict):
		err = errDirectoryChanged
	case err != nil:
		err = waitError(err.Error())
	}
	return slices.Concat(conds, open), writes, err
}
