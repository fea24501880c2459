package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

const (
	// reconnectEvery separates the tries to connect, and to take the lock.
	reconnectEvery = 500 * time.Millisecond
	// shutdownWait is how long statements may run after a signal.
	shutdownWait = 5 * time.Second
	// turnTime is how long a relay behind a pooler misses the lock before it stands by.
	turnTime = 2 * time.Second
)

// Validate is called by the parser.
func (c *Command) Validate() error {
	if c.Stray {
		return errors.New("outbox takes no arguments; give the database with --postgres, in quotes if it has spaces")
	}
	if _, err := quoteTable(string(c.Table)); err != nil || c.Schema {
		return err
	}
	if c.Postgres == "" {
		return errors.New("name the database with --postgres or HOLDFAST_POSTGRES, or print the table with --schema")
	}
	_, err := parseURL(string(c.Postgres))
	return err
}

// Run prints the schema, or relays rows until a signal.
func (c *Command) Run(p *natsclient.Process) error {
	name, err := quoteTable(string(c.Table))
	if err != nil {
		return err
	}
	if c.Schema {
		_, err := fmt.Fprintf(p.Stdout, schema, name)
		return err
	}
	config, err := parseURL(string(c.Postgres))
	if err != nil {
		return err
	}
	return p.Run("holdfast outbox", c.Connection.Client(), func(ctx context.Context, client *natsclient.Client) error {
		s := newService(client, config, name)
		if c.Listen != "" {
			stop, err := natsclient.ServeMonitor(ctx, string(c.Listen), s.log, s.monitor.checkHealth, s.monitor.serveMetrics)
			if err != nil {
				return err
			}
			defer stop()
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go s.queues.probeCluster(ctx)
		return s.run(ctx, c.Connection.Timeout)
	})
}

// A service keeps a connection to the database, and relays while it has the lock and reaches the cluster.
type service struct {
	name      string // of the table
	log       *natsclient.Logger
	queues    *queues
	publisher *transport.Publisher
	monitor   *monitor
}

func newService(client *natsclient.Client, config *pgx.ConnConfig, name string) *service {
	log := &natsclient.Logger{Out: client.Stderr}
	s := &service{name: name, log: log, queues: newQueues(client, log), publisher: &client.Publisher}
	client.Watch(log.Line, func(denied error) { log.Warn(denied.Error()) })
	s.monitor = &monitor{
		queues: s.queues, log: log, problem: errors.New("the relay is starting"),
		open: func(ctx context.Context) (*table, error) { return openTable(ctx, config, name) },
	}
	return s
}

// run returns an error if the table cannot be opened within startTimeout. Once it was open, every failure is retried.
func (s *service) run(ctx context.Context, startTimeout time.Duration) error {
	for opened, deadline := false, time.Now().Add(startTimeout); ; transport.Sleep(ctx, reconnectEvery) {
		t, err := s.openUsableTable(ctx)
		if err == nil {
			opened, err = true, s.relayWhenLocked(ctx, t)
			t.close(ctx) // frees the lock
		}
		s.monitor.active.Store(false)
		s.monitor.noteStep(err)
		_, misconfigured := errors.AsType[setupError](err)
		switch {
		case ctx.Err() != nil:
			s.log.Line("Stopped after relaying %s.", natsclient.Count(s.monitor.relayed.Load(), "row"))
			return nil //nolint:nilerr // a signal ends the relay normally
		case !opened && (misconfigured || time.Now().After(deadline)):
			return err
		}
		s.log.Warn(err.Error() + "; retrying")
	}
}

// openUsableTable returns the table once it is known to be usable.
func (s *service) openUsableTable(ctx context.Context) (*table, error) {
	if err := s.queues.checkReachable(); err != nil {
		return nil, err
	}
	t, err := s.monitor.open(ctx)
	if err != nil {
		return nil, err
	}
	asynchronous, err := t.runScript(ctx, "SELECT current_setting('synchronous_commit') = 'off'")
	if err == nil {
		err = t.tryStatements(ctx)
	}
	if err != nil {
		t.close(ctx)
		return nil, err
	}
	if asynchronous {
		s.log.Warn("synchronous_commit is off, so a crash of PostgreSQL can undo a transaction whose jobs are already " +
			"stored; turn it on for the transactions that insert into " + s.name)
	}
	return t, nil
}

// relayWhenLocked relays whenever it has the lock, until an error or the end of ctx.
func (s *service) relayWhenLocked(ctx context.Context, t *table) error {
	// A graceful shutdown interrupts no statement, so that it leaves no stored row behind.
	statements, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(shutdownWait, cancel) })
	defer stop()
	for announced := false; ctx.Err() == nil; {
		if err := s.queues.checkReachable(); err != nil {
			return err
		}
		locked, err := t.tryLock(statements, t.layout.OID)
		if err != nil {
			return err
		}
		if s.monitor.noteStep(nil); !locked {
			if s.monitor.active.Store(false); !announced {
				s.log.Line("Another relay is reading %s. Standing by.", s.name)
			}
			announced = true
			transport.Sleep(ctx, reconnectEvery)
			continue
		}
		announced = false
		if !s.monitor.active.Swap(true) {
			s.log.Line("Relaying %s. Ctrl-C stops.", s.name)
		}
		if err := s.relayRows(ctx, statements, t); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// relayRows works until it loses the lock or the cluster, or its backlog is stale.
func (s *service) relayRows(ctx, statements context.Context, t *table) error {
	r := s.newRelay(ctx, t)
	defer r.cancel()
	for locked := true; locked && ctx.Err() == nil && !r.backlog.stale && s.queues.checkReachable() == nil; {
		err := r.runDueWork(statements)
		if err == nil && r.publishing == 0 {
			err = t.releaseToPooler(statements)
		}
		if err != nil {
			return err
		}
		s.monitor.noteStep(nil)
		r.awaitWork(ctx)
		// Behind a pooler, relays take turns whenever they have no page to publish.
		for began := time.Now(); ; transport.Sleep(ctx, pollEvery/4) {
			locked, err = t.tryLock(statements, t.layout.OID)
			if err != nil {
				return err
			}
			if locked || r.publishing > 0 || ctx.Err() != nil || time.Since(began) > turnTime {
				break
			}
		}
	}
	if err := r.stop(statements); err != nil {
		return err
	}
	return t.releaseToPooler(statements)
}
