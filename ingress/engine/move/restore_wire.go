package move

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// RestoreStep is a request of the restore of a queue. The first has only Queue. The others name the Attempt that it began.
type RestoreStep struct {
	Queue   *SavedQueue
	Attempt Attempt
	// Number counts the accepted steps of the attempt, from 1, so that no page is missed.
	Number uint64
	// Rows are encoded record.RowChanges with the keys of the backup, without the descriptions and states of streams.
	Rows []byte
	// Commit or Abort ends the attempt.
	Commit, Abort bool
	// Await, with Queue, follows the commit. It is done once the restored queue has caught up.
	Await bool
}

// Attempt identifies one try to restore a queue.
type Attempt struct {
	Move  string
	Group uint32
	// Queue is the ID that the queue has if this attempt commits.
	Queue record.StreamID
}

// SavedQueue is a queue in a backup, and the options of its restore.
type SavedQueue struct {
	restored.Options

	Account, Name string
	// Streams has the queue last, after its dead-letter and history streams.
	Streams []SavedStream
	// Jobs counts the jobs and schedules of the queue.
	Jobs uint64
	// Cluster, Created, FeatureLevel and RowFormat are those of the backup.
	Cluster                 string
	Created                 time.Time
	FeatureLevel, RowFormat int
	// Time and Offset are the cluster time of the queue's group, and how far that was ahead of wall time.
	Time, Offset int64

	// Erasures are the encoded erasure.Marks that the backup and its cluster have for the queue.
	Erasures []byte

	KeepSequences, ReplaceEmpty bool
	// Earlier has Attempt.Queue of the caller's earlier attempts, whose replies may have been lost.
	Earlier []record.StreamID
}

// SavedStream has the rows of a stream that a restore reads or changes.
type SavedStream struct {
	ID                 record.StreamID
	Name               string
	Description, State record.RowChange
	// Consumers are the descriptions of the consumers to pause.
	Consumers []record.RowChange
}

// RestoreReply is the result of a RestoreStep. If the step returns an error instead, a new attempt may succeed.
type RestoreReply struct {
	// Attempt is set in the reply to the first step.
	Attempt Attempt `json:"attempt"`
	// Done is set once the queue is restored.
	Done bool `json:"done"`
	// Repeated is set with Done if an earlier command has restored the queue from the same backup.
	Repeated bool `json:"repeated"`
	// Omitted is set with Done in the reply to Await.
	Omitted restored.Omitted `json:"omitted"`
	// Unfinished is set if the step has advanced, and must be repeated.
	Unfinished bool `json:"unfinished"`
	// Wait is why the step has changed nothing. The caller may repeat it.
	Wait string `json:"wait"`
	// Rejected is why the queue cannot be restored. The attempt has ended.
	Rejected string `json:"rejected"`
}

// These errors become the fields of a RestoreReply.
type (
	waitError     string
	rejectedError string
)

var (
	errRestored = errors.New("the queue is restored")
	errRepeated = fmt.Errorf("%w already", errRestored)
)

const errUnfinished waitError = "the step is unfinished"

func (e waitError) Error() string     { return string(e) }
func (e rejectedError) Error() string { return string(e) }

func rejectf(format string, args ...any) error { return rejectedError(fmt.Sprintf(format, args...)) }

func isWait(err error) bool { return errors.As(err, new(waitError)) }

// CallRestore sends a step to the leader of the group in its Attempt.
func CallRestore(ctx context.Context, cfg *ports.Config, s *RestoreStep) (reply RestoreReply, err error) {
	ctx, cancel := context.WithTimeout(ctx, silentFor)
	defer cancel()
	encoded, err := cfg.CallMover(ctx, s.Attempt.Group, encode(&step{Kind: stepRestore, Restore: *s}))
	if err == nil {
		err = decode(encoded, &reply)
	}
	return reply, err
}

// serveRestore is the other end of CallRestore.
func (m *Mover) serveRestore(ctx context.Context, s *RestoreStep) ([]byte, error) {
	var reply RestoreReply
	var err error
	switch {
	case s.Queue == nil:
		err = m.continueRestore(s)
	case s.Await:
		reply.Omitted, err = m.awaitCatchUp(ctx, s.Queue)
	default:
		reply.Attempt, err = m.beginRestore(ctx, s.Queue)
	}
	switch {
	case errors.Is(err, errRestored):
		reply.Done, reply.Repeated = true, errors.Is(err, errRepeated)
	case errors.Is(err, errUnfinished):
		reply.Unfinished = true
	case isWait(err):
		reply.Wait = err.Error()
	case errors.As(err, new(rejectedError)), errors.Is(err, record.ErrFormat):
		reply.Rejected = err.Error()
	case err != nil:
		return nil, err
	}
	return encode(&reply), nil
}
