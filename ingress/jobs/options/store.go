package options

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

const (
	// MaxBytes bounds the JSON of a queue's declarations.
	MaxBytes = 1 << 20
	// maxPriority is that of any queue. A task above its own queue's maximum must not keep a worker from starting.
	maxPriority = 9
)

// names returns the headers that are options of a task.
func names() []string {
	return []string{jsapi.HdrJobMaxAttempts, jsapi.HdrJobBackoff, jsapi.HdrJobTimeout, jsapi.HdrJobPriority}
}

// Store holds the declared options of a queue's tasks.
type Store struct {
	blob     steps.Blob
	config   func() *jsapi.StreamConfig
	declared declare.TaskOptions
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
}

// Declare replaces the options of the given tasks. It applies all changes or none.
func (s *Store) Declare(changes declare.TaskOptions) error {
	next := maps.Clone(s.declared)
	for task, headers := range changes {
		if !jsapi.ValidLiteral(task) { // a long name is valid, because a worker may keep such a task for its stored jobs
			return fmt.Errorf("invalid task %.64q: use a name without spaces, wildcards or empty tokens", task)
		}
		if err := cmp.Or(Check(headers, maxPriority), CheckChanged(headers, s.declared[task])); err != nil {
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
	return nil
}

// Fill returns the header block of a new job with the options of its task that it lacks.
func (s *Store) Fill(subject string, header []byte) []byte {
	if len(s.declared) == 0 {
		return header
	}
	task, _, isTask := declare.SplitSubject(s.config(), subject)
	declared := s.declared[task]
	if !isTask || declared == nil {
		return header
	}
	block := jsapi.BeginHeader(nil, header)
	for _, name := range names() {
		if value, ok := declared[name]; ok && jobs.HeaderValue(header, name) == nil {
			block = jsapi.AppendHeader(block, name, value)
		}
	}
	return jsapi.EndHeader(block)
}

// Check returns an error unless all headers are valid options of a task.
func Check(headers map[string]string, highestPriority int) error {
	block := jsapi.BeginHeader(nil, nil)
	for name, value := range headers {
		if !slices.Contains(names(), name) || strings.ContainsFunc(value, unicode.IsControl) {
			return fmt.Errorf("header %.64q is not accepted: use %s, each on one line", name, strings.Join(names(), ", "))
		}
		block = jsapi.AppendHeader(block, name, value)
	}
	rules := jobs.Rules{MaxPriority: highestPriority}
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
