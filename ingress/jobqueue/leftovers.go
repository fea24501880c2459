package jobqueue

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
)

// Leftovers are the schedules and the tasks of a service that a worker's code no longer has. A schedule may also come from a
// producer or the command line, so it is a leftover only if a worker has once declared it, or its task has no handler.

const (
	// These bound the schedules that one request reads, and its warnings.
	maxCheckedSchedules = 1000
	maxLeftovers        = 20
)

// FindLeftovers implements consumer.Jobs.
func (j *jobConsumer) FindLeftovers(code *declare.Code) (warnings []string) {
	queue := j.queue.stream.Config()
	cfg := j.handle.Config()
	for _, filter := range cfg.Filters() {
		if task := declare.TaskOf(queue, filter); cfg.IsService() && !slices.Contains(code.Tasks, task) {
			warnings = append(warnings, fmt.Sprintf("service %s still takes the jobs of task %q, for which this worker "+
				"has no handler; if the task has moved or is gone, run: holdfast queue service rm %s",
				cfg.Name, task, shellWords(queue.Name, cfg.Name, task)))
		}
	}
	warnings = append(warnings, j.findUnservedTasks(code)...)
	warnings = append(warnings, leftoverSchedules(j.queue, j, code)...)
	return warnings[:min(len(warnings), maxLeftovers)]
}

// findUnservedTasks returns a warning for each task of the code that no service has, if no other worker takes it.
func (j *jobConsumer) findUnservedTasks(code *declare.Code) (warnings []string) {
	queue, cfg := j.queue.stream.Config(), j.handle.Config()
	if !cfg.HasAssignedTasks() {
		return nil
	}
	for _, task := range code.Tasks {
		filter, _ := declare.FilterOf(queue, task) // no consumer has an invalid task
		owner := j.queue.consumerOf(filter)
		if owner != nil && !owner.handle.Config().IsService() && owner.lacksWorker(j.queue.stream.Group.Clock.Now()) {
			warnings = append(warnings, fmt.Sprintf("service %s does not have task %q, and no other worker takes its jobs; "+
				"if this worker should, run: holdfast queue service add %s",
				cfg.Name, task, shellWords(queue.Name, cfg.Name, task)))
		}
	}
	return warnings
}

// leftoverSchedules returns a warning for each leftover schedule of the consumer j, and updates the row that lists them.
func leftoverSchedules(q *Queue, j *jobConsumer, code *declare.Code) (warnings []string) {
	rows := q.rows
	key := []byte{rowkind.DeclaredSchedules}
	queue := q.stream.Config()
	before, _ := rows.Get(key)
	before = bytes.Clone(before)
	known := make(map[string]bool)
	for entry := range slices.Chunk(before, 8) {
		known[string(entry)] = true
	}
	var after []byte
	seq, ok := q.scheduleRows().Next(0)
	for n := 0; ok && n < maxCheckedSchedules; n++ {
		m := q.plannedMessage(seq)
		entry := binary.BigEndian.AppendUint64(nil, seq)
		seq, ok = q.scheduleRows().Next(seq + 1)
		if m == nil || !schedule.IsNamed(m.Subject) {
			continue
		}
		target, _ := jsapi.HeaderGet(m.Header, jsapi.HdrScheduleTarget)
		name := schedule.NameOf(m.Subject)
		task := declare.TaskOf(queue, string(target))
		own := q.consumerOf(string(target)) == j
		declared := slices.Contains(code.Schedules, name)
		if known[string(entry)] || (own && declared) {
			after = append(after, entry...)
		}
		if own && !declared && !schedule.IsPaused(m.Subject, m.Header) &&
			(known[string(entry)] || !slices.Contains(code.Tasks, task)) {
			words := []string{queue.Name, name}
			if tenant := q.rules.TenantText(string(target), m.Header); tenant != "" {
				words = append(words, "--tenant", tenant)
			}
			warnings = append(warnings, fmt.Sprintf("schedule %q still enqueues task %q, but this worker does not declare "+
				"it; if it is no longer wanted, run: holdfast schedule rm %s", name, task, shellWords(words...)))
		}
	}
	if !bytes.Equal(before, after) {
		rows.Put(key, after)
	}
	return warnings
}

var plainWord = regexp.MustCompile(`^[\w.:@-]+$`)

// shellWords joins arguments so that they can be pasted into a shell.
func shellWords(words ...string) string {
	for i, word := range words {
		if !plainWord.MatchString(word) {
			words[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
