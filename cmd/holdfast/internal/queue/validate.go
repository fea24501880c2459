package queue

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The parser calls the Validate methods, and reports their errors as wrong usage. It does so before it checks for
// missing arguments, so an empty name passes here.

// Validate checks the flags of every command.
func (f *clientFlags) Validate() error { return f.Access.Check("--") }

// Validate checks everything that does not depend on the server, so that a bad flag leaves nothing half created.
func (a *addCmd) Validate() error {
	err := cmp.Or(natsclient.CheckName("queue name", a.Name), natsclient.CheckName("--consumer", a.Consumer),
		natsclient.CheckName("--dead-letter", a.DeadLetter), positive("--max-msgs", a.MaxMsgs),
		positive("--max-bytes", a.MaxBytes), positive("--max-ack-pending", a.MaxAckPending))
	if a.MaxDeliver != nil && *a.MaxDeliver != -1 {
		err = cmp.Or(err, positive("--max-deliver", a.MaxDeliver))
	}
	if err != nil || a.Name == "" {
		return err
	}
	queue, bad := jsapi.CheckStreamConfig(a.queueConfig(), &jsapi.StreamEnv{})
	if bad == nil {
		_, bad = jsapi.CheckConsumerConfig(a.consumerConfig(), &jsapi.ConsumerEnv{Stream: queue})
	}
	if bad != nil {
		return errors.New(natsclient.Printable(bad.Description))
	}
	return nil
}

// Validate checks the flags of peek and dead.
func (s *selection) Validate() error {
	return cmp.Or(checkFilter(s.Filter), positive("--seq", s.Seq), positive("--from", s.From), positive("--limit", &s.Limit))
}

// Validate rejects a zero, which the server would read as "all".
func (r *redriveCmd) Validate() error {
	return cmp.Or(checkFilter(r.Filter), positive("--seq", r.Seq), positive("--limit", r.Limit))
}

func checkQueueName(name string) error {
	if name == "" {
		return errors.New("the queue name is empty; give one such as EMAILS")
	}
	return natsclient.CheckName("queue name", name)
}

func checkFilter(filter string) error {
	if filter == "" || jsapi.ValidSubject(filter) {
		return nil
	}
	return fmt.Errorf("--filter: %.300q is not a subject; give one such as 'emails.>'", filter)
}

func positive(flag string, n *int) error {
	if n != nil && *n < 1 {
		return fmt.Errorf("%s: %d is too small; give at least 1", flag, *n)
	}
	return nil
}

// orZero returns the value of an optional flag.
func orZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
