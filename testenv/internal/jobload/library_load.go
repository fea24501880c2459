package jobload

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// libraryQueue is declared by the program.
	libraryQueue = "LIBLOAD"
	// libraryShare is how many jobs of the first queue are published for each job of the library.
	libraryShare = 2
)

// A libraryLoad is the three processes of testenv/clients/programs/load. They append their events to one file.
type libraryLoad struct {
	producer, worker, freezing *process.Child
}

// startLibrary starts a worker. Once that has declared the queue, it starts the worker that freezes, and the producer.
func (l *Load) startLibrary(ctx context.Context, js jetstream.JetStream, cfg Config) (err error) {
	log, urls := filepath.Join(cfg.Dir, "library.log"), strings.Join(cfg.URLs, ",")
	l.library.worker, err = process.StartChild(log, nil, cfg.Library, "work", urls)
	if err != nil {
		return err
	}
	if err := retry(ctx, func(ctx context.Context) error {
		_, err := js.Consumer(ctx, libraryQueue, consumerName)
		return err
	}); err != nil {
		return fmt.Errorf("the library's worker did not declare its queue: %w; see %s", err, log)
	}
	if cfg.Freeze {
		if err := retry(ctx, func(ctx context.Context) error { return shortenQuickLeases(ctx, js) }); err != nil {
			return fmt.Errorf("shortening the leases of the quick jobs: %w", err)
		}
		l.library.freezing, err = process.StartChild(log, nil, cfg.Library, "freeze", urls)
		if err != nil {
			return err
		}
	}
	rate := strconv.Itoa(max(cfg.Rate/libraryShare, 1))
	l.library.producer, err = process.StartChild(log, nil, cfg.Library, "produce", urls, rate)
	return err
}

func shortenQuickLeases(ctx context.Context, js jetstream.JetStream) error {
	service, err := js.Consumer(ctx, libraryQueue, "quick")
	if err != nil {
		return err
	}
	config := service.CachedInfo().Config
	config.AckWait = quickLease
	_, err = js.UpdateConsumer(ctx, libraryQueue, config)
	return err
}

func (l *libraryLoad) close() {
	for _, child := range []*process.Child{l.producer, l.worker, l.freezing} {
		if child != nil {
			_ = child.Kill() // fails only for another user's process
		}
	}
}

// finish stops the producer, lets the worker drain the queue, and adds the findings to r.
func (l *libraryLoad) finish(ctx context.Context, js jetstream.JetStream, r *Result) error {
	if err := l.producer.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-l.producer.Done():
	case <-time.After(time.Minute):
	}
	if l.producer.ExitCode() != 0 {
		r.add("library exited", "the producer failed, or its calls did not return; see %s", l.producer.Log())
	}
	drain, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	_ = retry(drain, func(ctx context.Context) error { // the check reports the jobs that remain
		queue, err := js.Stream(ctx, libraryQueue)
		if err == nil && queue.CachedInfo().State.Msgs > 0 {
			err = fmt.Errorf("%d jobs remain", queue.CachedInfo().State.Msgs)
		}
		return err
	})
	if !l.worker.Running() || (l.freezing != nil && !l.freezing.Running()) {
		r.add("library exited", "a worker failed; see %s", l.worker.Log())
	}
	l.close()
	log, err := os.ReadFile(l.worker.Log())
	if err != nil {
		return err
	}
	h := libraryHistory{log: string(log)}
	h.stored, err = readAll(ctx, js, libraryQueue, ">")
	if err != nil {
		return err
	}
	h.records, err = readRecords(ctx, js, libraryQueue+"_HISTORY")
	if err != nil {
		return fmt.Errorf("reading the history of %s: %w", libraryQueue, err)
	}
	h.check(r)
	return nil
}
