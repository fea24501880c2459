package loop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

const (
	// pullExpiry bounds the time until an idle worker notices that no server serves its pulls. After that it uses
	// probeExpiry, so that it notices the recovery soon.
	pullExpiry  = 10 * time.Second
	probeExpiry = time.Second
	// pullMargin is how long after its expiry a pull without a status counts as lost.
	pullMargin = 2 * time.Second
	// rejectedPause is the pause after a pull that the server has rejected, and the minimum between two calls of Describe.
	rejectedPause = time.Second
	// spareReplies is how many replies, beyond two for each slot, may be unanswered before pulling stops.
	spareReplies = 1000
)

// processID identifies this process in pulls, so that the server knows which jobs of different queues one crash ends.
var processID = rand.Uint64N(1 << 53) //nolint:gochecknoglobals,gosec // one for all clients, and no secret

// A pull is an open request for jobs.
type pull struct {
	inbox     string
	remaining int
	sent      time.Time
	overdue   time.Time
	ahead     bool // its jobs may wait for a slot
	// flush is a ping that is sent once the pull is overdue. Until it is answered, deliveries may still be in flight.
	flush *transport.Ping
}

// PullOptions are the fields of a pull that depend on what the worker can run.
type PullOptions struct {
	Workflows  bool           `json:"holdfast_workflows,omitempty"`
	DefaultIDs bool           `json:"holdfast_default_ids,omitempty"`
	Attempts   int            `json:"holdfast_max_attempts,omitempty"`
	Versions   map[string]int `json:"holdfast_versions,omitempty"`
}

type pullRequest struct {
	PullOptions

	Batch    int           `json:"batch"`
	Expires  time.Duration `json:"expires"`
	Coalesce bool          `json:"holdfast_coalesce"`
	Worker   string        `json:"holdfast_worker"`
	Process  uint64        `json:"holdfast_process"`
	MaxBytes int           `json:"max_bytes,omitempty"`
	Ahead    bool          `json:"holdfast_ahead,omitempty"`

	RenewsFirst bool `json:"holdfast_renews_first"`
}

// keepPulling asks for as many jobs as there are free slots, until ctx ends or the worker cannot continue.
func (w *Worker) keepPulling(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	earlier := w.conn.LastError()
	reconnects := w.conn.Stats().Reconnects
	described := time.Now()
	for ctx.Err() == nil {
		err := w.conn.CheckReady()
		if now := w.conn.Stats().Reconnects; err != nil || now != reconnects {
			reconnects = now
			w.dropPulls()
		}
		if err == nil && time.Since(described) >= rejectedPause && w.mayHaveChanged.Swap(false) {
			err = w.recheckConsumer(ctx)
			described = time.Now()
		}
		if err == nil {
			err = w.sendPulls()
		}
		if err != nil && !errors.Is(err, transport.ErrTemporary) && ctx.Err() == nil {
			return err
		}
		select {
		case <-w.wake:
			w.awaitQuickHandlers()
		case <-ticker.C:
			w.dropLostPulls()
			if err := w.conn.CheckDenied(w.pullSubject(), w.inbox, earlier); err != nil {
				return err
			}
		case <-ctx.Done():
		}
	}
	return nil
}

// awaitQuickHandlers lets the handlers that return at once free their slots, so that the next pull asks for more jobs. A
// pull that leases ahead needs no free slot, and the server prepares its jobs while the handlers run.
func (w *Worker) awaitQuickHandlers() {
	w.mu.Lock()
	extra := w.extraSlots(time.Now())
	w.mu.Unlock()
	if extra == 0 {
		w.starting.Wait()
	}
}

// recheckConsumer reads the consumer's settings again. It returns an error only if the worker cannot continue.
func (w *Worker) recheckConsumer(ctx context.Context) error {
	err := w.readConsumer(ctx)
	if !isTemporary(err) || ctx.Err() != nil {
		w.health.consumer.set(nil)
		return err
	}
	w.health.consumer.set(err)
	w.mayHaveChanged.Store(true)
	return nil
}

func (w *Worker) pullSubject() string {
	consumer := w.consumer.Load()
	return w.conn.API + "CONSUMER.MSG.NEXT." + consumer.Stream + "." + consumer.Name
}

// countWithheld returns how many slots Config.Limit takes away now.
func (w *Worker) countWithheld() int {
	if w.config.Limit == nil {
		return 0
	}
	w.limitMu.Lock()
	defer w.limitMu.Unlock()
	return max(w.config.Slots()-max(w.config.Limit(), 0), 0)
}

