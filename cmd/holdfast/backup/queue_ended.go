package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// findEnded asks the cluster at --admin what has become of the backup's jobs. It calls keepAlive between its requests.
// Without --skip-ended, a failure is only a warning.
func (c *QueueCmd) findEnded(ctx context.Context, env *shell.Env, q *foundQueue, keepAlive func() error) error {
	var ended []jobclient.SavedJob
	report, asked := newProgress(env.Stderr, "Looking for ended jobs"), 0
	report.next, report.unit = time.Now().Add(time.Second), "jobs"
	defer report.endLine()
	for page := range slices.Chunk(q.jobs, jobclient.MaxSavedJobs) {
		report.update(uint64(asked), uint64(len(q.jobs)), int64(asked))
		asked += len(page)
		jobs := make([]jobclient.SavedJob, len(page))
		for i, job := range page {
			jobs[i] = jobclient.SavedJob{Seq: job.seq, Published: job.published}
		}
		found, err := postSavedJobs(ctx, &c.Client, "outcomes", q.pageOf(jobs))
		switch {
		case err != nil && (c.SkipEnded || ctx.Err() != nil):
			return fmt.Errorf("cannot find the jobs that have ended since the backup: %w", err)
		case err != nil:
			warn(env, "cannot find the jobs that have ended since the backup: %v", err)
			return nil
		}
		ended = append(ended, found...)
		if err := keepAlive(); err != nil {
			return err
		}
	}
	q.ended, q.Ended = nil, make(map[string][]uint64)
	for _, job := range ended {
		if job.Outcome != jobclient.OutcomeStored || c.Into != 0 { // a queue that is replaced has no jobs by then
			q.ended, q.Ended[job.Outcome] = append(q.ended, job), append(q.Ended[job.Outcome], job.Seq)
		}
	}
	return nil
}

// skipEnded keeps the jobs of findEnded from running in the restored queue, the newest first.
func skipEnded(ctx context.Context, env *shell.Env, target *operate.Flags, q *foundQueue) error {
	left := slices.Clone(q.ended)
	slices.Reverse(left)
	report := newProgress(env.Stderr, "Skipping ended jobs")
	report.next, report.unit = time.Now().Add(time.Second), "jobs"
	defer report.endLine()
	for len(left) > 0 {
		skipped := len(q.ended) - len(left)
		report.update(uint64(skipped), uint64(len(q.ended)), int64(skipped))
		count := 0
		for size := 0; count < min(len(left), jobclient.MaxSavedJobs) && size < stepBytes; count++ {
			size += len(left[count].Result)
		}
		if _, err := postSavedJobs(ctx, target, "skip", q.pageOf(left[:count])); err != nil {
			var sequences []uint64
			for _, job := range slices.Backward(left) {
				sequences = append(sequences, job.Seq)
			}
			return fmt.Errorf(`the queue was restored and is paused, but some ended jobs were not skipped: %w; before `+
				`you resume it, use "holdfast job finish" or "holdfast queue cancel" on these: %s`,
				err, formatRuns(sequences))
		}
		left = left[count:]
	}
	q.Skipped = true
	return nil
}

func (q *foundQueue) pageOf(jobs []jobclient.SavedJob) *jobclient.SavedJobs {
	return &jobclient.SavedJobs{Account: q.Account, Queue: q.Queue, LastSeq: q.lastSeq, Jobs: jobs}
}

// postSavedJobs repeats a request through a leader change, for up to --timeout.
func postSavedJobs(
	ctx context.Context, client *operate.Flags, route string, page *jobclient.SavedJobs,
) (jobs []jobclient.SavedJob, _ error) {
	body, err := json.Marshal(page)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, client.Timeout)
	defer cancel()
	for {
		resp, err := client.SendBody(ctx, http.MethodPost, client.Admin, "/restore-queue/"+route, bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		switch resp.StatusCode {
		case http.StatusOK:
			err = json.NewDecoder(resp.Body).Decode(&jobs)
		default:
			err = operate.ReplyError(resp)
		}
		_ = resp.Body.Close() // read only
		if resp.StatusCode != http.StatusServiceUnavailable {
			return jobs, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(repeatAfter):
		}
	}
}

// printEnded prints every sequence, because the history that had them may be gone now.
func (c *QueueCmd) printEnded(env *shell.Env, q *foundQueue) {
	if len(q.ended) == 0 {
		return
	}
	switch {
	case q.Skipped:
		env.Line("These jobs were skipped, so they will not run again:")
	case c.SkipEnded:
		env.Line("These jobs would be skipped:")
	case c.DryRun:
		env.Line("These jobs would run again, unless you add --skip-ended:")
	default:
		env.Line("These jobs will run again, because --skip-ended was not given:")
	}
	for _, kind := range []struct{ outcome, label string }{
		{string(jsapi.JobDone), "Done since"},
		{string(jsapi.JobDead), "Dead since"},
		{jobclient.OutcomeHandled, "Failure task ran"},
		{jobclient.OutcomeStored, "Still in the queue"},
	} {
		if sequences := q.Ended[kind.outcome]; len(sequences) > 0 {
			env.Line("  %-18s  %d (%s)", kind.label, len(sequences), formatRuns(sequences))
		}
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
