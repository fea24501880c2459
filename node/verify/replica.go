package verify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxJobs bounds the verifications in which a node takes part at once. They share the rate and the time.
	maxJobs = 8
	// jobExpiry is how long a replica continues without a poll.
	jobExpiry = time.Minute
	// After each step of stepBytes, a replica pauses for at least pauseFactor times as long as the step took.
	stepBytes   = 128 << 10
	pauseFactor = 9
	// maxSleep bounds how long the close of a replica waits for its hasher.
	maxSleep = 50 * time.Millisecond
)

var (
	errLowDisk = errors.New("its disk space is low, and a verification keeps deleted rows on disk")
	errNoJob   = errors.New("it has restarted, or has lost contact for too long")
)

// The steps of a verification.
const (
	opPrepare = "prepare" // the reply is the replica's server ID
	opMark    = "mark"    // the reply is the group's members, in JSON
	opPoll    = "poll"    // the reply is a pollReply
	opCancel  = "cancel"
)

// request is the payload of cluster.CallVerify, in JSON.
type request struct {
	Op   string            `json:"op"`
	ID   record.ProposalID `json:"id"`
	Rate int64             `json:"rate,omitempty"` // bytes per second
}

// pollReply is a storage.HashProgress in JSON. It is zero until the replica has applied the entry.
type pollReply struct {
	Index   uint64 `json:"index"`
	Rows    uint64 `json:"rows"`
	Sum     uint64 `json:"sum"`
	Percent int    `json:"percent"`
}

// replicas serves the calls of coordinators for the replicas on this node.
type replicas struct {
	host       *replication.Host
	diskStatus func() disk.Status
	tasks      *task.Group
	hashing    atomic.Int64 // the number of jobs that are reading rows

	mu   sync.Mutex
	jobs map[record.ProposalID]*job // guarded by mu
}

// A job is the part of one replica in one verification.
type job struct {
	cancel context.CancelFunc
	expiry *time.Timer

	progress storage.HashProgress // guarded by replicas.mu
	err      error                // guarded by replicas.mu
}

func (r *replicas) onCall(ctx context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}
	g := r.host.Group(group)
	switch {
	case req.Op == opPoll:
		return r.poll(req.ID)
	case req.Op == opCancel:
		r.forget(req.ID)
		return nil, nil
	case g == nil:
		return nil, errors.New("it has no replica of the group")
	case req.Op == opMark:
		return mark(ctx, g, req.ID)
	case req.Op == opPrepare && req.Rate >= MinRate:
		return []byte(g.Server()), r.prepare(g, req) //nolint:contextcheck // the job outlives the call
	}
	return nil, fmt.Errorf("%w: the request %q", record.ErrFormat, payload)
}

// mark commits the entry at which the prepared replicas take their snapshots.
func mark(ctx context.Context, g *replication.Group, id record.ProposalID) ([]byte, error) {
	term := g.Term()
	if term == nil {
		return nil, record.ErrNotLeader
	}
	entry, err := command.AppendMetaBatch(nil, &command.MetaBatch{Proposal: id})
	if err != nil {
		return nil, err
	}
	done := make(chan error, 1)
	term.Propose(&record.Proposal{ID: id, Entry: entry, Done: func(err error) { done <- err }})
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(g.Status().Members)
}

// prepare starts a job, which lasts until it is cancelled or expires.
func (r *replicas) prepare(g *replication.Group, req request) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.tasks.Context().Err() != nil:
		return errors.New("it is stopping")
	case r.isLowOnDisk():
		return errLowDisk
	case len(r.jobs) >= maxJobs || r.jobs[req.ID] != nil:
		return fmt.Errorf("it takes part in %d other verifications", len(r.jobs))
	}
	taken := make(chan snapshot, 1)
	stopObserving, err := g.Observe(req.ID, func(s *storage.Store) {
		hasher, err := s.NewHasher()
		taken <- snapshot{hasher, err}
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.tasks.Context())
	j := &job{cancel: cancel, expiry: time.AfterFunc(jobExpiry, func() { r.forget(req.ID) })}
	r.jobs[req.ID] = j
	r.tasks.Go(func(context.Context) {
		defer j.expiry.Stop()
		r.runJob(ctx, j, awaitSnapshot(ctx, taken, stopObserving), req.Rate)
		<-ctx.Done()
	})
	return nil
}

// snapshot is the result of storage.Store.NewHasher.
type snapshot struct {
	hasher *storage.Hasher
	err    error
}

// awaitSnapshot also returns a snapshot that was taken just as ctx ended, because its hasher must be closed.
func awaitSnapshot(ctx context.Context, taken <-chan snapshot, stopObserving func()) snapshot {
	select {
	case s := <-taken:
		return s
	case <-ctx.Done():
	}
	stopObserving()
	if len(taken) > 0 {
		return <-taken
	}
	return snapshot{err: ctx.Err()}
}

func (r *replicas) runJob(ctx context.Context, j *job, s snapshot, rate int64) {
	err := s.err
	if err == nil {
		err = errors.Join(r.hashRows(ctx, j, s.hasher, rate), s.hasher.Close())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	j.err = err
}

// hashRows reads all rows in short steps, so that the commits hardly wait for a core or for the disk.
func (r *replicas) hashRows(ctx context.Context, j *job, hasher *storage.Hasher, rate int64) error {
	r.hashing.Add(1)
	defer r.hashing.Add(-1)
	var resumeAt time.Time
	for ctx.Err() == nil {
		if r.isLowOnDisk() {
			return errLowDisk
		}
		began, limit := time.Now(), stepBytes
		if began.Before(resumeAt) {
			limit = 0 // only to notice that the replica is closing
		}
		read, err := hasher.Next(limit)
		r.mu.Lock()
		j.progress = hasher.Progress()
		r.mu.Unlock()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("it cannot read its rows: %w", err)
		case read > 0:
			period := max((1+pauseFactor)*time.Since(began), time.Duration(read)*time.Second/time.Duration(rate))
			resumeAt = began.Add(period * time.Duration(r.hashing.Load()))
		}
		<-time.After(min(time.Until(resumeAt), maxSleep))
	}
	return ctx.Err()
}

// isLowOnDisk is true well before the node rejects publishes, so that a verification does not cause that.
func (r *replicas) isLowOnDisk() bool {
	s := r.diskStatus()
	return s.Refusing || (s.Free >= 0 && s.Free < 2*s.MinFree)
}

func (r *replicas) poll(id record.ProposalID) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j := r.jobs[id]
	switch {
	case j == nil:
		return nil, errNoJob
	case j.err != nil:
		return nil, j.err
	}
	j.expiry.Reset(jobExpiry)
	return json.Marshal(pollReply(j.progress))
}

func (r *replicas) forget(id record.ProposalID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if j := r.jobs[id]; j != nil {
		j.cancel()
		delete(r.jobs, id)
	}
}
