package move

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// restore is one attempt to restore a queue into this group. Except for its channels and Move, it belongs to the goroutine
// of Run.
type restore struct {
	Streams // with their new IDs
	m       *Mover
	queue   *SavedQueue
	streams []restoredStream
	ids     map[record.StreamID]record.StreamID // from those of the backup to the new ones
	merge   *merge                              // nil until the commit has found streams to replace
	marked  Streams                             // those in the marker, which also names the streams to replace
	exists  record.MetaCond                     // holds while the attempt has not been aborted
	status  record.MoveStatus
	// beforeCommit is an archive time at which the replaced streams still existed.
	beforeCommit time.Time

	steps   chan *RestoreStep
	results chan error // one for each step
	ended   chan struct{}
}

func (m *Mover) beginRestore(ctx context.Context, queue *SavedQueue) (Attempt, error) {
	r := &restore{m: m, queue: queue, steps: make(chan *RestoreStep), results: make(chan error), ended: make(chan struct{})}
	r.Move, r.Account = strings.ToLower(rand.Text()[:idLength]), queue.Account
	if err := r.parseStreams(); err != nil {
		return Attempt{}, err
	}
	if err := m.begin(ctx, r.run); err != nil {
		return Attempt{}, err
	}
	return Attempt{Move: r.Move, Group: m.cfg.Group, Queue: r.queueID()}, nil
}

func (r *restore) queueStream() *restoredStream { return &r.streams[len(r.streams)-1] }

// queueID returns the new ID of the queue.
func (r *restore) queueID() record.StreamID { return r.List[len(r.List)-1].ID }

func (m *Mover) continueRestore(s *RestoreStep) error {
	m.mu.Lock()
	r := m.restore
	m.mu.Unlock()
	if r == nil || r.Move != s.Attempt.Move {
		return m.errLeaderChanged()
	}
	select {
	case r.steps <- s:
		return <-r.results
	case <-r.ended:
		return fmt.Errorf("group %d has aborted the restore", m.cfg.Group)
	}
}

// run carries out the attempt. The reply to its last step follows the clean-up.
func (r *restore) run(ctx context.Context, begun chan<- error) {
	defer close(r.ended)
	err := r.begin(ctx)
	if err != nil {
		r.m.cfg.Engine.Resume()
		begun <- err // Run deletes the move's row, if there is one
		return
	}
	begun <- nil
	for number := uint64(1); ; {
		select {
		case s := <-r.steps:
			err = r.takeStep(ctx, s, number)
		case <-time.After(silentFor):
			r.finish(ctx, errors.New("the command has stopped sending"))
			return
		case <-ctx.Done():
			return
		}
		if err == nil {
			number++
		} else if !isWait(err) {
			r.finish(ctx, err)
			r.results <- err
			return
		}
		r.results <- err
	}
}

// begin checks what the commit will check again, takes the new IDs, and records the attempt in both groups.
func (r *restore) begin(term context.Context) error {
	ctx, cancel := context.WithTimeout(term, stepTimeout)
	defer cancel()
	m := r.m
	if err := r.checkBeginning(ctx); err != nil {
		return err
	}
	if err := r.storeErasures(ctx); err != nil {
		return err
	}
	if err := r.assignIDs(ctx); err != nil {
		return err
	}
	if err := m.cfg.Engine.Withhold(ctx, &r.Streams); err != nil {
		return err
	}
	row := record.MoveRow{ID: r.Move, From: m.cfg.Group, To: m.cfg.Group, Account: r.Account, Began: m.cfg.Leader.Term.Now()}
	for _, s := range slices.Backward(r.streams) {
		row.Streams = append(row.Streams, s.Name)
		row.Load.Bytes += s.state.Bytes
	}
	r.status = record.MoveStatus{MoveRow: row, Phase: record.MoveCopying}
	m.report(&r.status)
	var err error
	r.exists, err = m.writeRow(ctx, &row)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.restore = r
	m.mu.Unlock()
	r.marked = r.Streams
	return r.write(term, func(p *plan.Planner) { putMarker(p, &r.Streams, stateIncoming) })
}

// write commits commands. ctx must be the term's, so that none of them can follow the clean-up.
func (r *restore) write(ctx context.Context, commands func(*plan.Planner)) error {
	return r.m.commit(ctx, r.List[0].ID, commands)
}

func (r *restore) takeStep(ctx context.Context, s *RestoreStep, number uint64) error {
	switch row, _ := r.m.cfg.Meta.Get(r.exists.Key); {
	case s.Abort:
		return rejectedError("the command has given up")
	case s.Number != number:
		return fmt.Errorf("step %d of the restore came in place of step %d", s.Number, number)
	case row.Version != r.exists.Version:
		return errAborted
	case s.Commit:
		return r.commit(ctx)
	}
	var page []byte
	err := record.EachRowChange(s.Rows, func(c record.RowChange) error {
		if err := r.renumber(c); err != nil {
			return err
		}
		page = record.AppendRowChange(page, c)
		if len(page) < rowsPerPage {
			return nil
		}
		full := page
		page = nil
		return r.storePage(ctx, full)
	})
	if err != nil || page == nil {
		return err
	}
	return r.storePage(ctx, page)
}

