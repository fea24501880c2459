package move

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Streams identifies a move and its streams.
type Streams struct {
	Move    string   `json:"id"`
	Account string   `json:"account"`
	List    []Stream `json:"streams"`
}

// Stream is one stream of a move.
type Stream struct {
	ID   record.StreamID `json:"id"`
	Name string          `json:"name"`
}

// IDs returns the IDs of the streams.
func (s *Streams) IDs() []record.StreamID {
	ids := make([]record.StreamID, len(s.List))
	for i := range s.List {
		ids[i] = s.List[i].ID
	}
	return ids
}

// Handover is a part of what the source has parked: a page of package handover, or workers whose pulls it has ended.
type Handover struct {
	Page    []byte
	Workers []inboxes.Worker
}

// ErrBusy is wrapped by an error of Engine.Freeze that has changed nothing and may soon pass.
var ErrBusy = errors.New("is busy")

// Engine is the engine of a Mover's term. Its methods may be called from any goroutine, and take effect in order.
type Engine interface {
	// Expect prepares the target for streams that it will serve as soon as the directory says so.
	Expect(ctx context.Context, s *Streams) error
	// Withhold prepares for restored streams, which the engine must not serve before Resume.
	Withhold(ctx context.Context, s *Streams) error
	// Freeze parks the requests of the source's streams. It returns once their rows are applied and cannot change any more.
	Freeze(ctx context.Context, s *Streams) error
	// HoldPublishes delays the publishes of a queue for a moment, so that its workers catch up. Calls prolong that.
	HoldPublishes(ctx context.Context, queue record.StreamID) error
	// Leave ends the subscriptions of the frozen streams, and gives their parked requests to pass.
	Leave(pass func(*Handover) error)
	// Resume ends Expect, Withhold, Freeze and the wait for Mover.Unresolved. The engine follows the directory again.
	Resume()
	// Serving returns once the hub has the subscriptions of streams that have arrived, or an error if they have not.
	Serving(ctx context.Context, s *Streams) error
	// Accept takes what the source of a move has parked.
	Accept(ctx context.Context, move string, h *Handover) error
}

// Config holds the settings of a Mover and the parts that it uses.
type Config struct {
	*ports.Config
	// Group is the number of the group that Leader leads.
	Group  uint32
	Leader *leader.Group
	Store  plan.Store
	Engine Engine
	Meta   ports.Meta
	Dir    *directory.Directory
	// Ready returns an error if the engine cannot take part in a move now.
	Ready func() error
}

// Mover moves streams to and from a group during one term. It is safe for concurrent use.
type Mover struct {
	cfg   Config
	found *marker                    // of an earlier term, or nil
	jobs  chan func(context.Context) // to the goroutine of Run, which takes one when it is in no move
	ended <-chan struct{}

	mu       sync.Mutex
	statuses []record.MoveStatus // of the last moves from this group, oldest first
	incoming *incoming
	restore  *restore
}

// New reads the marker of a term that ends when ended is closed. The caller must call Run.
func New(cfg Config, ended <-chan struct{}) (*Mover, error) {
	found, err := readMarker(cfg.Store)
	return &Mover{cfg: cfg, found: found, jobs: make(chan func(context.Context)), ended: ended}, err
}

// Unresolved returns the streams of a move that an earlier term has left, or nil. The engine must neither serve them nor
// drop their due rows before Engine.Resume.
func (m *Mover) Unresolved() *Streams {
	if m.found == nil {
		return nil
	}
	return &m.found.Streams
}

const (
	// retryEvery is the pause before a failed write to group 0 is repeated.
	retryEvery = 100 * time.Millisecond
	// writeTimeout bounds one such write.
	writeTimeout = 5 * time.Second
	// hurryEvery is how often a write asks the leader of group 0 for its commit index, which an idle one sends late.
	hurryEvery = 10 * time.Millisecond
	// busyWait is how long a new move waits for the clean-up of the last one.
	busyWait = 2 * time.Second
	// silentFor is how long a target waits for the next step before it aborts the move.
	silentFor = 15 * time.Second
	// keptStatuses is how many ended moves Status knows.
	keptStatuses = 16
)

