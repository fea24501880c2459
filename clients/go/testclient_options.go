package holdfast

import (
	"cmp"
	"strconv"
)

type taskName struct{ queue, task string }

// declareOptions notes the options and the failure tasks of the handlers' tasks, as a server does when a worker starts.
func (m *memory) declareOptions(queues map[string]map[string]*Handler) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for queue, handlers := range queues {
		for task, handler := range handlers {
			m.options[taskName{queue, task}] = handler.task.headers
			m.onFailure[taskName{queue, task}] = handler.task.onFailure
		}
	}
	for _, job := range m.open {
		m.takeDeclaredLimits(job)
	}
}

// takeDeclaredLimits gives a job the attempts, backoff and timeout of its task that it lacks, unless it has started.
func (m *memory) takeDeclaredLimits(job *memoryJob) {
	if job.started {
		return
	}
	job.declared = nil
	for _, name := range []string{hdrMaxAttempts, hdrBackoff, hdrTimeout} {
		if value := m.options[taskName{job.queue, job.task}].get(name); value != "" && job.headers.get(name) == "" {
			job.declared = append(job.declared, header{name, value})
		}
	}
	attempts, _ := strconv.Atoi(cmp.Or(job.headers.get(hdrMaxAttempts), job.declared.get(hdrMaxAttempts)))
	job.MaxAttempts = cmp.Or(attempts, testAttempts)
}