// renumber gives a row of the backup its new key. Any other change could stop the replicas or harm another stream.
func (r *restore) renumber(c record.RowChange) error {
	if c.Op != record.RowPut || !r.m.cfg.Store.RenumberRow(c.Key, r.ids) {
		return fmt.Errorf("%w: the row %.64q does not belong to the queue", record.ErrFormat, c.Key)
	}
	return nil
}

// storePage commits rows, at the rate of a move.
func (r *restore) storePage(ctx context.Context, page []byte) error {
	if err := r.checkSpace(); err != nil {
		return err
	}
	began := time.Now()
	err := r.write(ctx, func(p *plan.Planner) { p.Builder().Rows(page) })
	r.status.Copied += uint64(len(page))
	r.status.Percent = int(min(99, 100*r.status.Copied/max(r.status.Load.Bytes, 1)))
	r.m.report(&r.status)
	if rate := r.m.cfg.MoveRate; rate > 0 {
		scope.Sleep(ctx, time.Duration(int64(min(len(page), rowsPerPage))*int64(time.Second)/rate)-time.Since(began))
	}
	return err
}

// commit makes the queue live, and then returns errRestored. After a waitError, everything is as it was before.
func (r *restore) commit(ctx context.Context) error {
	replaced, err := r.findReplaced()
	if err != nil {
		return err
	}
	if err := r.mergeReplaced(ctx, replaced, mergeFor); err != nil {
		return err
	}
	if len(replaced.List) == 0 {
		return r.install(ctx, replaced)
	}
	if err := r.checkDrained(ctx); err != nil {
		return err
	}
	err = r.freeze(ctx, replaced)
	if err == nil {
		err = r.mergeReplaced(ctx, replaced, 0)
	}
	if err == nil {
		err = r.install(ctx, replaced)
	}
	if isWait(err) {
		r.m.cfg.Engine.Resume()
		if err := r.m.cfg.Engine.Withhold(ctx, &r.Streams); err != nil {
			return err
		}
	}
	return err
}

// freeze parks the requests of the streams to replace, and confirms that no job has arrived before that.
func (r *restore) freeze(ctx context.Context, replaced *Streams) error {
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	if err := r.m.cfg.Engine.Freeze(ctx, replaced); err != nil {
		return waitError(err.Error())
	}
	frozen, err := r.findReplaced()
	if err != nil {
		return err
	}
	if !slices.Equal(frozen.List, replaced.List) {
		return errDirectoryChanged
	}
	return r.checkEmpty()
}

// install completes the copy, and proposes the write that names its streams in the directory.
func (r *restore) install(ctx context.Context, replaced *Streams) error {
	conds, writes, err := r.admit(ctx) // before the heads are stored, because the quotas count them
	if err != nil {
		return err
	}
	heads, err := r.encodeHeads()
	if err != nil {
		return err
	}
	if err := r.prepareCatchUp(ctx); err != nil {
		return err
	}
	r.beforeCommit = r.m.cfg.Leader.Term.ArchiveTime()
	r.marked.List = slices.Concat(r.List, replaced.List)
	if err := r.writeHeads(ctx, heads, record.RowPut, stateComplete); err != nil {
		return err
	}
	err = r.m.commitMove(ctx, r.exists, conds, writes)
	switch {
	case err == nil:
		return errRestored
	case !errors.Is(err, record.ErrConflict):
		return err
	}
	r.marked = r.Streams
	if err := r.writeHeads(ctx, heads, record.RowDelete, stateIncoming); err != nil {
		return err
	}
	return errDirectoryChanged
}

func (r *restore) writeHeads(ctx context.Context, heads []record.RowChange, op record.RowOp, st state) error {
	var page []byte
	for _, head := range heads {
		head.Op = op
		page = record.AppendRowChange(page, head)
	}
	return r.write(ctx, func(p *plan.Planner) {
		p.Builder().Rows(page)
		putMarker(p, &r.marked, st)
	})
}

// finish serves the streams that the directory names, and deletes the others.
func (r *restore) finish(ctx context.Context, result error) {
	log := r.m.cfg.Leader.Log.With(zap.String("account", r.Account), zap.String("queue", r.queue.Name),
		zap.Time("backup", r.queue.Created), zap.Uint64("copied_bytes", r.status.Copied))
	r.endMerge()
	r.m.resolve(ctx, &r.marked)
	switch {
	case r.m.checkOwner(&r.Streams, r.m.cfg.Group) == nil:
	case ctx.Err() != nil: // the next leader finds the outcome
		return
	default:
		r.status.Phase, r.status.Reason = record.MoveAborted, result.Error()
		r.m.report(&r.status)
		log.Warn("the restore of a queue was aborted; its rows are deleted", zap.Error(result))
		return
	}
	r.status.Phase, r.status.Percent = record.MoveDone, 100
	r.m.report(&r.status)
	log.Info("restored a queue from a backup; it is paused", zap.Int("replaced_streams", len(r.marked.List)-len(r.List)))
	r.m.cfg.Leader.Log.Info(trail.Message, zap.String("action", "restore"), zap.String("account", r.Account),
		zap.String("stream", r.queue.Name), zap.Uint64("messages", r.queueStream().state.Messages),
		zap.Time("backup", r.queue.Created), zap.Bool("replaced", len(r.marked.List) > len(r.List)),
		trail.RestoreAt(r.beforeCommit))
	ctx, cancel := context.WithTimeout(ctx, serveWait)
	defer cancel()
	_ = r.m.cfg.Engine.Serving(ctx, &r.Streams) // otherwise the next leader serves them
}