// Run finishes what an earlier term has left, and then carries out moves until ctx ends.
func (m *Mover) Run(ctx context.Context) {
	if m.found != nil {
		m.cfg.Leader.Log.Info("resolving a stream move of an earlier leader",
			zap.String("move", m.found.Move), zap.String("state", string(m.found.State)))
		m.resolve(ctx, &m.found.Streams)
	}
	for ctx.Err() == nil {
		changed := m.cfg.Meta.Changed()
		var again <-chan time.Time
		if m.abortOrphans(ctx) {
			again = time.After(time.Second)
		}
		select {
		case job := <-m.jobs:
			job(ctx)
		case <-changed:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// abortOrphans aborts the moves of this group that no term carries out, and reports whether any are left. It runs between
// moves. A move to this group is given time for its first step.
func (m *Mover) abortOrphans(ctx context.Context) (left bool) {
	for _, row := range m.moveRows() {
		switch {
		case row.From != m.cfg.Group && row.To != m.cfg.Group:
		case row.To == m.cfg.Group && m.cfg.Leader.Term.Now()-row.Began < int64(silentFor),
			m.cfg.Leader.Term.Check() != nil, m.deleteRow(ctx, row.ID) != nil:
			left = true
		default:
			m.cfg.Leader.Log.Info("aborted a stream move that no leader carries out", zap.String("move", row.ID))
		}
	}
	return left
}

func (m *Mover) moveRows() (rows []record.MoveRow) {
	m.cfg.Meta.Scan(record.MovePrefix, func(r record.MetaRow) bool {
		var row record.MoveRow
		if json.Unmarshal(r.Value, &row) == nil {
			rows = append(rows, row)
		}
		return true
	})
	return rows
}

// begin runs a move on the goroutine of Run. It returns the error that the job passes to its second argument.
func (m *Mover) begin(ctx context.Context, job func(ctx context.Context, begun chan<- error)) error {
	begun := make(chan error, 1)
	select {
	case m.jobs <- func(ctx context.Context) { job(ctx, begun) }:
	case <-time.After(busyWait):
		return errInMove(m.cfg.Group)
	case <-m.ended:
		return m.errLeaderChanged()
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-begun:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func errInMove(group uint32) error {
	return fmt.Errorf("group %d is in another move; retry when that has ended", group)
}

func (m *Mover) errLeaderChanged() error {
	return fmt.Errorf("the leader of group %d has changed", m.cfg.Group)
}

// checkReady returns an error if this group cannot take part in a move now.
func (m *Mover) checkReady() error {
	if !m.cfg.AgesTrusted(m.cfg.Group) {
		return fmt.Errorf(`the clock of group %d was set recently; wait, or run "holdfast cluster accept-clock"`,
			m.cfg.Group)
	}
	return m.cfg.Ready()
}

// Status returns a move from this group that is running or has ended recently, or nil.
func (m *Mover) Status(id string) *record.MoveStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.statuses, func(s record.MoveStatus) bool { return s.ID == id }); i >= 0 {
		return new(m.statuses[i])
	}
	return nil
}

// report stores the status of the current move.
func (m *Mover) report(status *record.MoveStatus) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.statuses); n > 0 && m.statuses[n-1].ID == status.ID {
		m.statuses[n-1] = *status
		return
	}
	m.statuses = append(m.statuses[max(len(m.statuses)-keptStatuses, 0):], *status)
}

// writeMeta makes one attempt of a write to group 0.
func (m *Mover) writeMeta(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	var hurry sync.WaitGroup
	hurry.Go(func() {
		for scope.Sleep(ctx, hurryEvery) {
			_ = m.catchUp(ctx) // the write reports what matters
		}
	})
	err := m.cfg.Meta.Write(ctx, conds, writes)
	cancel()
	hurry.Wait()
	return err
}

// catchUp returns when this node's directory is current.
func (m *Mover) catchUp(ctx context.Context) error {
	return m.cfg.ReadIndex(ctx, 0)
}

// writeRow records a move, and returns the condition that it has not been aborted.
func (m *Mover) writeRow(ctx context.Context, move *record.MoveRow) (record.MetaCond, error) {
	key := record.MovePrefix + move.ID
	value, err := json.Marshal(move)
	if err == nil {
		err = m.writeMeta(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
	}
	if err != nil {
		return record.MetaCond{}, fmt.Errorf("recording the move in the metadata group: %w", err)
	}
	row, exists := m.cfg.Meta.Get(key)
	if !exists {
		return record.MetaCond{}, errAborted
	}
	return record.MetaCond{Key: key, Version: row.Version}, nil
}

// commitMove proposes a change of the directory together with the end of the move whose row exists.
func (m *Mover) commitMove(
	ctx context.Context, exists record.MetaCond, conds []record.MetaCond, writes []record.MetaWrite,
) error {
	count, counted := moveCount(m.cfg.Meta)
	return m.writeMeta(ctx, append(conds, exists, counted), append(writes,
		record.MetaWrite{Key: exists.Key},
		record.MetaWrite{Key: record.MoveCountKey, Value: strconv.AppendUint(nil, count+1, 10)}))
}

// deleteRow aborts a move unless it has committed. IDs are never reused, so it needs no condition.
func (m *Mover) deleteRow(ctx context.Context, id string) error {
	return m.writeMeta(ctx, nil, []record.MetaWrite{{Key: record.MovePrefix + id}})
}

// commit has the group apply the commands that write adds to an envelope. After an error they may still be applied, but
// before those of any later call with the same lane.
func (m *Mover) commit(ctx context.Context, lane record.StreamID, write func(*plan.Planner)) error {
	op := &writeOp{write: write, done: make(chan struct{})}
	op.Lane = lane
	m.cfg.Leader.Yield(op)
	select {
	case <-op.done:
		return nil
	case <-m.ended:
		return m.errLeaderChanged()
	case <-ctx.Done():
		return fmt.Errorf("group %d commits too slowly: %w", m.cfg.Group, ctx.Err())
	}
}

// writeOp writes commands that depend on no planned state.
type writeOp struct {
	plan.OpBase
	write func(*plan.Planner)
	done  chan struct{}
}

// Plan implements plan.Op.
func (o *writeOp) Plan(p *plan.Planner) uint64 {
	o.write(p)
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *writeOp) Done(*plan.Planner) { close(o.done) }

// Fail implements plan.Op. Either the term ends, or the operation is late and Done still follows.
func (o *writeOp) Fail(bool) {}
