package queue

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// The parser calls the Validate methods, and reports their errors as wrong usage. It does so before it checks for
// missing arguments, so an empty name passes here.

// Validate checks everything that does not depend on the server, so that a bad flag leaves nothing half created.
func (a *addCmd) Validate() error {
	err := cmp.Or(natsclient.CheckName("queue name", a.Name), natsclient.CheckName("--consumer", a.Consumer),
		a.Queue.check(), a.History.check(), a.Workers.check(), checkTenantMaxJobs(a.TenantMaxJobs))
	if a.NoHistory && a.History.given() {
		return errors.New("--no-history cannot be combined with the other history flags")
	}
	if err == nil && a.Name != "" {
		_, err = checkConfigs(a.queueConfig(), a.consumerConfig())
	}
	return cmp.Or(err, a.Workers.checkApplied(a.consumerConfig()))
}

// Validate rejects an edit that changes nothing.
func (e *editCmd) Validate() error {
	if e.Name != "" && reflect.ValueOf(e.Queue).IsZero() && e.Workers == (consumerSettings{}) &&
		e.TenantMaxJobs == nil && !e.AddHistory && !e.History.given() {
		return errors.New(`give a setting to change, such as --max-deliver 5; "holdfast queue edit --help" lists them`)
	}
	return cmp.Or(natsclient.CheckName("--consumer", e.Consumer), e.Queue.check(), e.History.check(), e.Workers.check(),
		checkTenantMaxJobs(e.TenantMaxJobs))
}

func checkTenantMaxJobs(maxJobs *int) error {
	if maxJobs != nil && *maxJobs == 0 {
		return errors.New("--tenant-max-jobs needs a number above 0, or unlimited")
	}
	return nil
}

func (s *queueSettings) check() error {
	return cmp.Or(natsclient.CheckName("--dead-letter", s.DeadLetter),
		checkTurnsOn("--key-priority", s.KeyPriority), checkTurnsOn("--large-results", s.LargeResults))
}

func checkTurnsOn(flag string, value *bool) error {
	if value != nil && !*value {
		return fmt.Errorf("%s only turns the setting on; leave the flag out, or give it without a value", flag)
	}
	return nil
}

func (s *historySettings) check() error {
	if age := orZero(s.MaxAge); age > 0 && age < time.Second {
		return fmt.Errorf("--history-max-age: %v is too short; give at least 1s", age)
	}
	return natsclient.CheckName("--history-stream", s.Stream)
}

func (s *consumerSettings) check() error { return positive("--max-waiting", s.MaxWaiting) }

// Validate checks the flags of peek and dead.
func (s *selection) Validate() error {
	return cmp.Or(natsclient.CheckFilter(s.Filter), positive("--from", s.From), positive("--limit", &s.Limit))
}

// Validate rejects flags that would have no effect.
func (d *deadCmd) Validate() error {
	switch {
	case !slices.Contains([]string{"", newestFirst, "oldest"}, d.Order):
		return fmt.Errorf("--order: %.64q is unknown; give newest or oldest", d.Order)
	case d.Count && (len(d.Select.Seq) > 0 || d.Select.From != nil || d.Order != ""):
		return errors.New("--count cannot be combined with --seq, --from or --order")
	case d.Order != "" && len(d.Select.Seq) > 0:
		return errors.New("--order cannot be combined with --seq")
	}
	return checkSeqAlone(d.Select.Seq, &d.Match, d.Group)
}

// Validate rejects a zero, which the server would read as "all".
func (r *redriveCmd) Validate() error {
	return cmp.Or(natsclient.CheckFilter(r.Filter), positive("--limit", r.Limit), checkSeqAlone(r.Seq, &r.Match, r.Group),
		r.Scope.Check(r.Match.Labels, r.Match.Tenant))
}

func checkSeqAlone(seqs sequences, match *natsclient.Match, group groupID) error {
	if len(seqs) > 0 && (*match != natsclient.Match{} || group != "") {
		return errors.New(
			"--seq cannot be combined with --tenant, --label, --key, --id, --reason, --error, --group, --since or --until")
	}
	return nil
}

// Validate demands a selection.
func (k *cancelCmd) Validate() error {
	if k.Name != "" && len(k.Seq) == 0 && k.Filter == nil && k.ByLabel.Labels == "" {
		return errors.New(`give --seq, --filter or --label; "holdfast queue purge" removes all jobs`)
	}
	if len(k.Seq) > 0 && k.ByLabel.Labels != "" {
		return errors.New("--seq cannot be combined with --label")
	}
	if k.Dead && k.Removal.Everything {
		return errors.New("--everything concerns jobs; leave it out with --dead")
	}
	return cmp.Or(checkRemovalFilter(k.Filter), k.ByLabel.check())
}

// Validate is called by the parser.
func (k *purgeCmd) Validate() error {
	if (k.Dead || k.History) && k.Removal.Everything {
		return errors.New("--everything concerns jobs; leave it out with --dead and --history")
	}
	if k.History && k.ByLabel.Labels != "" {
		return errors.New(`records cannot be purged by label; "holdfast tenant erase" removes those of a tenant`)
	}
	return cmp.Or(checkRemovalFilter(k.Filter), k.ByLabel.check())
}

func (s *labelSelection) check() error {
	if s.Tenant != "" && s.Labels == "" {
		return errors.New(`--tenant needs --label; "holdfast job cancel --all" selects by tenant alone`)
	}
	return s.Scope.Check(s.Labels, s.Tenant)
}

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
