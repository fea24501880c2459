package work

import (
	"errors"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/work/supervisor"
)

// isShortage reports whether a process or a connection could not be started for a reason that may pass, and is not the
// job's.
func isShortage(err error) bool {
	return slices.ContainsFunc([]error{
		syscall.EMFILE, syscall.ENFILE, syscall.EAGAIN, syscall.ENOMEM, syscall.ENOBUFS,
		syscall.EBADF,   // a forked child could not duplicate a descriptor above the limit
		syscall.ETXTBSY, // the program is being written
		supervisor.ErrLost,
	}, func(target error) bool { return errors.Is(err, target) })
}

// A shortageError returns the job, and makes the worker run fewer for a time.
type shortageError struct{ error }

func (e shortageError) summary() string {
	return "returned to the queue: " + e.Error() + "; if this repeats, lower --concurrency or raise the worker's limits"
}

// resources lowers the concurrency after a shortage.
type resources struct {
	mu      sync.Mutex
	running int
	shortAt time.Time // the last shortage
	fitted  int       // the jobs that were running then
}

func (r *resources) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running++
}

// end takes the error of the attempt.
func (r *resources) end(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
	if _, short := errors.AsType[shortageError](err); short {
		r.shortAt, r.fitted = time.Now(), r.running
	}
}

// check fails while not even one job can be started.
func (r *resources) check() error {
	const retriedWithin = 5 * time.Second
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fitted == 0 && time.Since(r.shortAt) < retriedWithin {
		return errors.New("the worker lacks the descriptors, processes or memory to start a job")
	}
	return nil
}

// limit returns the number of jobs that fitted at the last shortage, and 1, 3, 7 and so on more after each second.
func (r *resources) limit() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if seconds := time.Since(r.shortAt) / time.Second; seconds < 20 {
		return r.fitted + 1<<seconds - 1
	}
	return math.MaxInt
}
