package options

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

// MaxBytes bounds the JSON of a queue's declarations.
const MaxBytes = 1 << 20

// names returns the headers that are options of a task.
func names() []string {
	return []string{jsapi.HdrJobMaxAttempts, jsapi.HdrJobBackoff, jsapi.HdrJobTimeout, jsapi.HdrJobPriority}
}

// Store holds the declared options of a queue's tasks.
type Store struct {
	blob     steps.Blob
	config   func() *jsapi.StreamConfig
	declared declare.TaskOptions

	// bySubject has the declared tasks by their subject without a tenant, so that a job's lookup allocates nothing.
	bySubject   map[string]*task
	tenantToken int
}

// A task has the declared options of one task.
type task struct {
	headers map[string]string
	limits  jobs.Limits
}

// Load returns the Store in a queue's rows. config returns the queue's planned configuration.
func Load(rows jobs.Rows, config func() *jsapi.StreamConfig) *Store {
	s := &Store{blob: steps.Blob{Rows: rows, Key: []byte{rowkind.TaskOptions}}, config: config}
	s.Reload()
	return s
}

// Reload reads the declarations from the rows again.
func (s *Store) Reload() {
	s.declared = declare.TaskOptions{}
	_ = json.Unmarshal(s.blob.Get(), &s.declared) // it is empty if there are none
	s.indexTasks()
}

func (s *Store) indexTasks() {
	cfg := s.config()
	s.tenantToken = cfg.JobQueue().TenantToken
	s.bySubject = make(map[string]*task, len(s.declared))
	for name, headers := range s.declared {
		s.bySubject[declare.JoinSubject(cfg, name, "")] = &task{headers: headers, limits: jobs.ParseLimits(headers)}
	}
}

// taskOf returns the declared task of a job's subject, or nil.
func (s *Store) taskOf(subject string) *task {
	if s.tenantToken == 0 || len(s.bySubject) == 0 {
		return s.bySubject[subject]
	}
	var buf [256]byte
	key, position := buf[:0], 0
	for token := range strings.SplitSeq(subject, ".") {
		position++
		if position != s.tenantToken {
			key = append(append(key, '.'), token...)
		}
	}
	return s.bySubject[string(key[min(len(key), 1):])]
}

// Declare replaces the options of the given tasks. It applies all changes or none.
func (s *Store) Declare(changes declare.TaskOptions) error {
	next := maps.Clone(s.declared)
	for task, headers := range changes {
		if !jsapi.ValidLiteral(task) { // a long name is valid, because a worker may keep such a task for its stored jobs
			return fmt.Errorf("invalid task %.64q: use a name without spaces, wildcards or empty tokens", task)
		}
		if err := cmp.Or(Check(headers), CheckChanged(headers, s.declared[task])); err != nil {
			return fmt.Errorf("invalid options for task %.64q: %w", task, err)
		}
		next[task] = headers
		if len(headers) == 0 {
			delete(next, task)
		}
	}
	if maps.EqualFunc(next, s.declared, maps.Equal) {
		return nil
	}
	value, _ := json.Marshal(next) //nolint:errchkjson // strings always encode
	if len(value) > MaxBytes {
		return fmt.Errorf("the options of a queue's tasks may take %d bytes: remove unused tasks with null", MaxBytes)
	}
	s.blob.Put(value)
	s.declared = next
	s.indexTasks()
	return nil
}

// Limits returns the declared attempts, backoff and timeout of the task of a subject.
func (s *Store) Limits(subject string) jobs.Limits {
	if t := s.taskOf(subject); t != nil {
		return t.limits
	}
	return jobs.Limits{}
}

// FillPriority returns the header block of a new job with the declared priority of its task, unless it has its own.
func (s *Store) FillPriority(subject string, header []byte) []byte {
	t := s.taskOf(subject)
	if t == nil || t.headers[jsapi.HdrJobPriority] == "" || jobs.HeaderValue(header, jsapi.HdrJobPriority) != nil {
		return header
	}
	priority := ClampPriority(t.headers[jsapi.HdrJobPriority], s.config())
	return jsapi.EndHeader(jsapi.AppendHeader(jsapi.BeginHeader(nil, header), jsapi.HdrJobPriority, priority))
}

// ClampPriority lowers a declared priority to the highest one of a queue.
func ClampPriority(declared string, queue *jsapi.StreamConfig) string {
	priority, _ := strconv.Atoi(strings.TrimSpace(declared)) // Check has validated it
	return strconv.Itoa(min(priority, queue.JobQueue().MaxPriority))
}

// Check returns an error unless all headers are valid options of a task. A priority above the queue's maximum must not keep
// a worker from starting; see ClampPriority.
func Check(headers map[string]string) error {
	block := jsapi.BeginHeader(nil, nil)
	for name, value := range headers {
		if !slices.Contains(names(), name) || strings.ContainsFunc(value, unicode.IsControl) {
			return fmt.Errorf("header %.64q is not accepted: use %s, each on one line", name, strings.Join(names(), ", "))
		}
		block = jsapi.AppendHeader(block, name, value)
	}
	rules := jobs.Rules{MaxPriority: jsapi.MaxJobPriority}
	if _, bad := rules.Check("", jsapi.EndHeader(block), 0); bad != nil {
		return errors.New(bad.Description)
	}
	return nil
}

// CheckChanged rejects an ambiguous duration in the options of a task, unless it is declared already.
func CheckChanged(headers, declared map[string]string) error {
	for name, value := range headers {
		if err := jsapi.CheckDurationHeader(name, value); err != nil && value != declared[name] {
			return err
		}
	}
	return nil
}
