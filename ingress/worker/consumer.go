package worker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// infoTimeout bounds one request for the consumer's info.
	infoTimeout = 5 * time.Second
	// startTimeout is how long a worker tries to find its consumer. It covers an election.
	startTimeout = 15 * time.Second
	// infoPause is the least time between two requests of a running worker, so that a fleet does not flood a cluster.
	infoPause = 3 * time.Second
)

// unusableError says that the worker cannot continue with its consumer.
type unusableError struct{ error }

func (e unusableError) Unwrap() error { return e.error }

func (w *worker) subject(verb jsapi.Verb) string {
	return jsapi.DomainPrefix(w.Domain) + "." + verb.String() + "." + w.Queue + "." + w.Consumer
}

// findConsumer reads the consumer's settings for the first time. The end of ctx is no error.
func (w *worker) findConsumer(ctx context.Context) error {
	for deadline := time.Now().Add(startTimeout); ; {
		err := w.readConsumer(ctx)
		if _, unusable := errors.AsType[unusableError](err); err == nil || unusable {
			return err
		}
		if !sleep(ctx, retryPause) {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("requesting %s: %w; check the cluster's health, the domain and the user's permissions",
				w.subject(jsapi.VerbConsumerInfo), err)
		}
	}
}

// watchConsumer reads the consumer again after a sign of trouble, which may be its deletion or a shorter ack_wait.
func (w *worker) watchConsumer(ctx context.Context) {
	for {
		select {
		case <-w.suspect:
		case <-ctx.Done():
			return
		}
		err := w.readConsumer(ctx)
		switch _, unusable := errors.AsType[unusableError](err); {
		case unusable:
			w.fail(err)
		case err == nil:
			w.readiness.noteResult(infoRequest, nil)
		case ctx.Err() == nil:
			w.readiness.noteResult(infoRequest, w.unavailable(err))
			w.recheckConsumer() // a worker without a free slot has no pull that would notice the recovery
		}
		sleep(ctx, infoPause)
	}
}

// unavailable explains the failure of a request to the consumer.
func (w *worker) unavailable(err error) error {
	if !w.nc.IsConnected() {
		return fmt.Errorf("disconnected from NATS: %w", cmp.Or(w.nc.LastError(), nats.ErrNoServers))
	}
	return fmt.Errorf("queue %s does not reply (%w); check that it has a leader, the network and the user's permissions",
		w.Queue, err)
}

func (w *worker) recheckConsumer() { notify(w.suspect) }

// readConsumer stores the consumer's settings. It returns an unusableError if trying again would not help.
func (w *worker) readConsumer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	m, err := w.nc.RequestWithContext(ctx, w.subject(jsapi.VerbConsumerInfo), nil)
	if isClosed(err) {
		return unusableError{err}
	}
	if err != nil {
		return err
	}
	var info struct {
		Error  *jsapi.Error         `json:"error"`
		Config jsapi.ConsumerConfig `json:"config"`
		Jobs   *struct{}            `json:"holdfast"`
	}
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return fmt.Errorf("reading the reply: %w", err)
	}
	switch {
	case info.Error == nil:
	case info.Error.ErrCode == jsapi.CodeStreamNotFound:
		return unusableError{fmt.Errorf(`there is no queue %q; create it with "holdfast queue add": %w`,
			w.Queue, info.Error)}
	case info.Error.ErrCode == jsapi.CodeConsumerNotFound:
		return unusableError{fmt.Errorf(`queue %q has no consumer %q; "holdfast queue info" lists its consumers: %w`,
			w.Queue, w.Consumer, info.Error)}
	default:
		return info.Error
	}
	if info.Config.IsPush() || info.Config.AckPolicy != jsapi.AckExplicit {
		return unusableError{fmt.Errorf("consumer %q of %q is not a pull consumer with explicit acks", w.Consumer, w.Queue)}
	}
	w.plainStream.Store(info.Jobs == nil)
	w.consumer.Store(&info.Config)
	return nil
}

func isClosed(err error) bool {
	return errors.Is(err, nats.ErrConnectionClosed) || errors.Is(err, nats.ErrConnectionDraining)
}
