package failure

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/options"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// hdrWanted is set by a publisher to request a failure job, even if no worker has declared a failure task yet.
	hdrWanted = "X-Holdfast-Failure-Task"
	// hdrOf marks a stored failure job, so that other jobs need no lookup. A publisher could set it too, so only a
	// Record proves that a job is a failure job.
	hdrOf = "X-Holdfast-Failure-Of"
	// maxDeclared bounds the JSON of a queue's declarations, because each reply to a JOB.DECLARE contains all of them.
	maxDeclared = 256 << 10
)

// Tasks holds the failure tasks that the workers of a queue have declared.
type Tasks struct {
	blob     steps.Blob
	config   func() *jsapi.StreamConfig
	declared declare.FailureTasks
}

// LoadTasks returns the Tasks in a queue's rows. config returns the queue's planned configuration.
func LoadTasks(rows jobs.Rows, config func() *jsapi.StreamConfig) *Tasks {
	t := &Tasks{blob: steps.Blob{Rows: rows, Key: []byte{rowkind.FailureTasks}}, config: config}
	t.Reload()
	return t
}

// Reload reads the declarations from the rows again.
func (t *Tasks) Reload() {
	t.declared = declare.FailureTasks{}
	_ = json.Unmarshal(t.blob.Get(), &t.declared) // it is empty if there are none
}

// Declare applies all changes or none. It returns the declarations, which later calls do not modify.
func (t *Tasks) Declare(changes declare.FailureTasks) (declare.FailureTasks, error) {
	if len(changes) == 0 {
		return t.declared, nil
	}
	next := maps.Clone(t.declared)
	for task, onFailure := range changes {
		if onFailure == nil {
			delete(next, task)
			continue
		}
		if err := t.checkDeclaration(task, onFailure); err != nil {
			return nil, fmt.Errorf("invalid failure task for %.64q: %w", task, err)
		}
		next[task] = onFailure
	}
	var value []byte
	if len(next) > 0 {
		value, _ = json.Marshal(next) // strings always encode
	}
	if len(value) > maxDeclared {
		return nil, fmt.Errorf("the failure tasks of a queue may take %d bytes: remove unused ones with null", maxDeclared)
	}
	t.blob.Put(value)
	t.declared = next
	return next, nil
}

// CheckChanged rejects an ambiguous duration in the options of a failure task, unless it is declared already.
func (t *Tasks) CheckChanged(changes declare.FailureTasks) error {
	for task, onFailure := range changes {
		if onFailure == nil {
			continue
		}
		var declared map[string]string
		if old := t.declared[task]; old != nil {
			declared = old.Headers
		}
		if err := options.CheckChanged(onFailure.Headers, declared); err != nil {
			return fmt.Errorf("invalid failure task for %.64q: %w", task, err)
		}
	}
	return nil
}

func (t *Tasks) checkDeclaration(task string, onFailure *declare.FailureTask) error {
	cfg := t.config()
	if cfg.History() == "" {
		return fmt.Errorf("it needs a queue with history: set the queue's metadata %s", jsapi.MetaHistory)
	}
	for _, name := range []string{task, onFailure.Task} {
		if err := declare.CheckTask(name); err != nil {
			return errors.New(err.Description)
		}
		if _, err := declare.FilterOf(cfg, name); err != nil {
			return errors.New(err.Description)
		}
	}
	return options.Check(onFailure.Headers)
}

func beginHeader(headers map[string]string) []byte {
	block := jsapi.BeginHeader(nil, nil)
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		block = jsapi.AppendHeader(block, name, headers[name])
	}
	return block
}

// Compose returns the task of the failed job m, and a message with the subject and headers of its failure job. The
// message is nil if m gets no failure job.
func (t *Tasks) Compose(m *record.Message) (task string, job *record.Message) {
	wanted := string(jobs.HeaderValue(m.Header, hdrWanted)) == "true"
	if len(t.declared) == 0 && !wanted {
		return "", nil
	}
	task, tenant, isTask := declare.SplitSubject(t.config(), m.Subject)
	onFailure := t.declared[task]
	noFailureJob := onFailure == nil && !wanted
	if !isTask || noFailureJob {
		return "", nil
	}
	if onFailure == nil { // the task's worker knows which handler to run
		onFailure = &declare.FailureTask{Task: task}
	}
	declared := onFailure.Headers
	if priority := declared[jsapi.HdrJobPriority]; priority != "" {
		declared = maps.Clone(declared)
		declared[jsapi.HdrJobPriority] = options.ClampPriority(priority, t.config())
	}
	subject := declare.JoinSubject(t.config(), onFailure.Task, tenant)
	return task, &record.Message{Subject: subject, Header: headerOf(m, declared)}
}

// Any reports whether any task has a failure task.
func (t *Tasks) Any() bool { return len(t.declared) > 0 }

// Limits returns the declared attempts, backoff and timeout of the failure task of a task.
func (t *Tasks) Limits(task string) jobs.Limits {
	if onFailure := t.declared[task]; onFailure != nil {
		return jobs.ParseLimits(onFailure.Headers)
	}
	return jobs.Limits{}
}

// headerOf returns the header block of the failure job of m. Besides the declared headers, it has m's tenant, labels,
// priority,
// time of firing and application headers, such as the trace context.
func headerOf(m *record.Message, declared map[string]string) []byte {
	block := jsapi.AppendHeader(beginHeader(declared), hdrOf, strconv.FormatUint(m.Seq, 10))
	_, lines, _ := bytes.Cut(jsapi.BeginHeader(nil, jobs.Readable(m)), []byte("\n"))
	for line := range bytes.Lines(lines) {
		has := func(prefix string) bool { return bytes.EqualFold(line[:min(len(line), len(prefix))], []byte(prefix)) }
		inheritsPriority := has(jsapi.HdrJobPriority+":") && declared[jsapi.HdrJobPriority] == ""
		inherited := has(jsapi.HdrJobTenant+":") || has(jsapi.HdrJobLabels+":") || has(jsapi.HdrJobScheduledAt+":")
		isUserHeader := !has("Holdfast-") && !has("X-Holdfast-") && !has("Nats-")
		if inherited || inheritsPriority || isUserHeader {
			block = append(block, line...)
		}
	}
	return jsapi.EndHeader(block)
}
