package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/admin"
)

// readErasures adds the erasures that the cluster knows for the queue. It repeats its request through a leader change, for
// up to --timeout.
func (c *QueueCmd) readErasures(ctx context.Context, q *foundQueue) error {
	ctx, cancel := context.WithTimeout(ctx, c.Client.Timeout)
	defer cancel()
	for {
		erasures, err := c.requestErasures(ctx, q)
		if err == nil {
			q.erasures.AddRow(erasures)
			return nil
		}
		if !errors.As(err, new(temporaryError)) || !transport.Sleep(ctx, repeatAfter) {
			return fmt.Errorf("cannot find what was erased since the backup: %w", err)
		}
	}
}

func (c *QueueCmd) requestErasures(ctx context.Context, q *foundQueue) ([]byte, error) {
	body, err := json.Marshal(admin.QueueErasures{Account: q.Account, Queue: q.Queue})
	if err != nil {
		return nil, err
	}
	//nolint:bodyclose // readRestoreReply closes it
	resp, err := c.Client.SendBody(ctx, http.MethodPost, c.Client.Admin, "/restore-queue/erasures", bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	var reply admin.QueueErasures
	err = readRestoreReply(resp, &reply)
	return reply.Erasures, err
}

// findErased lists the jobs and schedules of the backup that were erased.
func (q *foundQueue) findErased() {
	marks := q.erasures.After(q.undoneUpTo)
	for i := range q.jobs {
		job := &q.jobs[i]
		info := &jsapi.JobInfo{Seq: job.seq, Published: time.Unix(0, job.published), Tenant: job.tenant, ID: job.id}
		if marks.Covers(q.lineage, info) {
			q.Erased = append(q.Erased, job.seq)
		}
	}
}

func (c *QueueCmd) printErased(env *shell.Env, q *foundQueue) {
	isUncounted := c.DryRun && len(q.erasures.After(max(q.undoneUpTo, q.Created.UnixNano()))) > 0
	switch omitted := q.Omitted; {
	case len(q.Erased) == 0 && omitted == (restored.Omitted{}) && !isUncounted:
		return
	case c.IncludeErased:
		env.Line("These erased jobs come back, because of --include-erased:")
	default:
		env.Line("This data was erased and is omitted, unless you add --include-erased:")
	}
	if len(q.Erased) > 0 {
		env.Line("  Jobs and schedules  %d (%s)", len(q.Erased), formatRuns(q.Erased))
	}
	if isUncounted {
		env.Line("  Any erased dead letters, history records and settings, which only the restore counts")
	}
	if omitted := q.Omitted; omitted != (restored.Omitted{}) {
		env.Line("  Dead letters        %d\n  History records     %d\n  Tenants' settings   %d",
			omitted.DeadLetters, omitted.Records, omitted.Settings)
	}
}

// formatRuns prints ascending sequences as in "1-10, 14".
func formatRuns(sequences []uint64) string {
	var runs []string
	for len(sequences) > 0 {
		length := 1
		for length < len(sequences) && sequences[length] == sequences[0]+uint64(length) {
			length++
		}
		run := fmt.Sprint(sequences[0])
		if length > 1 {
			run += fmt.Sprint("-", sequences[length-1])
		}
		runs, sequences = append(runs, run), sequences[length:]
	}
	return strings.Join(runs, ", ")
}
