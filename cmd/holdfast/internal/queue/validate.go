package queue

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

// The parser calls the Validate methods, and reports their errors as wrong usage. It does so before it checks for
// missing arguments, so an empty name passes here.

// Validate checks everything that does not depend on the server, so that a bad flag leaves nothing half created.
func (a *addCmd) Validate() error {
	err := cmp.Or(natsclient.CheckName("queue name", a.Name), natsclient.CheckName("--consumer", a.Consumer),
		a.Queue.check(), a.Workers.check())
	if err == nil && a.Name != "" {
		_, err = checkConfigs(a.queueConfig(), a.consumerConfig())
	}
	return err
}

// Validate rejects an edit that changes nothing.
func (e *editCmd) Validate() error {
	if e.Name != "" && reflect.ValueOf(e.Queue).IsZero() && e.Workers == (consumerSettings{}) {
		return errors.New(`give a setting to change, such as --max-deliver 5; "holdfast queue edit --help" lists them`)
	}
	return cmp.Or(natsclient.CheckName("--consumer", e.Consumer), e.Queue.check(), e.Workers.check())
}

func (s *queueSettings) check() error { return natsclient.CheckName("--dead-letter", s.DeadLetter) }

func (s *consumerSettings) check() error { return positive("--max-waiting", s.MaxWaiting) }

// Validate checks the flags of peek and dead.
func (s *selection) Validate() error {
	return cmp.Or(natsclient.CheckFilter(s.Filter), positive("--from", s.From), positive("--limit", &s.Limit))
}

// Validate rejects a zero, which the server would read as "all".
func (r *redriveCmd) Validate() error {
	return cmp.Or(natsclient.CheckFilter(r.Filter), positive("--limit", r.Limit))
}

// Validate demands a selection.
func (k *cancelCmd) Validate() error {
	if k.Name != "" && len(k.Seq) == 0 && k.Filter == nil {
		return errors.New(`give --seq or --filter; "holdfast queue purge" removes all jobs`)
	}
	return checkRemovalFilter(k.Filter)
}

// Validate checks the filter.
func (k *purgeCmd) Validate() error { return checkRemovalFilter(k.Filter) }

// checkRemovalFilter also rejects an empty filter, so that an unset shell variable does not remove everything.
func checkRemovalFilter(filter *string) error {
	if filter != nil && strings.Trim(*filter, " \t\r\n\"'") == "" {
		return errors.New("--filter is empty; give a subject such as 'emails.trial.>'")
	}
	return natsclient.CheckFilter(orZero(filter))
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