// sendPulls sends the pulls that are due.
func (w *Worker) sendPulls() error {
	w.pullMu.Lock()
	defer w.pullMu.Unlock()
	withheld := w.countWithheld()
	if withheld > 0 {
		w.returnHeld(time.Now())
	}
	for {
		request, inbox := w.openPull(withheld)
		if request.Batch == 0 {
			return nil
		}
		body, err := json.Marshal(request)
		if err == nil {
			err = w.conn.PublishRequest(w.pullSubject(), inbox, body)
		}
		if err != nil {
			w.dropPulls()
			return fmt.Errorf("%w: %w", transport.ErrTemporary, err)
		}
	}
}

// openPull records a new pull and returns its request, whose Batch is 0 if no pull is due. A pull is due once the free slots
// that no open pull covers are at least as many as the open pulls still ask for. This keeps the number of open pulls low.
//
// The job of an ordinary pull must find a free slot, so a pull that leases ahead waits until no ordinary pull is open.
func (w *Worker) openPull(withheld int) (request pullRequest, inbox string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.withheld = withheld
	now, asked := time.Now(), 0
	extra := w.extraSlots(now)
	for _, p := range w.pulls {
		if extra > 0 && !p.ahead {
			return request, ""
		}
		asked += p.remaining
	}
	uncovered := w.freeSlots() - withheld + extra - len(w.ahead.held) - asked
	isBehind := w.unanswered.Load() > int64(2*w.config.Slots()+spareReplies)
	if uncovered < max(asked, 1) || now.Before(w.pausedUntil) || isBehind {
		return request, ""
	}
	if _, bytes := w.replyBacklog(); bytes > 2*w.conn.WindowSize() {
		return request, ""
	}
	consumer, expiry := w.consumer.Load(), pullExpiry
	if w.health.pulls.isSet() {
		expiry = probeExpiry
	}
	batch := transport.AtMost(uncovered, consumer.MaxBatch)
	request = pullRequest{
		Batch: batch, Expires: transport.AtMost(expiry, consumer.MaxExpires), MaxBytes: w.budget.limit(batch, now),
		Coalesce: true, Worker: w.config.Name, Process: processID, Ahead: extra > 0, RenewsFirst: true,
		PullOptions: consumer.Pull,
	}
	w.pullCount++
	inbox = w.inbox + strconv.Itoa(w.pullCount)
	if request.Ahead {
		inbox += aheadSuffix
	}
	w.pulls = append(w.pulls, pull{
		inbox: inbox, remaining: batch, sent: now, overdue: now.Add(request.Expires + pullMargin), ahead: request.Ahead,
	})
	return request, inbox
}

// takesJobs reports whether the worker may start jobs. The caller holds w.mu.
func (w *Worker) takesJobs() bool { return !w.closing && !w.health.abandoned.isSet() }

// freeSlots returns how many more jobs the worker starts. The caller holds w.mu.
func (w *Worker) freeSlots() int {
	if !w.takesJobs() {
		return 0
	}
	return w.config.Slots() - len(w.running)
}

// dropLostPulls forgets the pulls that have expired without a status.
func (w *Worker) dropLostPulls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := len(w.pulls)
	w.pulls = slices.DeleteFunc(w.pulls, func(p pull) bool { return p.flush != nil && transport.IsClosed(p.flush.Done) })
	if len(w.pulls) < open {
		w.mayHaveChanged.Store(true)
		w.health.pulls.setAfter(leaderlessAfter, ErrNoLeader)
	}
	if w.freeSlots() <= w.withheld { // no pull will show a recovery
		w.health.pulls.set(nil)
	}
	for i, p := range w.pulls {
		if p.flush == nil && time.Now().After(p.overdue) {
			w.pulls[i].flush = w.conn.Ping()
		}
	}
}

func (w *Worker) dropPulls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pulls = nil
	w.health.pulls.set(nil) // the connection explains their failure
}

// endPull handles the status that ends a pull.
func (w *Worker) endPull(inbox, status string) {
	var pause time.Duration
	switch status {
	case "", "408 Request Timeout", "409 Leadership Change", "409 Batch Completed", statusNoJobsAhead:
		w.health.pulls.set(nil)
	case "503", "409 Consumer Deleted", "409 Server Shutdown", "408 Interest Expired":
		pause = tick
		w.health.pulls.setAfter(leaderlessAfter, ErrNoLeader)
	default:
		pause = rejectedPause
		w.health.pulls.set(fmt.Errorf("the server rejected a pull: %s", status))
	}
	w.mu.Lock()
	w.pulls = slices.DeleteFunc(w.pulls, func(p pull) bool { return p.inbox == inbox })
	if pause > 0 {
		w.pausedUntil = time.Now().Add(pause)
		w.mayHaveChanged.Store(true)
	}
	w.mu.Unlock()
	w.signalWake()
}
