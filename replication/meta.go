package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Kinds of transport calls.
const (
	// kindWrite carries a write of group 0 to its leader.
	kindWrite = 1
	// kindApplied asks the leader of a group how far it has applied.
	kindApplied = 2
	// kindMayReplace asks the leader of a group to confirm that a majority is healthy without the caller's node. If the
	// payload names a replica, the leader also confirms that it is not in the group.
	kindMayReplace = 3
	// kindNewReplica tells the metadata leader that the caller has a new replica.
	kindNewReplica = 4
	// kindCurrentReplica asks the metadata leader which replica of the caller's node should be in a group.
	kindCurrentReplica = 5
	// kindRemoved asks the leader of a group to confirm that the caller's removal from it is committed.
	kindRemoved = 6
	// FirstFreeKind is the first kind that other parts of the node may use.
	FirstFreeKind = 16
)

const (
	// MaxMetaWrite bounds the serialized form of one write of group 0, in bytes.
	MaxMetaWrite = 1 << 20
	// writeTimeout is how long one attempt at a write waits for its result.
	writeTimeout = 5 * time.Second
	// writePause is the first pause between two tries; it doubles up to writePauseMax.
	writePause    = 20 * time.Millisecond
	writePauseMax = 500 * time.Millisecond
)

// Meta reads and writes the rows of the metadata group, which every node holds in full. Reads use this node's replica,
// and may lag behind the leader's. It is safe for concurrent use.
type Meta struct {
	host  *Host
	group atomic.Pointer[Group]
	quit  chan struct{}
}

func newMeta(h *Host) *Meta { return &Meta{host: h, quit: make(chan struct{})} }

func (m *Meta) registerHandlers() {
	m.host.transport.Handle(kindWrite, m.serveWrite)
	m.host.transport.Handle(kindApplied, m.host.serveApplied)
	m.host.transport.Handle(kindMayReplace, m.host.serveMayReplace)
	m.host.transport.Handle(kindNewReplica, m.host.serveNewReplica)
	m.host.transport.Handle(kindCurrentReplica, m.host.serveCurrentReplica)
	m.host.transport.Handle(kindRemoved, m.host.serveRemoved)
}

func (m *Meta) close() { close(m.quit) }

// Get returns a row; Version 0 = there is none.
func (m *Meta) Get(key string) (record.MetaRow, error) { return m.group.Load().Reader().Meta(key) }

// Scan calls f for the rows whose keys start with prefix, in key order, until it returns false.
func (m *Meta) Scan(prefix string, f func(record.MetaRow) bool) error {
	return m.group.Load().Reader().ScanMeta(prefix, f)
}

// Watch returns a channel that receives after rows have changed on this replica, and after other changes of the group's
// Status. Several changes may arrive as one. stop ends the watch.
func (m *Meta) Watch() (changes <-chan struct{}, stop func()) { return m.group.Load().Watch() }

// Write changes rows atomically, if every row that conds names has the version given there. It may be called on any
// node, and retries until ctx ends while there is no leader.
//
// If it returns nil, the rows are written, and this replica has them unless ctx ended or the replica was closed first.
// If the error wraps record.ErrConflict, they are not written. After any other error the outcome is unknown.
//
// A write without a condition on the rows that it puts may be applied twice: if one attempt had an unknown outcome, the
// next can overwrite another node's later write.
func (m *Meta) Write(ctx context.Context, conds []record.MetaCond, writes []record.MetaWrite) error {
	entry, err := command.AppendMetaBatch(nil, &command.MetaBatch{
		Proposal: m.host.ids.next(), Conditions: conds, Writes: writes,
	})
	if err != nil {
		return err
	}
	if len(entry) > MaxMetaWrite {
		return fmt.Errorf("%w: write of %d bytes, at most %d", record.ErrFormat, len(entry), MaxMetaWrite)
	}
	// All attempts carry the same proposal ID, by which the state machine recognizes a write that it has applied.
	hint, followedHint := "", false
	pause := writePause
	for {
		r, err := m.sendWrite(ctx, hint, entry)
		if err == nil && r.result != resultRetry {
			return m.finishWrite(ctx, r)
		}
		if err == nil {
			err = errors.New(r.text)
		}
		// A hint is followed once: two nodes may each take the other for the leader.
		if !followedHint && r.hint != "" {
			hint, followedHint = r.hint, true
			continue
		}
		hint, followedHint = "", false
		if err := m.waitBeforeRetry(ctx, pause, err); err != nil {
			return err
		}
		pause = min(2*pause, writePauseMax)
	}
}

func (m *Meta) waitBeforeRetry(ctx context.Context, d time.Duration, why error) error {
	select {
	case <-time.After(d):
		return nil
	case <-m.quit:
		return fmt.Errorf("%w: %w: %w", record.ErrUnknownOutcome, record.ErrClosed, why)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w: %w", record.ErrUnknownOutcome, ctx.Err(), why)
	}
}

