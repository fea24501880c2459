package jobclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// entry is a line of a journal, in the format of the client libraries.
type entry struct {
	Kind, Name, State    string
	Signal, Topic, Batch string
	Ask, Error           string
	Names                []string
	Tries, Count, Failed int
	Took, MS, Until      int64

	index int
	time  time.Time
	value string
}

// parseEntry decodes a line. The server accepts any text, so a line in another format becomes the value of an entry.
func parseEntry(index int, line string) *entry {
	stamp, text, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
	head, value, _ := strings.Cut(text, "\t")
	e := &entry{value: value}
	if json.Unmarshal([]byte(head), e) != nil || e.Kind == "" {
		e = &entry{Kind: "entry", value: text}
	}
	ms, _ := strconv.ParseInt(stamp, 10, 64) // the server wrote it
	e.index, e.time = index, time.UnixMilli(ms).UTC()
	return e
}

// isCall reports whether the entry is a state of a step, wait or map, and not a note about the job.
func (e *entry) isCall() bool {
	return slices.Contains([]string{"step", "sleep", "signal", "receive", "any", "ask", "map"}, e.Kind)
}

// scanJournal calls visit for each entry from an index, or from the first that is kept, until visit returns false.
// It returns the last reply.
func (c Client) scanJournal(
	ctx context.Context, queue string, seq uint64, from int, visit func(*entry) bool,
) (*jsapi.JobInfo, error) {
	for {
		request := jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: seq}, JournalFrom: &from}
		job, err := c.RequestJob(ctx, jsapi.VerbJobInfo, queue, request)
		if err != nil {
			return nil, fmt.Errorf("reading the journal of job %d: %w", seq, err)
		}
		if job.Journal == nil {
			return job, nil
		}
		index := max(from, job.Journal.Omitted)
		for line := range strings.Lines(job.Journal.Lines) {
			if !visit(parseEntry(index, line)) {
				return job, nil
			}
			index++
		}
		if job.Journal.Next <= from {
			return job, nil
		}
		from = job.Journal.Next
	}
}

// FindDeadWorkflow returns a job without a record that has a dead letter, and a journal or output, or else nil. The server
// looks for such a job only in a request for its journal, which a release without journals rejects.
func (c Client) FindDeadWorkflow(ctx context.Context, queue string, seq uint64) (*jsapi.JobInfo, error) {
	job, err := c.scanJournal(ctx, queue, seq, 0, func(*entry) bool { return false })
	switch {
	case jsapi.IsCode(err, jsapi.CodeNoMessageFound):
		return nil, nil
	case err == nil && job.Journal == nil && job.HasOutput:
		return job, nil
	case err != nil || job.Journal == nil:
		return nil, err
	}
	job.Journal.Lines, job.Journal.Next = "", 0
	return job, nil
}

// ErrNoStep means that a job cannot forget a step, because its journal has none of that name.
var ErrNoStep = errors.New("has no step")

// CheckSteps returns ErrNoStep unless a workflow has saved all these steps. The server cannot check that, since it does not
// parse entries.
func (c Client) CheckSteps(ctx context.Context, queue string, seq uint64, names ...string) error {
	const maxListed = 10
	var newest []string
	saved := make(map[string]bool)
	job, err := c.scanJournal(ctx, queue, seq, 0, func(e *entry) bool {
		if e.isCall() && !saved[e.Name] {
			saved[e.Name], newest = true, append(newest[max(0, len(newest)-maxListed+1):], e.Name)
		}
		return true
	})
	switch {
	case jsapi.IsCode(err, jsapi.CodeNoMessageFound):
		return fmt.Errorf("job %d %w to forget: it has left the queue, and no journal of it was found", seq, ErrNoStep)
	case err != nil:
		return err
	case job.Journal == nil:
		return fmt.Errorf("job %d %w to forget: it is not a workflow, or has saved nothing", seq, ErrNoStep)
	}
	for _, step := range DecodeSteps(job) { // from its time as a task
		saved[step.Name] = true
	}
	for _, name := range names {
		if !saved[name] {
			return fmt.Errorf("job %d %w %q; its newest steps are %.80q", seq, ErrNoStep, name, newest)
		}
	}
	return nil
}
