package backup

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// stepBytes is the size at which rows are sent. It is below the limit that proxies commonly have for a request.
	stepBytes = 512 << 10
	// stepEvery keeps an attempt alive while the rows of other streams are skipped.
	stepEvery = 2 * time.Second
	// repeatAfter is the pause before a step or an attempt is repeated.
	repeatAfter = 100 * time.Millisecond
	// maxAttempts is how often the copy may begin.
	maxAttempts = 5
	// abortTimeout bounds the request that ends an attempt. Without that request, the leader ends it a little later.
	abortTimeout = 3 * time.Second
)

// waitingText announces a wait, with its limit and its reason.
const waitingText = "Waiting up to %v (--timeout): %s"

// temporaryError is a failure after which a new attempt may succeed.
type temporaryError struct{ error }

// queueUpload sends the rows of one queue to a node.
type queueUpload struct {
	env    *shell.Env
	client *operate.Flags
	queue  *move.SavedQueue
	backup func() *io.SectionReader

	last      move.RestoreStep // has the current attempt, and the number of its latest step
	accepted  time.Time        // when the cluster last accepted a step
	uncertain bool             // a commit has had no reply
	repeated  bool             // an earlier command has restored the queue
	reported  []string
}

// run makes attempts until one succeeds, or until there has been no progress for --timeout.
func (u *queueUpload) run(ctx context.Context) error {
	u.accepted = time.Now()
	for {
		err := u.attempt(ctx)
		if err == nil {
			return nil
		}
		mayRepeat := errors.As(err, new(temporaryError)) && len(u.queue.Earlier) < maxAttempts
		if mayRepeat && u.pause(ctx, "Starting again: "+err.Error()) {
			continue
		}
		if ctx.Err() != nil {
			err = shell.ErrInterrupted
		}
		if u.uncertain {
			return fmt.Errorf(`the queue was restored whole or not at all; "holdfast queue info" shows which: %w`, err)
		}
		return fmt.Errorf("nothing was restored: %w", archiveError(err))
	}
}

// pause prints a reason once, and waits a moment. It returns false if the command must give up instead.
func (u *queueUpload) pause(ctx context.Context, reason string) bool {
	if ctx.Err() != nil || time.Since(u.accepted) > u.client.Timeout {
		return false
	}
	if !slices.Contains(u.reported, reason) {
		u.reported = append(u.reported, reason)
		_, _ = fmt.Fprintln(u.env.Stderr, reason) // the reader may be gone
	}
	return transport.Sleep(ctx, repeatAfter)
}

func (u *queueUpload) attempt(ctx context.Context) error {
	reply, err := u.send(ctx, &move.RestoreStep{Queue: u.queue})
	if err != nil || reply.Done {
		u.repeated = reply.Repeated
		return err
	}
	u.last = move.RestoreStep{Attempt: reply.Attempt}
	u.queue.Earlier = append(u.queue.Earlier, reply.Attempt.Queue)
	err = readWithProgress(ctx, newProgress(u.env.Stderr, "Restoring"), u.backup(), func(backup io.Reader) error {
		return u.sendRows(ctx, backup)
	})
	if err == nil {
		err = u.sendNext(ctx, &move.RestoreStep{Commit: true})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_, _ = u.post(ctx, &move.RestoreStep{Attempt: reply.Attempt, Abort: true}) // see abortTimeout
	}
	return err
}

// sendRows sends every row of the queue's streams, whatever it means, except those that the first step had.
func (u *queueUpload) sendRows(ctx context.Context, backup io.Reader) error {
	var rows []byte
	flush := func() error {
		step := &move.RestoreStep{Rows: rows}
		rows = nil
		return u.sendNext(ctx, step)
	}
	r, err := archive.NewReader(&meteredReader{r: backup, check: func() error {
		if time.Since(u.accepted) < stepEvery {
			return nil
		}
		return flush()
	}})
	if err != nil {
		return err
	}
	if !r.Manifest.Created.Equal(u.queue.Created) {
		return errors.New("the file has been overwritten since it was verified")
	}
	if err := r.ReadGroup(func(_, _ []byte) error { return nil }); err != nil { // the metadata group
		return err
	}
	wanted := make(map[record.StreamID]bool)
	for _, s := range u.queue.Streams {
		wanted[s.ID] = true
	}
	err = r.ReadAll(func(key, value []byte) error {
		id, kind := storage.ClassifyRow(key)
		if wanted[id] && kind != storage.RowStreamDescription && kind != storage.RowStreamState {
			rows = record.AppendRowChange(rows, record.RowChange{Op: record.RowPut, Key: key, Value: value})
		}
		if len(rows) < stepBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// awaitCatchUp returns once the restored queue serves requests. The cluster gets there without the command.
func (u *queueUpload) awaitCatchUp(ctx context.Context) (restored.Omitted, error) {
	queue := *u.queue
	queue.Erasures = nil
	for {
		reply, err := u.send(ctx, &move.RestoreStep{Queue: &queue, Await: true})
		if err == nil {
			return reply.Omitted, nil
		}
		if !errors.As(err, new(temporaryError)) || !u.pause(ctx, "Asking again: "+err.Error()) {
			return reply.Omitted, fmt.Errorf("the queue is restored and paused, but does not serve requests yet: %w; "+
				"repeat the command to wait for that", err)
		}
	}
}

func (u *queueUpload) sendNext(ctx context.Context, step *move.RestoreStep) error {
	u.last.Number++
	step.Attempt, step.Number = u.last.Attempt, u.last.Number
	_, err := u.send(ctx, step)
	return err
}

// send repeats a step for as long as the cluster asks to wait.
func (u *queueUpload) send(ctx context.Context, step *move.RestoreStep) (move.RestoreReply, error) {
	for {
		reply, err := u.post(ctx, step)
		switch {
		case err != nil:
			u.uncertain = u.uncertain || step.Commit
			return reply, err
		case reply.Rejected != "":
			return reply, errors.New(reply.Rejected)
		case reply.Unfinished:
			u.accepted = time.Now()
		case reply.Wait == "":
			u.accepted = time.Now()
			return reply, nil
		case !u.pause(ctx, fmt.Sprintf(waitingText, u.client.Timeout, reply.Wait)):
			return reply, errors.New(reply.Wait)
		}
	}
}

func (u *queueUpload) post(ctx context.Context, step *move.RestoreStep) (reply move.RestoreReply, err error) {
	var body bytes.Buffer
	if err := gob.NewEncoder(&body).Encode(step); err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(ctx, u.client.Timeout)
	defer cancel()
	//nolint:bodyclose // readRestoreReply closes it
	resp, err := u.client.SendBody(ctx, http.MethodPost, u.client.Admin, "/restore-queue", &body)
	switch {
	case err != nil && len(u.queue.Earlier) > 0: // the node has replied before, and may be restarting
		return reply, temporaryError{fmt.Errorf("%w; if that node stays down, use another one", err)}
	case err != nil:
		return reply, err
	}
	err = readRestoreReply(resp, &reply)
	return reply, err
}

// readRestoreReply decodes and closes the reply to a request of a restore.
func readRestoreReply(resp *http.Response, reply any) error {
	defer func() { _ = resp.Body.Close() }() // read only
	switch resp.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(resp.Body).Decode(reply)
	case http.StatusNotFound, http.StatusMethodNotAllowed:
		return fmt.Errorf("%s cannot restore a queue; check --admin, and use the command of that node's release",
			resp.Request.URL.Host)
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return temporaryError{operate.ReplyError(resp)}
	}
	return operate.ReplyError(resp)
}