// sendWrite sends the write to node or, if that is empty, to the leader that this replica knows.
func (m *Meta) sendWrite(ctx context.Context, node string, entry []byte) (writeReply, error) {
	if node == "" {
		node = m.group.Load().Status().Leader
	}
	if node == "" {
		return writeReply{}, fmt.Errorf("%w: the metadata group has no leader", record.ErrNotLeader)
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	b, err := m.host.transport.Call(ctx, node, Metadata, kindWrite, entry)
	if err != nil {
		return writeReply{}, err
	}
	return parseWriteReply(b)
}

// finishWrite waits until this replica has applied the entries that the leader's result depends on, and returns that
// result.
func (m *Meta) finishWrite(ctx context.Context, r writeReply) error {
	err := m.group.Load().WaitApplied(ctx, r.applied)
	switch {
	case r.result == resultConflict:
		return fmt.Errorf("%w: %s", record.ErrConflict, r.text)
	case r.result == resultMalformed:
		return fmt.Errorf("%w: %s", record.ErrFormat, r.text)
	case err != nil && ctx.Err() == nil && !errors.Is(err, record.ErrClosed): // otherwise the rows are still written
		return err
	default:
		return nil
	}
}

// serveWrite proposes a write that another node sent here.
func (m *Meta) serveWrite(ctx context.Context, _ string, _ uint32, entry []byte) ([]byte, error) {
	g := m.group.Load()
	batch, err := command.ParseMetaBatch(entry)
	if err != nil {
		r := writeReply{result: resultMalformed, text: err.Error()}
		return r.encode(), nil //nolint:nilerr // the reply carries the error
	}
	t := g.Term()
	if t == nil {
		r := writeReply{result: resultRetry, hint: g.Status().Leader, text: errTermOver.Error()}
		return r.encode(), nil
	}
	done := make(chan error, 1)
	t.Propose(&record.Proposal{ID: batch.Proposal, Entry: entry, Done: func(err error) { done <- err }})
	select {
	case err = <-done:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", record.ErrUnknownOutcome, ctx.Err())
	}
	r := writeReply{applied: g.replica.Load().applied().Index}
	switch {
	case err == nil:
		r.result = resultWritten
	case errors.Is(err, record.ErrConflict):
		r.result, r.text = resultConflict, err.Error()
	default:
		r.result, r.text = resultRetry, err.Error()
		r.hint = g.Status().Leader
	}
	return r.encode(), nil
}

// raftAddress looks a node's transport address up in its row. It never blocks on the network.
func (m *Meta) raftAddress(node string) (string, bool) {
	if m.group.Load() == nil {
		return "", false
	}
	row, _, err := Row[NodeRow](m, NodeKey(node))
	return row.Raft, err == nil && row.Raft != ""
}

// writeResult is the leader's result of a write.
type writeResult uint8

const (
	resultWritten   writeResult = 0
	resultConflict  writeResult = 1
	resultMalformed writeResult = 2
	resultRetry     writeResult = 3
)

// writeReply is the reply to kindWrite. Its encoding is: result u8, applied u64, hint length u8, hint, text.
type writeReply struct {
	result  writeResult
	applied uint64 // the result depends on the entries up to this index
	hint    string // node ID of the probable leader
	text    string
}

func (r writeReply) encode() []byte {
	b := binary.BigEndian.AppendUint64([]byte{byte(r.result)}, r.applied)
	b = append(b, byte(len(r.hint))) // a node id has at most 127 bytes
	return append(append(b, r.hint...), r.text...)
}

func parseWriteReply(b []byte) (writeReply, error) {
	const fixed = 1 + 8 + 1
	if len(b) < fixed || len(b) < fixed+int(b[9]) || writeResult(b[0]) > resultRetry {
		return writeReply{}, fmt.Errorf("%w: reply of %d bytes to a write", record.ErrFormat, len(b))
	}
	n := fixed + int(b[9])
	return writeReply{
		result:  writeResult(b[0]),
		applied: binary.BigEndian.Uint64(b[1:]),
		hint:    string(b[fixed:n]),
		text:    string(b[n:]),
	}, nil
}

// LeaderApplied asks the leader of a group, under its lease, for its applied index. A replica that has applied that
// much has everything that was acknowledged before the call. Errors wrap record.ErrNotLeader or record.ErrNotFound, or
// are those of transport.Call.
func (h *Host) LeaderApplied(ctx context.Context, group uint32) (uint64, error) {
	var leader string
	if g := h.Group(group); g != nil {
		leader, _ = g.Leader()
	} else {
		leader = h.recordedLeader(group)
		if leader == "" {
			return 0, fmt.Errorf("%w: group %d", record.ErrNotFound, group)
		}
	}
	if leader == "" {
		return 0, fmt.Errorf("%w: group %d has no leader", record.ErrNotLeader, group)
	}
	b, err := h.transport.Call(ctx, leader, group, kindApplied, nil)
	if _, ok := errors.AsType[*transport.RemoteError](err); ok {
		return 0, fmt.Errorf("%w: %w", record.ErrNotLeader, err)
	}
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: applied index of %d bytes", record.ErrFormat, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// recordedLeader returns the node that last recorded itself as a group's leader, or "".
func (h *Host) recordedLeader(group uint32) string {
	if h.meta.group.Load() == nil {
		return "" // being opened
	}
	row, _, _ := Row[GroupRow](h.meta, GroupKey(group)) // an unreadable row names no leader
	return row.Leader
}

func (h *Host) serveApplied(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	g := h.Group(group)
	if g == nil {
		return nil, fmt.Errorf("%w: group %d", record.ErrNotFound, group)
	}
	t := g.Term()
	if t == nil {
		return nil, errTermOver
	}
	index := g.replica.Load().applied().Index
	if err := t.Check(); err != nil {
		return nil, err
	}
	return binary.BigEndian.AppendUint64(nil, index), nil
}
