package work

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/work/supervisor"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/worker"
)

// Validate is called by the parser.
func (c *Command) Validate() error {
	if _, err := parseSecretPatterns(c.SecretPattern); err != nil {
		return err
	}
	if c.Queue == "" {
		return errors.New("name a queue, as in: holdfast work EMAILS -- ./send-email")
	}
	if c.Concurrency < 1 {
		return fmt.Errorf("--concurrency is %d; give at least 1", c.Concurrency)
	}
	if c.Grace < 0 {
		return fmt.Errorf("--grace is %s; give 0s or more", c.Grace)
	}
	return cmp.Or(natsclient.CheckName("queue", c.Queue), natsclient.CheckName("--consumer", c.Consumer), c.checkHandler())
}

// checkHandler demands either a program or a URL.
func (c *Command) checkHandler() error {
	switch {
	case c.URL != "" && len(c.Command) > 0:
		return errors.New("give either a program or --url, not both")
	case c.URL != "" && c.LogStderr:
		return errors.New("--log-stderr needs a program, so it cannot be combined with --url")
	case c.HoldOn429 != "" && c.holdFunc() == nil:
		return fmt.Errorf("--hold-on-429 is %q; give tenant, limit or queue", c.HoldOn429)
	case c.URL != "":
		return checkURL(string(c.URL))
	case c.HoldOn429 != "":
		return errors.New("--hold-on-429 needs --url")
	case c.RequestTimeout != nil || c.SecretFile != "":
		return errors.New("--request-timeout and --secret-file need --url")
	case len(c.Command) == 0:
		return fmt.Errorf("name the program to run for each job, as in: holdfast work %s -- ./my-script, or give --url",
			natsclient.Printable(c.Queue))
	}
	if _, err := exec.LookPath(c.Command[0]); err != nil {
		return fmt.Errorf("cannot run %q: %w; give the path of an executable file, or use sh -c for a shell command",
			c.Command[0], cmp.Or(errors.Unwrap(err), err))
	}
	return nil
}

// Run works until a signal, or until the queue, the connection or the program is unusable.
func (c *Command) Run(p *natsclient.Process) error {
	if os.Getpid() == 1 {
		go supervisor.ReapOrphans()
	}
	log := &logWriter{w: p.Stderr, closed: make(chan struct{})}
	r := &runner{argv: c.Command, stderr: log, logsStderr: c.LogStderr, abort: make(chan struct{})}
	r.secrets, _ = parseSecretPatterns(c.SecretPattern) // Validate has checked them
	defer r.supervisors.Close()
	r.attempt = r.run
	limit, probe := r.resources.limit, newProbe(r.log)
	probe.require(r.resources.check)
	if c.URL != "" {
		hook, err := c.newWebhook(r)
		if err != nil {
			return shell.Usage(err)
		}
		defer hook.close()
		r.attempt = hook.post
		limit = func() int { return min(r.resources.limit(), hook.endpoint.limit()) }
		probe.require(hook.endpoint.check)
	}
	if c.HealthListen != "" {
		stop, err := probe.listen(p.Context, c.HealthListen)
		if err != nil {
			return err
		}
		defer stop()
	}
	host, _ := os.Hostname() // only for the name that job info shows
	name := fmt.Sprintf("holdfast work %s:%d", host, os.Getpid())
	return p.Run(name, c.Connection.Client(), func(untilSignal context.Context, client *natsclient.Client) error {
		ctx, fail := context.WithCancelCause(untilSignal)
		defer fail(nil)
		r.fail = fail
		if c.LogStderr {
			r.warnIfNoLogs(ctx, client, c.Queue)
		}
		client.Watch(r.log, func(denied error) { fail(fatalError{denied}) })
		probe.require(client.Outage)

		var watching sync.WaitGroup
		defer watching.Wait()
		done := make(chan struct{})
		defer close(done)
		watching.Go(func() {
			select {
			case <-ctx.Done():
			case <-p.Reloads:
			case <-log.closed:
			case <-done:
				return
			}
			fail(nil)
			probe.require(func() error { return errStopping })
			r.log("Stopping. Running jobs have %s to finish; a second SIGTERM or Ctrl-C stops them now.", c.Grace)
			r.awaitSecondSignal(untilSignal, p.Signals, done)
		})

		r.log("Waiting for jobs of %s. Ctrl-C stops.", c.Queue)
		err := worker.RunOn(ctx, client.Conn, name, worker.Config{
			Queue: c.Queue, Consumer: c.Consumer, Concurrency: c.Concurrency,
			Grace: cmp.Or(c.Grace, -1), OutlastOutages: c.OutlastOutages, Limit: limit,
			OnError: r.logError, OnReady: probe.noteReady,
		}, r.handle)
		return c.exitError(ctx, client, err)
	})
}

// exitError returns the command's error, given that of the worker.
func (c *Command) exitError(ctx context.Context, client *natsclient.Client, err error) error {
	if fatal, ok := errors.AsType[fatalError](context.Cause(ctx)); ok {
		return fatal
	}
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return cmp.Or(client.CheckCase(ctx, c.Queue), err)
	}
	return err
}

// awaitSecondSignal ends the grace period at the signal after the one that ends untilSignal. SIGHUP does not count,
// because a terminal that closes can send it twice.
func (r *runner) awaitSecondSignal(untilSignal context.Context, signals <-chan os.Signal, done <-chan struct{}) {
	select {
	case <-untilSignal.Done():
	case <-done:
		return
	}
	select {
	case <-signals:
		close(r.abort)
	case <-done:
	}
}

// fatalError shuts the worker down, and is the command's error.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

// logWriter lets concurrent jobs share a writer. It returns no errors, so that a job never depends on the log.
type logWriter struct {
	mu     sync.Mutex
	w      io.Writer
	closed chan struct{} // closed when the writer is a pipe that has lost its reader
}

func (l *logWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := l.w.Write(p); errors.Is(err, syscall.EPIPE) {
		l.w = io.Discard
		close(l.closed)
	}
	return len(p), nil
}
